package wire

import (
	"bytes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/crypto/chacha20poly1305"
	"pgregory.net/rapid"

	"backhand/gossip/node"
)

// withCountingNonces makes a keyring use the nonces 1, 2, 3 and so on, for reproducible output.
func withCountingNonces(k *Keyring) *Keyring {
	next := byte(0)
	k.fillNonce = func(b []byte) {
		next++
		clear(b)
		b[len(b)-1] = next
	}
	return k
}

func TestGoldenEncrypted(t *testing.T) {
	for name, n := range map[string]*node.Node{
		"sealed":            sampleNode("web"),
		"sealed-pure-front": withKeys(sampleNode(), fingerprintsOf(1, 7)),
		"sealed-sixty-four": withKeys(withLabels(largestNode(), maxLabels()...), maxFingerprints()),
	} {
		t.Run(name, func(t *testing.T) {
			file := filepath.Join("testdata", name+".hex")
			parts := mustSeal(t, n, withCountingNonces(mustKeyring(t, "web", Enforce, keysOf(1, 7)...)))
			if *update {
				writeGolden(t, file, parts)
			}
			want := readGolden(t, file)
			if diff := cmp.Diff(want, parts); diff != "" {
				t.Errorf("the version 1 encoding changed (if intended, run with -update and explain in the commit):\n%s", diff)
			}
			sent := *n
			sent.Key = 7
			if diff := cmp.Diff(sent, parseAllWithKeys(t, want, mustKeyring(t, "web", Enforce, keyOf(7))), byValue); diff != "" {
				t.Errorf("read back: -sent +got\n%s", diff)
			}
		})
	}
}

// TestEncryptionAsDocumented decrypts a beat by hand, following the package documentation.
func TestEncryptionAsDocumented(t *testing.T) {
	plain := mustAppend(t, sampleNode("web"))[0]
	sealed := mustSeal(t, sampleNode("web"), mustKeyring(t, "web", Enforce, keyOf(200)))[0]
	header, nonce, body := sealed[:16], sealed[16:40], sealed[40:]
	sum := sha256.Sum256([]byte("web"))
	if want := append([]byte("BKHD\x01\x01\xc8\x10"), sum[:8]...); !bytes.Equal(header, want) {
		t.Errorf("header %x, want %x", header, want)
	}
	secret := keyOf(200).Secret
	key, err := hkdf.Key(sha256.New, secret[:], []byte("web"), "backhand v1 beat", 32)
	if err != nil {
		t.Fatal(err)
	}
	aead, err := chacha20poly1305.NewX(key)
	if err != nil {
		t.Fatal(err)
	}
	opened, err := aead.Open(nil, nonce, body, append(bytes.Clone(header), "web"...))
	if err != nil || !bytes.Equal(opened, plain[16:]) {
		t.Errorf("%v; body %x, want %x", err, opened, plain[16:])
	}
	if len(sealed) != len(plain)+nonceSize+tagSize {
		t.Errorf("got %d bytes encrypted and %d plain, want a difference of nonce plus tag", len(sealed), len(plain))
	}
}

func TestEachPartHasANonceOfItsOwn(t *testing.T) {
	k := mustKeyring(t, "web", Enforce, keyOf(1))
	seen := map[string]bool{}
	var parts [][]byte
	for range 20 {
		var err error
		parts, err = Append(parts[:0], largestNode(), webCluster, k)
		if err != nil {
			t.Fatal(err)
		}
		for _, b := range parts {
			nonce := string(b[headerSize:][:nonceSize])
			if seen[nonce] {
				t.Fatalf("nonce %x was reused", nonce)
			}
			seen[nonce] = true
		}
	}
}

func TestEncryptionChangesNoLimit(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		n := drawNode(rt)
		k := mustKeyring(t, "web", Enforce, keyOf(3))
		plain, sealed := mustAppend(t, n), mustSeal(t, n, k)
		if len(plain) != len(sealed) {
			rt.Fatalf("got %d parts encrypted and %d plain, want the same", len(sealed), len(plain))
		}
		want := parseAll(t, plain)
		want.Key = 3
		if diff := cmp.Diff(want, parseAllWithKeys(t, sealed, k), byValue); diff != "" {
			rt.Fatalf("-plain +sealed\n%s", diff)
		}
	})
}

