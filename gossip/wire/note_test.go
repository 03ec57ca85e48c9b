package wire

import (
	"bytes"
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"backhand/gossip/node"
)

// sampleNote returns a Note whose payload has the given length in bytes.
func sampleNote(size int) *Note {
	payload := make([]byte, size)
	for i := range payload {
		payload[i] = byte(i)
	}
	return &Note{ID: node.ID{0xa1, 0xb2, 15: 0xff}, Boot: 1_790_000_000_000, Sequence: 42, Payload: payload}
}

func mustNote(t testing.TB, n *Note, keys *Keyring) []byte {
	t.Helper()
	b, err := AppendNote(nil, n, webCluster, keys)
	if err != nil {
		t.Fatal(err)
	}
	if len(b) > MaxDatagram || !IsNote(b) {
		t.Fatalf("got %d bytes, IsNote %v; want at most MaxDatagram, true", len(b), IsNote(b))
	}
	return b
}

func parsedNote(t testing.TB, b []byte, keys *Keyring) *Note {
	t.Helper()
	var n Note
	if err := NewParser(webCluster).ParseNote(b, keys, &n); err != nil {
		t.Fatal(err)
	}
	n.Payload = bytes.Clone(n.Payload)
	return &n
}

func TestGoldenNote(t *testing.T) {
	enforce := func() *Keyring { return withCountingNonces(mustKeyring(t, "web", Enforce, keysOf(1, 7)...)) }
	for name, tc := range map[string]struct {
		note *Note
		keys *Keyring
	}{
		"note":             {sampleNote(5), nil},
		"note-full":        {sampleNote(MaxNote), nil},
		"note-sealed":      {sampleNote(5), enforce()},
		"note-sealed-full": {sampleNote(MaxNote), enforce()},
	} {
		t.Run(name, func(t *testing.T) {
			file := filepath.Join("testdata", name+".hex")
			b := mustNote(t, tc.note, tc.keys)
			if *update {
				writeGolden(t, file, [][]byte{b})
			}
			want := readGolden(t, file)
			if len(want) != 1 || !bytes.Equal(want[0], b) {
				t.Errorf("the version 1 encoding changed (if intended, run with -update and explain in the commit): got %x, want %x", b, want)
			}
			sent := *tc.note
			sent.Key = tc.keys.Sealing()
			if diff := cmp.Diff(&sent, parsedNote(t, want[0], tc.keys)); diff != "" {
				t.Errorf("read back: -sent +got\n%s", diff)
			}
		})
	}
}

// These constants are the byte offsets of the fields in an encoded Note.
const (
	noteAt         = headerSize
	noteIDAt       = noteAt + 1
	noteBootAt     = noteIDAt + 16
	noteSequenceAt = noteBootAt + 8
	noteLengthAt   = noteSequenceAt + 8
)

// TestNoteAsDocumented checks the encoding of a Note against bytes that it builds by hand from the
// package documentation.
func TestNoteAsDocumented(t *testing.T) {
	n := sampleNote(300)
	b := mustNote(t, n, nil)
	want := append([]byte("BKHD\x01\x02\x00\x10"), webCluster[:]...)
	want = append(append(want, 0), n.ID[:]...)
	want = append(want, 0, 0, 0x01, 0xa0, 0xc4, 0x50, 0x6c, 0x00) // 1790000000000
	want = append(want, 0, 0, 0, 0, 0, 0, 0, 42, 0x01, 0x2c)
	want = append(want, n.Payload...)
	if !bytes.Equal(b, want) {
		t.Errorf("%x, want %x", b, want)
	}
	sealed := mustNote(t, n, mustKeyring(t, "web", Enforce, keyOf(200)))
	if want := append([]byte("BKHD\x01\x03\xc8\x10"), webCluster[:]...); !bytes.Equal(sealed[:headerSize], want) {
		t.Errorf("header %x, want %x", sealed[:headerSize], want)
	}
	if len(sealed) != len(b)+nonceSize+tagSize || bytes.Contains(sealed, n.Payload[:16]) {
		t.Errorf("got %d bytes encrypted and %d plain, want a difference of nonce plus tag and a hidden payload", len(sealed), len(b))
	}
}

