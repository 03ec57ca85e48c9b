package wire

import (
	"bytes"
	"encoding/hex"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"backhand/gossip/node"
)

func sampleTraffic(farm string) node.Traffic {
	t := node.Traffic{Farm: farm, Over: 10 * time.Second, Requests: 300, Errors: 2, Blamed: "www3", Reason: "500"}
	t.Waits[1], t.Waits[63] = 299, 1
	return t
}

func TestTrafficEncoding(t *testing.T) {
	const want = "05001d" + "03776562" + "904e" + "ac02" + "02" + "0477777733" + "03353030" + "8000000000000002" + "ab02" + "01"
	if got := hex.EncodeToString(encodeTraffic(nil, new(sampleTraffic("web")))); got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

func TestAbandonedRequestsAndMaintenancePages(t *testing.T) {
	n := largestNode()
	n.Traffic = []node.Traffic{sampleTraffic("web"), sampleTraffic("")}
	n.Traffic[0].Abandoned, n.Traffic[0].Hanging = 200, 500
	n.DiskFull = true
	parsed := parseAllWithKeys(t, mustSeal(t, n, nil), nil)
	if !parsed.DiskFull {
		t.Error("the full disk is lost")
	}
	got := parsed.Traffic
	if len(got) != 2 || !slices.Contains(got, n.Traffic[0]) || !slices.Contains(got, n.Traffic[1]) {
		t.Errorf("got %+v, want %+v", got, n.Traffic)
	}
}

func TestTrafficOfSixtyFourFarmsFitsInLargestBeat(t *testing.T) {
	n := largestNode()
	n.Counts = true
	for _, s := range n.Services {
		f := sampleTraffic(s.Farm)
		f.Requests, f.Errors, f.Blamed, f.Reason = 64e6, 64e6, strings.Repeat("m", node.MaxBlamed), strings.Repeat("r", node.MaxReason)
		for i := range f.Waits {
			f.Waits[i] = 1e6
		}
		n.Traffic = append(n.Traffic, f)
	}
	want := n.Traffic
	n.Traffic = append(n.Traffic, sampleTraffic("one too many"))
	for _, keys := range []*Keyring{nil, mustKeyring(t, "web", Enforce, keyOf(1))} {
		got := parseAllWithKeys(t, mustSeal(t, n, keys), keys)
		if d := cmp.Diff(want, got.Traffic, byValue); d != "" || !got.Counts || len(got.Services) != node.MaxFarms {
			t.Errorf("counts: %v, %d farms; %s", got.Counts, len(got.Services), d)
		}
	}
}

// FuzzTraffic fuzzes the part of a beat that holds traffic counters. Invalid data there must not
// affect the rest of the beat, and accepted values must survive encoding and parsing again.
func FuzzTraffic(f *testing.F) {
	good := encodeTraffic(nil, new(sampleTraffic("web")))
	for i := 3; i <= len(good); i++ {
		f.Add(good[3:i])
	}
	f.Add(append([]byte("\x01a"), bytes.Repeat([]byte{0xff}, 40)...))
	f.Add(append([]byte("\x01a\x01\x01\x09"), make([]byte, 10)...)) // more errors than requests
	f.Add(append([]byte("\x01a"), make([]byte, 13)...))             // zero period
	f.Fuzz(func(t *testing.T, value []byte) {
		value = value[:min(len(value), 600)]
		b := append(mustAppend(t, sampleNode("web"))[0], extTraffic, byte(len(value)>>8), byte(len(value)))
		n := parseAll(t, [][]byte{append(append(b, value...), good...)})
		if len(n.Services) != 1 || len(n.Traffic) == 0 || n.Traffic[len(n.Traffic)-1].Farm != "web" {
			t.Fatalf("the rest of the beat was lost: %+v", n)
		}
		if f := n.Traffic[0]; f.Over <= 0 || f.Errors > f.Requests {
			t.Fatalf("accepted invalid traffic: %+v", f)
		}
		if d := cmp.Diff(n, parseAll(t, mustAppend(t, &n)), byValue); d != "" {
			t.Fatal(d)
		}
	})
}