func TestBeatKeyModeMatrix(t *testing.T) {
	ring := func(mode Mode, keys ...Key) *Keyring { return mustKeyring(t, "web", mode, keys...) }
	other := keyOf(99)
	other.ID = 1
	sealedBy1, sealedBy2 := ring(Enforce, keyOf(1)), ring(Enforce, keyOf(2))
	for name, tc := range map[string]struct {
		sender, reader *Keyring
		key            uint8 // expected Node.Key
		want           error
	}{
		"no keys on either side":                        {nil, nil, 0, nil},
		"reader without keys rejects an encrypted beat": {sealedBy1, nil, 0, ErrSeal},
		"enforce accepts an encrypted beat":             {sealedBy1, ring(Enforce, keyOf(1)), 1, nil},
		"permissive accepts an encrypted beat":          {sealedBy1, ring(Permissive, keyOf(1)), 1, nil},
		"receive-only accepts an encrypted beat":        {sealedBy1, ring(ReceiveOnly, keyOf(1)), 1, nil},
		"receive-only accepts an unencrypted beat":      {nil, ring(ReceiveOnly, keyOf(1)), 0, nil},
		"permissive accepts an unencrypted beat":        {nil, ring(Permissive, keyOf(1)), 0, nil},
		"enforce rejects an unencrypted beat":           {nil, ring(Enforce, keyOf(1)), 0, ErrUnsealed},
		"receive-only sender does not encrypt":          {ring(ReceiveOnly, keyOf(1)), nil, 0, nil},
		"enforce rejects a receive-only sender":         {ring(ReceiveOnly, keyOf(1)), ring(Enforce, keyOf(1)), 0, ErrUnsealed},
		"permissive sender encrypts":                    {ring(Permissive, keyOf(1)), ring(Enforce, keyOf(1)), 1, nil},
		"an old key still decrypts":                     {sealedBy1, ring(Enforce, keysOf(1, 2)...), 1, nil},
		"a receive-only key decrypts":                   {sealedBy2, ring(Enforce, keyOf(1), receiveOnly(keyOf(2))), 2, nil},
		"unknown key":                                   {sealedBy2, ring(Enforce, keysOf(1, 3)...), 0, ErrSeal},
		"different secret with the same key number":     {sealedBy1, ring(Enforce, other), 0, ErrForged},
		"right secret under a different key number":     {ring(Enforce, other), ring(Enforce, keysOf(1, 99)...), 0, ErrForged},
		"permissive rejects a forged beat":              {ring(Enforce, other), ring(Permissive, keyOf(1)), 0, ErrForged},
		"receive-only rejects a forged beat":            {ring(Enforce, other), ring(ReceiveOnly, keyOf(1)), 0, ErrForged},
		"same key in another cluster":                   {sealedBy1, mustKeyring(t, "web2", Enforce, keyOf(1)), 0, ErrForged},
	} {
		t.Run(name, func(t *testing.T) {
			var beat Beat
			err := NewParser(webCluster).Parse(mustSeal(t, sampleNode("web"), tc.sender)[0], tc.reader, &beat)
			if !errors.Is(err, tc.want) {
				t.Fatalf("%v, want %v", err, tc.want)
			}
			want := sampleNode("web")
			want.Key = tc.key
			if diff := cmp.Diff(*want, beat.Node, byValue); err == nil && diff != "" {
				t.Errorf("-want +got\n%s", diff)
			}
		})
	}
}

