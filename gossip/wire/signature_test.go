package wire

import (
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"backhand/gossip/node"
)

// requestClaim returns the data that is signed for an HTTP request (a Claim), with sample
// values in all fields that describe the request.
func requestClaim() *Claim {
	return &Claim{
		Sender: node.ID{0xa1, 15: 0xff}, Boot: 1_790_000_000_000, Sequence: 42, Method: []byte("GET"), Target: []byte("/a?b=c"),
		Hop: []byte("v1 a10000000000000000000000000000ff web 192.0.2.7 https"), Limit: []byte("3"),
	}
}

func responseClaim() *Claim {
	c := requestClaim()
	c.Response, c.Hop, c.Limit, c.Load, c.Refused = true, nil, nil, []byte("3 8 25.5"), []byte("busy")
	return c
}

// quick selects version 2 for c.
func quick(c *Claim) *Claim {
	c.Quick = true
	return c
}

func mustSign(t testing.TB, k *Keyring, c *Claim) string {
	t.Helper()
	line := string(k.AppendProof(nil, c))
	if line == "" {
		t.Fatal("AppendProof returned no signature")
	}
	return line
}

// TestProofAsDocumented computes a signature by hand, following the package documentation.
func TestProofAsDocumented(t *testing.T) {
	secret := keyOf(200).Secret
	key, err := hkdf.Key(sha256.New, secret[:], []byte("web"), "backhand v1 field", 32)
	if err != nil {
		t.Fatal(err)
	}
	for name, tc := range map[string]struct {
		claim *Claim
		input string // space-separated hex, with literal strings in single quotes
		line  string // expected prefix
	}{
		"a request": {
			requestClaim(),
			"01 00 c8 a10000000000000000000000000000ff 000001a0c4506c00 000000000000002a 00000003 'web' 00000003 'GET' 00000006 '/a?b=c'" +
				" 00000037 'v1 a10000000000000000000000000000ff web 192.0.2.7 https' 00000001 '3' 00000000 00000000",
			"v1 200 1790000000000 42 ",
		},
		"a response": {
			responseClaim(),
			"01 01 c8 a10000000000000000000000000000ff 000001a0c4506c00 000000000000002a 00000003 'web' 00000003 'GET' 00000006 '/a?b=c'" +
				" 00000000 00000000 00000008 '3 8 25.5' 00000004 'busy'",
			"v1 200 1790000000000 42 ",
		},
		"nothing": {
			&Claim{},
			"01 00 c8 00000000000000000000000000000000 0000000000000000 0000000000000000 00000003 'web'" + strings.Repeat(" 00000000", 6),
			"v1 200 0 0 ",
		},
	} {
		t.Run(name, func(t *testing.T) {
			var input []byte
			for i, part := range strings.Split(tc.input, "'") {
				if i%2 == 1 {
					input = append(input, part...)
					continue
				}
				b, err := hex.DecodeString(strings.ReplaceAll(part, " ", ""))
				if err != nil {
					t.Fatal(err)
				}
				input = append(input, b...)
			}
			mac := hmac.New(sha256.New, key)
			mac.Write(input)
			want := tc.line + base64.RawURLEncoding.EncodeToString(mac.Sum(nil)[:16])
			k := mustKeyring(t, "web", Enforce, keyOf(200))
			if got := mustSign(t, k, tc.claim); got != want {
				t.Errorf("%q, want %q", got, want)
			}
			if got := k.AppendProof([]byte("before "), tc.claim); string(got) != "before "+want {
				t.Errorf("with a prefix: got %q", got)
			}
		})
	}
}