// A datagram that holds a Note must never be accepted as a Beat, or the reverse. The header flag
// that distinguishes them is authenticated, and their bodies have incompatible formats.
func TestNotesAndBeatsAreNotInterchangeable(t *testing.T) {
	k := mustKeyring(t, "web", Permissive, keyOf(1))
	turned := func(b []byte) []byte {
		b = bytes.Clone(b)
		b[flagsOffset] ^= noteFlag
		return b
	}
	plain, sealed := mustNote(t, sampleNote(400), nil), mustNote(t, sampleNote(400), k)
	beat, sealedBeat := mustAppend(t, sampleNode("web"))[0], mustSeal(t, sampleNode("web"), k)[0]
	for name, tc := range map[string]struct {
		beat []byte
		note []byte
		want error
	}{
		"unmodified":                        {plain, beat, ErrMalformed},
		"encrypted and unmodified":          {sealed, sealedBeat, ErrMalformed},
		"matching flag with the other body": {turned(plain), turned(beat), ErrMalformed},
		"matching body with the other flag": {turned(beat), turned(plain), ErrMalformed},
		"encrypted with a flipped flag":     {turned(sealed), turned(sealedBeat), ErrForged},
	} {
		t.Run(name, func(t *testing.T) {
			p := NewParser(webCluster)
			if err := p.Parse(tc.beat, k, new(Beat)); !errors.Is(err, tc.want) {
				t.Errorf("a note as a beat: %v, want %v", err, tc.want)
			}
			if err := p.ParseNote(tc.note, k, new(Note)); !errors.Is(err, tc.want) {
				t.Errorf("a beat as a note: %v, want %v", err, tc.want)
			}
		})
	}
	if IsNote(beat) || IsNote(sealedBeat) || !IsNote(plain) || !IsNote(sealed) || IsNote(plain[:5]) || IsNote(nil) {
		t.Error("IsNote misclassified a datagram")
	}
}

func TestParseNoteRejects(t *testing.T) {
	set := func(at int, bytes ...byte) func([]byte) []byte {
		return func(b []byte) []byte {
			copy(b[at:], bytes)
			return b
		}
	}
	cut := func(n int) func([]byte) []byte {
		return func(b []byte) []byte { return append(b, make([]byte, 2000)...)[:n] }
	}
	for name, tc := range map[string]struct {
		change func([]byte) []byte
		want   error
	}{
		"valid":                               {func(b []byte) []byte { return b }, nil},
		"trailing bytes":                      {func(b []byte) []byte { return append(b, 1, 2, 3) }, nil},
		"unknown flags":                       {set(flagsOffset, 0xfe), nil},
		"no bytes":                            {cut(0), ErrSize},
		"15 bytes":                            {cut(15), ErrSize},
		"1201 bytes":                          {cut(1201), ErrSize},
		"other magic":                         {set(0, 'X'), ErrMagic},
		"version 2":                           {set(versionOffset, 2), ErrVersion},
		"other cluster":                       {set(clusterOffset, 0), ErrCluster},
		"sealed":                              {set(flagsOffset, encryptedFlag|noteFlag, 7), ErrSeal},
		"header longer than note":             {set(lengthOffset, 255), ErrMalformed},
		"header only":                         {cut(headerSize), ErrMalformed},
		"begins like a beat":                  {set(noteAt, 1), ErrMalformed},
		"id of zeros":                         {set(noteIDAt, make([]byte, 16)...), ErrMalformed},
		"boot too large":                      {set(noteBootAt, 0, 1), ErrMalformed},
		"sequence too large":                  {set(noteSequenceAt, 0, 1), ErrMalformed},
		"sequence 0":                          {set(noteSequenceAt, make([]byte, 8)...), ErrMalformed},
		"empty payload":                       {set(noteLengthAt, 0, 0), ErrMalformed},
		"payload length exceeds the datagram": {set(noteLengthAt, 0, 101), ErrMalformed},
		"payload of 1025 bytes": {func(b []byte) []byte {
			return append(set(noteLengthAt, 4, 1)(b), make([]byte, 925)...)
		}, ErrMalformed},
	} {
		t.Run(name, func(t *testing.T) {
			b := tc.change(mustNote(t, sampleNote(100), nil))
			if err := NewParser(webCluster).ParseNote(b, nil, new(Note)); !errors.Is(err, tc.want) {
				t.Errorf("%v, want %v", err, tc.want)
			}
		})
	}
	b := mustNote(t, sampleNote(100), nil)
	for n := range b {
		want := ErrMalformed
		if n < headerSize {
			want = ErrSize
		}
		if err := NewParser(webCluster).ParseNote(b[:n], nil, new(Note)); !errors.Is(err, want) {
			t.Fatalf("%d of %d bytes: %v, want %v", n, len(b), err, want)
		}
	}
}

func TestTamperedEncryptedNoteIsRejected(t *testing.T) {
	k := mustKeyring(t, "web", Enforce, keyOf(1))
	b := mustNote(t, sampleNote(20), k)
	for i := range 8 * len(b) {
		changed := bytes.Clone(b)
		changed[i/8] ^= 1 << (i % 8)
		err := NewParser(webCluster).ParseNote(changed, k, new(Note))
		if err == nil || sentinelOf(err) == nil {
			t.Fatalf("byte %d, bit %d: %v", i/8, i%8, err)
		}
		if i/8 >= headerSize && !errors.Is(err, ErrForged) {
			t.Fatalf("byte %d, bit %d: %v, want %v", i/8, i%8, err, ErrForged)
		}
	}
}