func TestAppendRejectsKeysOfAnotherCluster(t *testing.T) {
	for _, mode := range []Mode{Permissive, Enforce} {
		parts, err := Append(nil, sampleNode("web"), webCluster, mustKeyring(t, "web2", mode, keyOf(1)))
		if err == nil || len(parts) != 0 || !strings.Contains(err.Error(), `"web2"`) {
			t.Errorf("mode %v: got %d parts, error %v; want an error that names the cluster", mode, len(parts), err)
		}
	}
}

func TestTamperedEncryptedBeats(t *testing.T) {
	keys := keysOf(1, 2)
	set := func(at int, bytes ...byte) func([]byte) []byte {
		return func(b []byte) []byte {
			copy(b[at:], bytes)
			return b
		}
	}
	web2 := HashCluster("web2")
	for name, tc := range map[string]struct {
		change func([]byte) []byte
		want   error
	}{
		"unmodified":              {set(0), nil},
		"different key number":    {set(keyOffset, 1), ErrForged},
		"key number 0":            {set(keyOffset, 0), ErrSeal},
		"unknown key number":      {set(keyOffset, 3), ErrSeal},
		"encrypted flag cleared":  {set(flagsOffset, 0), ErrUnsealed},
		"extra flag set":          {set(flagsOffset, encryptedFlag|2), ErrForged},
		"different cluster":       {set(clusterOffset, web2[:]...), ErrCluster},
		"different version":       {set(versionOffset, 2), ErrVersion},
		"header length too small": {set(lengthOffset, headerSize-1), ErrMalformed},
		"header length too large": {set(lengthOffset, headerSize+1), ErrForged},
		"header length 255":       {set(lengthOffset, 255), ErrForged},
		"different nonce":         {set(headerSize, 0, 0, 0, 0, 0, 0, 0, 0), ErrForged},
		"header only":             {func(b []byte) []byte { return b[:headerSize] }, ErrForged},
		"nonce and half a tag":    {func(b []byte) []byte { return b[:headerSize+nonceSize+8] }, ErrForged},
		"only nonce and tag":      {func(b []byte) []byte { return b[:headerSize+nonceSize+tagSize] }, ErrForged},
		"trailing byte":           {func(b []byte) []byte { return append(b, 0) }, ErrForged},
		"byte inserted after the header": {
			func(b []byte) []byte {
				return append(b[:headerSize:headerSize], append([]byte{0}, b[headerSize:]...)...)
			}, ErrForged,
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := bytes.Clone(mustSeal(t, sampleNode("web"), mustKeyring(t, "web", Enforce, keys...))[0])
			p := NewParser(webCluster)
			if err := p.Parse(tc.change(b), mustKeyring(t, "web", Enforce, keys...), new(Beat)); !errors.Is(err, tc.want) {
				t.Errorf("%v, want %v", err, tc.want)
			}
			if tc.want != nil && len(p.interned) != 0 {
				t.Errorf("%d names from a rejected beat were interned", len(p.interned))
			}
		})
	}
}

// Two clusters share a key file. A beat that was captured in one cluster must be rejected by the
// other.
func TestReplayInAnotherCluster(t *testing.T) {
	b := mustSeal(t, sampleNode("web"), mustKeyring(t, "web", Enforce, keyOf(1)))[0]
	there := HashCluster("shop")
	keys := mustKeyring(t, "shop", Enforce, keyOf(1))
	if err := NewParser(there).Parse(b, keys, new(Beat)); !errors.Is(err, ErrCluster) {
		t.Errorf("unmodified: got %v, want %v", err, ErrCluster)
	}
	copy(b[clusterOffset:], there[:])
	if err := NewParser(there).Parse(b, keys, new(Beat)); !errors.Is(err, ErrForged) {
		t.Errorf("with the other cluster's hash: got %v, want %v", err, ErrForged)
	}
	// Simulate two clusters whose names have the same hash and whose derived keys are equal. The
	// beat must still be rejected, because the cluster name itself is authenticated.
	keys.keys[0].beatCipher = mustKeyring(t, "web", Enforce, keyOf(1)).keys[0].beatCipher
	copy(b[clusterOffset:], webCluster[:])
	if err := NewParser(webCluster).Parse(b, keys, new(Beat)); !errors.Is(err, ErrForged) {
		t.Errorf("with the same hash and derived key: got %v, want %v", err, ErrForged)
	}
}