// TestGoldenProof checks that signatures never change, because agents of different releases
// must accept each other's signatures.
func TestGoldenProof(t *testing.T) {
	k := mustKeyring(t, "web", Enforce, keysOf(1, 7)...)
	for want, c := range map[string]*Claim{
		goldenRequest: requestClaim(), goldenResponse: responseClaim(),
		goldenQuickRequest: quick(requestClaim()), goldenQuickResponse: quick(responseClaim()),
	} {
		if got := mustSign(t, k, c); got != want {
			t.Errorf("%q, want %q", got, want)
		}
		if boot, sequence, err := k.CheckProof(want, c); err != nil || boot != c.Boot || sequence != c.Sequence {
			t.Errorf("CheckProof = %d, %d, %v; want the claim's boot and sequence", boot, sequence, err)
		}
	}
}

// The expected signatures were computed with an independent implementation of HKDF, HMAC and
// BLAKE2b, following the package documentation.
const (
	goldenRequest  = "v1 7 1790000000000 42 3b6ioADnLX-iOFpJFx3LVg"
	goldenResponse = "v1 7 1790000000000 42 waawhNjBaw-KuxaUPe9laQ"

	goldenQuickRequest  = "v2 7 1790000000000 42 4LeJ3czwLnqoWptjVeFBsw"
	goldenQuickResponse = "v2 7 1790000000000 42 WCMdE88pgF3BQbN9TjtUiA"
)

func TestSignatureKeyModeMatrix(t *testing.T) {
	ring := func(mode Mode, keys ...Key) *Keyring { return mustKeyring(t, "web", mode, keys...) }
	other := keyOf(99)
	other.ID = 1
	by1, by2 := ring(Enforce, keyOf(1)), ring(Enforce, keyOf(2))
	for name, tc := range map[string]struct {
		sender, checker *Keyring
		want            string // substring of the error; empty if accepted
	}{
		"enforce accepts a signature":               {by1, ring(Enforce, keyOf(1)), ""},
		"permissive accepts a signature":            {by1, ring(Permissive, keyOf(1)), ""},
		"receive-only accepts a signature":          {by1, ring(ReceiveOnly, keyOf(1)), ""},
		"permissive sender signs":                   {ring(Permissive, keyOf(1)), by1, ""},
		"receive-only sender does not sign":         {ring(ReceiveOnly, keyOf(1)), by1, "missing signature"},
		"sender without keys does not sign":         {nil, by1, "missing signature"},
		"checker without keys rejects a signature":  {by1, nil, "key 1, which this agent does not have"},
		"an old key is still accepted":              {by1, ring(Enforce, keysOf(1, 2)...), ""},
		"a receive-only key is accepted":            {by2, ring(Enforce, keyOf(1), receiveOnly(keyOf(2))), ""},
		"unknown key":                               {by2, by1, "key 2, which this agent does not have"},
		"different secret with the same key number": {ring(Enforce, other), by1, "invalid signature"},
		"right secret under a different key number": {ring(Enforce, other), ring(Enforce, keysOf(1, 99)...), "invalid signature"},
		"same key in another cluster":               {by1, mustKeyring(t, "web2", Enforce, keyOf(1)), "invalid signature"},
	} {
		t.Run(name, func(t *testing.T) {
			line := string(tc.sender.AppendProof(nil, quick(requestClaim())))
			c := requestClaim()
			c.Boot, c.Sequence = 0, 0 // CheckProof ignores these fields
			boot, sequence, err := tc.checker.CheckProof(line, c)
			switch {
			case tc.want != "" && (err == nil || !strings.Contains(err.Error(), tc.want)):
				t.Errorf("%v, want an error about %q", err, tc.want)
			case tc.want != "" && (boot != 0 || sequence != 0):
				t.Errorf("got boot %d and sequence %d for a rejected signature, want zeros", boot, sequence)
			case tc.want == "" && (err != nil || boot != requestClaim().Boot || sequence != 42):
				t.Errorf("CheckProof = %d, %d, %v; want the signed boot and sequence", boot, sequence, err)
			}
		})
	}
}