func TestNoteKeyModeMatrix(t *testing.T) {
	ring := func(mode Mode, keys ...Key) *Keyring { return mustKeyring(t, "web", mode, keys...) }
	other := keyOf(99)
	other.ID = 1
	for name, tc := range map[string]struct {
		sender, reader *Keyring
		key            uint8
		want           error
	}{
		"without keys": {nil, nil, 0, nil},
		"reader without keys rejects an encrypted note": {ring(Enforce, keyOf(1)), nil, 0, ErrSeal},
		"reader with the key accepts it":                {ring(Permissive, keyOf(1)), ring(ReceiveOnly, keyOf(1)), 1, nil},
		"permissive accepts an unencrypted note":        {ring(ReceiveOnly, keyOf(1)), ring(Permissive, keyOf(1)), 0, nil},
		"enforce rejects an unencrypted note":           {ring(ReceiveOnly, keyOf(1)), ring(Enforce, keyOf(1)), 0, ErrUnsealed},
		"different secret with the same key number":     {ring(Enforce, other), ring(Enforce, keyOf(1)), 0, ErrForged},
		"an old key still decrypts":                     {ring(Enforce, keyOf(1)), ring(Enforce, keysOf(1, 2)...), 1, nil},
	} {
		t.Run(name, func(t *testing.T) {
			var n Note
			err := NewParser(webCluster).ParseNote(mustNote(t, sampleNote(9), tc.sender), tc.reader, &n)
			if !errors.Is(err, tc.want) || (err == nil && n.Key != tc.key) {
				t.Errorf("%v by key %d, want %v by %d", err, n.Key, tc.want, tc.key)
			}
		})
	}
}

func TestAppendNoteRejects(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(*Note)
		want   string
	}{
		"no id":              {func(n *Note) { n.ID = node.ID{} }, "node id"},
		"empty payload":      {func(n *Note) { n.Payload = nil }, "0 bytes"},
		"1025 bytes":         {func(n *Note) { n.Payload = make([]byte, MaxNote+1) }, "1025 bytes"},
		"boot too large":     {func(n *Note) { n.Boot = MaxCounter }, "out of bounds"},
		"sequence too large": {func(n *Note) { n.Sequence = MaxCounter }, "out of bounds"},
		"sequence 0":         {func(n *Note) { n.Sequence = 0 }, "out of bounds"},
	} {
		t.Run(name, func(t *testing.T) {
			n := sampleNote(10)
			tc.change(n)
			b, err := AppendNote([]byte("before"), n, webCluster, nil)
			if err == nil || !strings.Contains(err.Error(), tc.want) || string(b) != "before" {
				t.Errorf("%q, %v; want an error about %q", b, err, tc.want)
			}
		})
	}
	k := mustKeyring(t, "another", Enforce, keyOf(1))
	if _, err := AppendNote(nil, sampleNote(10), webCluster, k); err == nil || !strings.Contains(err.Error(), `"another"`) {
		t.Errorf("with another cluster's keys: got %v, want an error that names it", err)
	}
}

func TestNoteRoundTrip(t *testing.T) {
	rings := []*Keyring{nil, mustKeyring(t, "web", Enforce, keyOf(3))}
	rapid.Check(t, func(rt *rapid.T) {
		k := rapid.SampledFrom(rings).Draw(rt, "keys")
		n := &Note{
			ID: node.ID(rapid.SliceOfN(rapid.Byte(), 16, 16).Draw(rt, "id")), Boot: rapid.Uint64Max(MaxCounter-1).Draw(rt, "boot"),
			Sequence: rapid.Uint64Range(1, MaxCounter-1).Draw(rt, "sequence"),
			Payload:  rapid.SliceOfN(rapid.Byte(), 1, MaxNote).Draw(rt, "payload"),
		}
		n.ID[0] |= 1
		before := rapid.SliceOfN(rapid.Byte(), 0, 20).Draw(rt, "before")
		b, err := AppendNote(bytes.Clone(before), n, webCluster, k)
		if err != nil || !bytes.HasPrefix(b, before) {
			rt.Fatalf("got error %v, prefix %x; want prefix %x", err, b[:len(before)], before)
		}
		n.Key = k.Sealing()
		if diff := cmp.Diff(n, parsedNote(t, b[len(before):], k)); diff != "" {
			rt.Fatalf("-sent +got\n%s", diff)
		}
	})
}

func TestNotesAllocateNothing(t *testing.T) {
	for _, k := range []*Keyring{nil, mustKeyring(t, "web", Enforce, keyOf(1))} {
		n, p, note := sampleNote(MaxNote), NewParser(webCluster), Note{}
		b := mustNote(t, n, k)
		if got := testing.AllocsPerRun(100, func() {
			var err error
			b, err = AppendNote(b[:0], n, webCluster, k)
			if err != nil {
				t.Fatal(err)
			}
			err = p.ParseNote(b, k, &note)
			if err != nil {
				t.Fatal(err)
			}
		}); got != 0 {
			t.Errorf("got %v allocations to encode and parse a note, want 0 (keys: %v)", got, k)
		}
	}
}