func TestLongerFutureHeader(t *testing.T) {
	// A later version may write a longer header, so the extra header bytes must be authenticated
	// too.
	k := mustKeyring(t, "web", Enforce, keyOf(1))
	plain := mustAppend(t, sampleNode("web"))[0]
	header := append(appendHeader(nil, webCluster, 1), 1, 2, 3)
	header[lengthOffset] += 3
	nonce := make([]byte, nonceSize)
	b := k.keys[0].beatCipher.Seal(append(bytes.Clone(header), nonce...), nonce, plain[headerSize:], append(bytes.Clone(header), "web"...))
	var beat Beat
	if err := NewParser(webCluster).Parse(b, k, &beat); err != nil || beat.Node.Name != "www1" || beat.Node.Key != 1 {
		t.Errorf("got error %v, name %q, key %d; want nil, www1, 1", err, beat.Node.Name, beat.Node.Key)
	}
	b[headerSize+1]++
	if err := NewParser(webCluster).Parse(b, k, &beat); !errors.Is(err, ErrForged) {
		t.Errorf("after changing an added header byte: got %v, want %v", err, ErrForged)
	}
}

// TestAnyChangedByteIsRejected flips every bit of a beat and truncates it at every byte.
func TestAnyChangedByteIsRejected(t *testing.T) {
	k := mustKeyring(t, "web", Enforce, keysOf(1, 2)...)
	p, b := NewParser(webCluster), mustSeal(t, largestNode(), k)[0]
	if err := p.Parse(b, k, new(Beat)); err != nil {
		t.Fatal(err)
	}
	for i := range b {
		for bit := range 8 {
			b[i] ^= 1 << bit
			if err := p.Parse(b, k, new(Beat)); sentinelOf(err) == nil {
				t.Fatalf("flipped bit %d of byte %d of %d: got %v, want a rejection", bit, i, len(b), err)
			}
			b[i] ^= 1 << bit
		}
		if err := p.Parse(b[:i], k, new(Beat)); sentinelOf(err) == nil {
			t.Fatalf("truncated at byte %d of %d: got %v, want a rejection", i, len(b), err)
		}
	}
}

func TestAnyTamperingIsRejected(t *testing.T) {
	k := mustKeyring(t, "web", Enforce, keysOf(1, 2)...)
	p := NewParser(webCluster)
	rapid.Check(t, func(rt *rapid.T) {
		parts, others := mustSeal(t, drawNode(rt), k), mustSeal(t, drawNode(rt), k)
		b := rapid.SampledFrom(parts).Draw(rt, "part")
		changed := bytes.Clone(b)
		switch rapid.SampledFrom([]string{"cut", "longer", "flipped", "spliced"}).Draw(rt, "how") {
		case "cut":
			changed = changed[:rapid.IntRange(0, len(b)-1).Draw(rt, "to")]
		case "longer":
			changed = append(changed, rapid.SliceOfN(rapid.Byte(), 1, 2000).Draw(rt, "by")...)
		case "flipped":
			for range rapid.IntRange(1, 9).Draw(rt, "bits") {
				changed[rapid.IntRange(0, len(b)-1).Draw(rt, "byte")] ^= 1 << rapid.IntRange(0, 7).Draw(rt, "bit")
			}
		case "spliced": // the start of one beat and the rest of another
			at := rapid.IntRange(headerSize, min(len(b), len(others[0]))).Draw(rt, "at")
			changed = append(changed[:at], others[0][at:]...)
		}
		if slices.ContainsFunc(append(parts, others...), func(b []byte) bool { return bytes.Equal(b, changed) }) {
			return // the change reproduced a valid datagram
		}
		if err := p.Parse(changed, k, new(Beat)); sentinelOf(err) == nil {
			rt.Fatalf("%x (originally %x): got %v, want a rejection", changed, b, err)
		}
	})
}