func TestTamperedClaimIsRejected(t *testing.T) {
	k := mustKeyring(t, "web", Enforce, keyOf(1))
	for name, change := range map[string]func(*Claim){
		"as a response":                    func(c *Claim) { c.Response = true },
		"different sender":                 func(c *Claim) { c.Sender[15]++ },
		"different method":                 func(c *Claim) { c.Method = []byte("POST") },
		"no method":                        func(c *Claim) { c.Method = nil },
		"different target":                 func(c *Claim) { c.Target = []byte("/a?b=d") },
		"target in different case":         func(c *Claim) { c.Target = []byte("/A?b=c") },
		"with another hop":                 func(c *Claim) { c.Hop = []byte(strings.Replace(string(c.Hop), "web", "pay", 1)) },
		"without a hop":                    func(c *Claim) { c.Hop = nil },
		"with another limit":               func(c *Claim) { c.Limit = []byte("4") },
		"without a limit":                  func(c *Claim) { c.Limit = nil },
		"with a load":                      func(c *Claim) { c.Load = []byte("1 8 25.5") },
		"with a refusal":                   func(c *Claim) { c.Refused = []byte("busy") },
		"the hop moved to the limit":       func(c *Claim) { c.Hop, c.Limit = nil, append(c.Hop, c.Limit...) },
		"a byte moved to the field before": func(c *Claim) { c.Hop, c.Limit = append(c.Hop, c.Limit[0]), nil },
		"a byte moved to the target":       func(c *Claim) { c.Method, c.Target = []byte("GE"), []byte("T/a?b=c") },
		"hop and limit swapped":            func(c *Claim) { c.Hop, c.Limit = c.Limit, c.Hop },
		"trailing space":                   func(c *Claim) { c.Limit = []byte("3 ") },
	} {
		t.Run(name, func(t *testing.T) {
			for _, c := range []*Claim{requestClaim(), quick(requestClaim())} {
				line := mustSign(t, k, c)
				change(c)
				if _, _, err := k.CheckProof(line, c); !errors.Is(err, errInvalidSignature) {
					t.Errorf("%s: %v, want %v", line, err, errInvalidSignature)
				}
			}
		})
	}
	c := responseClaim()
	line := mustSign(t, k, c)
	c.Load, c.Refused = c.Refused, c.Load
	if _, _, err := k.CheckProof(line, c); !errors.Is(err, errInvalidSignature) {
		t.Errorf("load and refusal swapped: got %v, want %v", err, errInvalidSignature)
	}
}

