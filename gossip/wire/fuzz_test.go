package wire

import (
	"bytes"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"

	"backhand/gossip/node"
)

func FuzzParse(f *testing.F) {
	f.Add(mustAppend(f, withLoadDetail(sampleNode("web")))[0])
	files, err := filepath.Glob(filepath.Join("testdata", "*.hex"))
	if err != nil || len(files) == 0 {
		f.Fatalf("%d golden files, %v", len(files), err)
	}
	for _, file := range files {
		for _, b := range readGolden(f, file) {
			f.Add(b)
		}
	}
	f.Add([]byte{})
	f.Add(appendHeader(nil, webCluster, 0))
	f.Add(append(mustAppend(f, sampleNode("web"))[0], appendLabels(nil, []node.Label{{Key: "b"}, {Key: "a"}})...))
	f.Fuzz(func(t *testing.T, b []byte) {
		var beat Beat
		err := NewParser(webCluster).Parse(b, nil, &beat)
		if err != nil {
			if sentinelOf(err) == nil {
				t.Fatalf("error %v matches no known drop reason", err)
			}
			return
		}
		// Encode and parse the node again. The encoded beat may be split into several datagrams,
		// because the fuzzed input can hold more data than Append puts in one datagram.
		if diff := cmp.Diff(beat.Node, parseAll(t, mustAppend(t, &beat.Node)), byValue); diff != "" {
			t.Fatalf("-first +again\n%s", diff)
		}
	})
}

// FuzzParseSealed checks that only beats encrypted with the key are accepted.
func FuzzParseSealed(f *testing.F) {
	k := mustKeyring(f, "web", Enforce, keysOf(1, 7)...)
	genuine := map[string]bool{}
	files, err := filepath.Glob(filepath.Join("testdata", "sealed*.hex"))
	if err != nil || len(files) == 0 {
		f.Fatalf("%d golden files, %v", len(files), err)
	}
	for _, file := range files {
		for _, b := range readGolden(f, file) {
			genuine[string(b)] = true
			f.Add(b)
			f.Add(b[:len(b)-1])
			f.Add(append(bytes.Clone(b), 0))
			f.Add(forgedHeader(b, keyOffset))
		}
	}
	f.Add(appendHeader(nil, webCluster, 7))
	f.Add(append(appendHeader(nil, webCluster, 7), make([]byte, nonceSize+tagSize)...))
	f.Add(mustAppend(f, sampleNode("web"))[0])
	f.Fuzz(func(t *testing.T, b []byte) {
		switch err := NewParser(webCluster).Parse(b, k, new(Beat)); {
		case err == nil && !genuine[string(b)]:
			t.Fatalf("accepted a forged beat: %x", b)
		case err != nil && genuine[string(b)]:
			t.Fatal(err)
		case err != nil && sentinelOf(err) == nil:
			t.Fatalf("error %v matches no known drop reason", err)
		}
	})
}

// FuzzSealedBody checks that an arbitrary body parses the same with and without encryption.
func FuzzSealedBody(f *testing.F) {
	for _, name := range []string{"one-farm", "three-farms", "labels", "keys", "sixty-four", "keys-sixty-four"} {
		for _, b := range readGolden(f, filepath.Join("testdata", name+".hex")) {
			f.Add(b[headerSize:])
		}
	}
	f.Add([]byte{})
	k := mustKeyring(f, "web", Permissive, keyOf(1))
	f.Fuzz(func(t *testing.T, body []byte) {
		if len(body) > maxUnencryptedSize-headerSize {
			return // a plain beat may be longer
		}
		var plain, sealed Beat
		want := NewParser(webCluster).Parse(append(appendHeader(nil, webCluster, 0), body...), k, &plain)
		got := NewParser(webCluster).Parse(sealBody(k, body), k, &sealed)
		if (want == nil) != (got == nil) || sentinelOf(want) != sentinelOf(got) {
			t.Fatalf("sealed: %v, plain: %v", got, want)
		}
		plain.Node.Key = 1
		if diff := cmp.Diff(plain, sealed, byValue); want == nil && diff != "" {
			t.Fatalf("-plain +sealed\n%s", diff)
		}
	})
}