// countingCipher wraps a cipher and counts the calls to its Open method.
type countingCipher struct {
	cipher.AEAD
	opened *int
}

func (c countingCipher) Open(dst, nonce, ciphertext, additionalData []byte) ([]byte, error) {
	*c.opened++
	return c.AEAD.Open(dst, nonce, ciphertext, additionalData)
}

// countingKeyring returns a keyring with 16 keys. Each attempt to decrypt a beat increments
// *opened.
func countingKeyring(t *testing.T, mode Mode, opened *int) *Keyring {
	var keys []Key
	for id := range uint8(node.MaxKeys) {
		keys = append(keys, keyOf(id+1))
	}
	k := mustKeyring(t, "web", mode, keys...)
	for _, key := range k.keys {
		key.beatCipher = countingCipher{key.beatCipher, opened}
	}
	return k
}

func TestOneKeyIsTriedAtMost(t *testing.T) {
	forged := mustSeal(t, sampleNode("web"), mustKeyring(t, "web", Enforce, keyOf(9)))[0]
	forged[len(forged)-1] ^= 1
	for name, tc := range map[string]struct {
		b    []byte
		want int
	}{
		"valid":                           {mustSeal(t, sampleNode("web"), mustKeyring(t, "web", Enforce, keyOf(9)))[0], 1},
		"forged":                          {forged, 1},
		"unknown key":                     {mustSeal(t, sampleNode("web"), mustKeyring(t, "web", Enforce, keyOf(200)))[0], 0},
		"unencrypted":                     {mustAppend(t, sampleNode("web"))[0], 0},
		"another cluster":                 {forgedHeader(forged, clusterOffset), 0},
		"another version":                 {forgedHeader(forged, versionOffset), 0},
		"header longer than the datagram": {forgedHeader(forged[:100], lengthOffset), 0},
		"too short for nonce and tag":     {forged[:headerSize+nonceSize+tagSize-1], 0},
		"too long":                        {append(bytes.Clone(forged), make([]byte, MaxDatagram)...), 0},
		"not a beat":                      {forgedHeader(forged, 0), 0},
	} {
		t.Run(name, func(t *testing.T) {
			opened := 0
			err := NewParser(webCluster).Parse(tc.b, countingKeyring(t, Enforce, &opened), new(Beat))
			if opened != tc.want {
				t.Errorf("tried %d keys, want %d (%v)", opened, tc.want, err)
			}
		})
	}
}

// forgedHeader returns a copy of the datagram with the byte at the given offset inverted.
func forgedHeader(b []byte, at int) []byte {
	b = bytes.Clone(b)
	b[at] ^= 0xff
	return b
}

func TestRejectedBodyIsNotParsed(t *testing.T) {
	k := mustKeyring(t, "web", Enforce, keyOf(1))
	cut := mustAppend(t, sampleNode("web"))[0]
	cut = cut[:len(cut)-1]
	if err := NewParser(webCluster).Parse(cut, nil, new(Beat)); !errors.Is(err, ErrMalformed) {
		t.Fatalf("without keys: %v, want %v", err, ErrMalformed)
	}
	p := NewParser(webCluster)
	if err := p.Parse(cut, k, new(Beat)); !errors.Is(err, ErrUnsealed) {
		t.Errorf("got %v, want %v before the body is parsed", err, ErrUnsealed)
	}
	if len(p.interned) != 0 {
		t.Errorf("%d names from a rejected body were interned", len(p.interned))
	}
}

func TestDecryptedBodyIsValidated(t *testing.T) {
	k := mustKeyring(t, "web", Enforce, keyOf(1))
	for name, body := range map[string][]byte{
		"none":           nil,
		"part 2 of 1":    {2, 1, 0, 0, 0},
		"truncated body": mustAppend(t, sampleNode("web"))[0][headerSize:][:100],
	} {
		t.Run(name, func(t *testing.T) {
			if err := NewParser(webCluster).Parse(sealBody(k, body), k, new(Beat)); !errors.Is(err, ErrMalformed) {
				t.Errorf("%v, want %v", err, ErrMalformed)
			}
		})
	}
}