func TestCheckProofRejectsLines(t *testing.T) {
	k := mustKeyring(t, "web", Enforce, keysOf(1, 12)...)
	c := requestClaim()
	line := mustSign(t, k, c)
	words := strings.Fields(line)
	with := func(i int, word string) string {
		w := append([]string{}, words...)
		w[i] = word
		return strings.Join(w, " ")
	}
	mac := words[4]
	for name, tc := range map[string]struct {
		line string
		want error
	}{
		"valid":                          {line, nil},
		"none":                           {"", errNoSignature},
		"only a space":                   {" ", errMalformedSignature},
		"the other version":              {with(0, "v2"), errInvalidSignature},
		"version 3":                      {with(0, "v3"), errMalformedSignature},
		"no version":                     {strings.Join(words[1:], " "), errMalformedSignature},
		"leading space":                  {" " + line, errMalformedSignature},
		"trailing space":                 {line + " ", errMalformedSignature},
		"double space":                   {strings.Replace(line, " ", "  ", 1), errMalformedSignature},
		"a tab":                          {strings.Replace(line, " ", "\t", 1), errMalformedSignature},
		"extra field":                    {line + " x", errMalformedSignature},
		"missing field":                  {strings.Join(words[:4], " "), errMalformedSignature},
		"key 0":                          {with(1, "0"), errMalformedSignature},
		"key 256":                        {with(1, "256"), errMalformedSignature},
		"key 268 wraps to 12":            {with(1, "268"), errMalformedSignature},
		"key with a leading zero":        {with(1, "012"), errMalformedSignature},
		"key with a sign":                {with(1, "+12"), errMalformedSignature},
		"key in words":                   {with(1, "twelve"), errMalformedSignature},
		"no key":                         {with(1, ""), errMalformedSignature},
		"the other key":                  {with(1, "1"), errInvalidSignature},
		"boot one later":                 {with(2, "1790000000001"), errInvalidSignature},
		"boot with a leading zero":       {with(2, "0"+words[2]), errMalformedSignature},
		"boot in hexadecimal":            {with(2, "0x1"), errMalformedSignature},
		"boot too large":                 {with(2, "281474976710656"), errMalformedSignature},
		"boot overflows":                 {with(2, "18446744073709551616"), errMalformedSignature},
		"sequence one later":             {with(3, "43"), errInvalidSignature},
		"sequence below 0":               {with(3, "-1"), errMalformedSignature},
		"sequence with an underscore":    {with(3, "4_2"), errMalformedSignature},
		"sequence too large":             {with(3, "281474976710656"), errMalformedSignature},
		"boot and sequence swapped":      {strings.Join([]string{"v1", "12", "42", words[2], mac}, " "), errInvalidSignature},
		"no mac":                         {with(4, ""), errMalformedSignature},
		"mac of 21 characters":           {with(4, mac[:21]), errMalformedSignature},
		"mac of 23 characters":           {with(4, mac+"A"), errMalformedSignature},
		"mac with padding":               {with(4, mac+"=="), errMalformedSignature},
		"mac with a changed character":   {with(4, otherBase64Char(mac[0])+mac[1:]), errInvalidSignature},
		"mac with nonzero trailing bits": {with(4, mac[:21]+nextBase64Char(mac[21])), errInvalidSignature},
		"mac of zeros":                   {with(4, strings.Repeat("A", 22)), errInvalidSignature},
		"oversized line":                 {line + strings.Repeat("A", 1<<20), errMalformedSignature},
	} {
		t.Run(name, func(t *testing.T) {
			if _, _, err := k.CheckProof(tc.line, c); !errors.Is(err, tc.want) {
				t.Errorf("%v, want %v", err, tc.want)
			}
		})
	}
}

// otherBase64Char returns a base64url character that differs from c.
func otherBase64Char(c byte) string {
	if c == 'A' {
		return "B"
	}
	return "A"
}

// nextBase64Char returns the character after c in the base64url alphabet. Tests use it to replace
// the last character of an encoded MAC, which changes only the unused padding bits.
func nextBase64Char(c byte) string {
	const alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
	return alphabet[strings.IndexByte(alphabet, c)+1:][:1]
}

// The largest valid numbers produce a signature of exactly maxSignatureLen.
func TestSignatureWithMaximumValues(t *testing.T) {
	k := mustKeyring(t, "web", Enforce, keyOf(255))
	c := requestClaim()
	c.Boot, c.Sequence = MaxCounter-1, MaxCounter-1
	line := mustSign(t, k, c)
	if len(line) != maxSignatureLen {
		t.Errorf("%d bytes, want %d", len(line), maxSignatureLen)
	}
	if boot, sequence, err := k.CheckProof(line, c); boot != c.Boot || sequence != c.Sequence || err != nil {
		t.Errorf("CheckProof = %d, %d, %v; want the claim's boot and sequence", boot, sequence, err)
	}
	c.Boot = math.MaxUint64
	if _, _, err := k.CheckProof(mustSign(t, k, c), c); !errors.Is(err, errMalformedSignature) {
		t.Errorf("boot out of range: got %v, want %v", err, errMalformedSignature)
	}
}