// sealBody returns an encrypted beat with an arbitrary body.
func sealBody(k *Keyring, body []byte) []byte {
	b := make([]byte, headerSize+nonceSize, len(body)+bufferSize)
	appendHeader(b[:0], k.clusterHash, k.Sealing())
	return k.encrypt(append(b, body...))
}

func TestParseDoesNotModifyInput(t *testing.T) {
	k := mustKeyring(t, "web", Enforce, keyOf(1))
	n := withKeys(withLabels(sampleNode("web"), maxLabels()...), fingerprintsOf(1, 2))
	b := mustSeal(t, n, k)[0]
	before := bytes.Clone(b)
	p := NewParser(webCluster)
	var beat Beat
	if err := p.Parse(b, k, &beat); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(b, before) {
		t.Error("Parse modified the datagram")
	}
	// Parse another beat with the same parser. The earlier result must not change, which it would
	// if it referred to the parser's memory.
	if err := p.Parse(mustSeal(t, largestNode(), k)[0], k, new(Beat)); err != nil {
		t.Fatal(err)
	}
	want := *n
	want.Key = 1
	if diff := cmp.Diff(want, beat.Node, byValue); diff != "" {
		t.Errorf("-sent +got\n%s", diff)
	}
}

func TestEncryptedBeatsAllocateNothing(t *testing.T) {
	k := mustKeyring(t, "web", Enforce, keysOf(1, 2)...)
	n := withKeys(withLabels(largestNode(), maxLabels()...), k.Held())
	parts := mustSeal(t, n, k)
	p, beat := NewParser(webCluster), Beat{}
	for name, f := range map[string]func() error{
		"sealing": func() (err error) {
			parts, err = Append(parts[:0], n, webCluster, k)
			return err
		},
		"opening": func() (err error) {
			for _, b := range parts {
				err = errors.Join(err, p.Parse(b, k, &beat))
			}
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			if got := testing.AllocsPerRun(100, func() {
				if err := f(); err != nil {
					t.Fatal(err)
				}
			}); got != 0 {
				t.Errorf("%v allocations, want 0", got)
			}
		})
	}
}

// A flood of invalid datagrams must not cause allocations.
func TestRejectingAllocatesNothing(t *testing.T) {
	k := mustKeyring(t, "web", Enforce, keyOf(1))
	other := keyOf(9)
	other.ID = 1
	p, beat := NewParser(webCluster), Beat{}
	for name, b := range map[string][]byte{
		"forged":      mustSeal(t, sampleNode("web"), mustKeyring(t, "web", Enforce, other))[0],
		"another key": mustSeal(t, sampleNode("web"), mustKeyring(t, "web", Enforce, keyOf(9)))[0],
		"unsealed":    mustAppend(t, sampleNode("web"))[0],
	} {
		t.Run(name, func(t *testing.T) {
			if got := testing.AllocsPerRun(100, func() {
				if err := p.Parse(b, k, &beat); err == nil {
					t.Fatal("the datagram was accepted")
				}
			}); got != 0 {
				t.Errorf("%v allocations, want 0", got)
			}
		})
	}
}

func TestKeyringConcurrentUse(t *testing.T) {
	k := mustKeyring(t, "web", Enforce, keysOf(1, 2)...)
	var wg sync.WaitGroup
	for i := range 8 {
		wg.Go(func() {
			p, c := NewParser(webCluster), Claim{Sequence: uint64(i)}
			var parts [][]byte
			for range 100 {
				var err error
				var beat Beat
				parts, err = Append(parts[:0], sampleNode("web"), webCluster, k)
				if err == nil {
					err = p.Parse(parts[0], k, &beat)
				}
				if err == nil {
					_, _, err = k.CheckProof(string(k.AppendProof(nil, &c)), &c)
				}
				if err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
}