// A Claim holds the data that is signed. A signature that was made for one Claim must be valid for
// a second Claim only if all fields of the two are equal.
func TestClaimEncodingIsUnambiguous(t *testing.T) {
	drawClaim := func(rt *rapid.T) (c Claim) {
		c.Quick = rapid.Bool().Draw(rt, "quick")
		c.Response = rapid.Bool().Draw(rt, "response")
		c.Sender[0] = rapid.ByteMax(1).Draw(rt, "sender")
		c.Boot, c.Sequence = rapid.Uint64Max(1).Draw(rt, "boot"), rapid.Uint64Max(1).Draw(rt, "sequence")
		for _, v := range []*[]byte{&c.Method, &c.Target, &c.Hop, &c.Limit, &c.Load, &c.Refused} {
			*v = rapid.SliceOfN(rapid.ByteMax(1), 0, 2).Draw(rt, "value")
		}
		return c
	}
	k := mustKeyring(t, "web", Enforce, keyOf(1))
	rapid.Check(t, func(rt *rapid.T) {
		a, b := drawClaim(rt), drawClaim(rt)
		line := string(k.AppendProof(nil, &a))
		_, _, err := k.CheckProof(line, &b)
		b.Boot, b.Sequence, b.Quick = a.Boot, a.Sequence, a.Quick
		if same := cmp.Equal(a, b, byValue); same != (err == nil) {
			rt.Fatalf("%+v and %+v: %v", a, b, err)
		}
	})
}

func TestProofsAllocateNothing(t *testing.T) {
	k := mustKeyring(t, "web", Enforce, keysOf(1, 2)...)
	c := quick(requestClaim())
	buf := make([]byte, 0, 100)
	line := mustSign(t, k, c)
	changed := *c
	changed.Target = []byte("/b")
	for name, f := range map[string]func(){
		"sign": func() { buf = k.AppendProof(buf[:0], c) },
		"verify valid": func() {
			if _, _, err := k.CheckProof(line, c); err != nil {
				t.Fatal(err)
			}
		},
		"verify invalid": func() {
			if _, _, err := k.CheckProof(line, &changed); err == nil {
				t.Fatal("an invalid signature was accepted")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			if got := testing.AllocsPerRun(1000, f); got != 0 && !hasRaceDetector() {
				t.Errorf("%v allocations, want 0", got)
			}
		})
	}
}

func FuzzCheckProof(f *testing.F) {
	k := mustKeyring(f, "web", Enforce, keysOf(1, 7)...)
	for _, c := range []*Claim{requestClaim(), responseClaim(), quick(requestClaim()), quick(responseClaim()), {}} {
		f.Add(mustSign(f, k, c), c.Response, c.Sender[:], c.Method, c.Target, c.Hop, c.Limit, c.Load, c.Refused)
	}
	mac := strings.Repeat("A", encodedMACLen)
	for _, line := range []string{"", "v1", "v1 7 1 1 " + mac, "v1 8 1 1 " + mac, "v1 07 1 1 " + mac, "v1 7 1 1 x"} {
		f.Add(line, false, []byte{}, []byte("GET"), []byte("/"), []byte{}, []byte{}, []byte{}, []byte{})
	}
	f.Fuzz(func(t *testing.T, line string, response bool, sender, method, target, hop, limit, load, refused []byte) {
		c := &Claim{Response: response, Method: method, Target: target, Hop: hop, Limit: limit, Load: load, Refused: refused}
		copy(c.Sender[:], sender)
		boot, sequence, err := k.CheckProof(line, c)
		if err == nil {
			// CheckProof accepted the fuzzed signature, so it must equal the signature that the
			// keyring itself produces with the same key.
			c.Boot, c.Sequence = boot, sequence
			var version, id uint8
			if _, err := fmt.Sscanf(line, "v%d %d ", &version, &id); err != nil {
				t.Fatal(err)
			}
			c.Quick = version == 2
			if want := mustSign(t, mustKeyring(t, "web", Enforce, keyOf(id)), c); line != want {
				t.Fatalf("accepted %q, want %q", line, want)
			}
			return
		}
		if boot != 0 || sequence != 0 || strings.Contains(err.Error(), "\n") {
			t.Fatalf("got %d, %d, %q; want zeros and a one-line error", boot, sequence, err)
		}
		// For any fuzzed values of the signed fields, CheckProof must accept a signature that was
		// made with the same keyring.
		c.Boot, c.Sequence = 1, uint64(len(line))
		if _, _, err := k.CheckProof(mustSign(t, k, c), c); err != nil {
			t.Fatal(err)
		}
	})
}
