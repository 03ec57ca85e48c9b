package athena

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

// drawSaid returns a random node.MirroredState, the state of a farm or static server that one agent mirrors
// to another. All its times are whole milliseconds.
func drawSaid(rt *rapid.T, farm bool) node.MirroredState {
	name := rapid.StringMatching(`[a-zA-Z0-9._-]{1,32}`)
	at := rapid.Map(rapid.Int64Range(0, int64(maxMirrorAge/time.Millisecond)), func(ms int64) time.Time {
		return fixedNow().Add(-time.Duration(ms) * time.Millisecond)
	})
	state := func() *node.SaidState {
		if rapid.Bool().Draw(rt, "unsaid") {
			return nil
		}
		v := &node.SaidState{
			State: rapid.SampledFrom([]string{"on", "off", "drain", "up", "down"}).Draw(rt, "state"),
			Why:   rapid.String().Draw(rt, "why"), By: rapid.String().Draw(rt, "by"), Since: at.Draw(rt, "since"),
			Counter: rapid.Uint64().Draw(rt, "counter"),
		}
		copy(v.Node[:], rapid.SliceOfN(rapid.Byte(), len(v.Node), len(v.Node)).Draw(rt, "node"))
		return v
	}
	v := node.MirroredState{Farm: farm, Name: name.Draw(rt, "name"), OnOff: state(), UpDown: state()}
	if farm {
		if rapid.Bool().Draw(rt, "compare") {
			v.Members = append([]string{}, rapid.SliceOfN(name, 0, 5).Draw(rt, "members")...)
		}
		return v
	}
	if rapid.Bool().Draw(rt, "updated") {
		v.Updated = at.Draw(rt, "at")
	}
	for _, s := range rapid.SliceOfNDistinct(rapid.StringMatching(`[a-z][a-z0-9._-]{0,31}`), 0, 5, rapid.ID).Draw(rt, "stats") {
		v.Stats = append(v.Stats, node.Stat{Name: s, Value: rapid.Float64Min(0).Draw(rt, "value"), At: at.Draw(rt, "at")})
	}
	return v
}

func TestMirrorBodyRoundTrip(t *testing.T) {
	near := cmp.Comparer(func(a, b time.Time) bool { return a.Sub(b).Abs() <= time.Microsecond })
	rapid.Check(t, func(rt *rapid.T) {
		farms := rapid.Bool().Draw(rt, "farms")
		var want []node.MirroredState
		for range rapid.IntRange(1, 5).Draw(rt, "how many") {
			want = append(want, drawSaid(rt, farms))
		}
		body, n, err := encodeMirrorBody(want, fixedNow())
		if err != nil || n != len(want) {
			rt.Fatalf("encoded %d of %d entries: %v", n, len(want), err)
		}
		got, err := parseMirrorBody(body, farms, fixedNow())
		if err != nil {
			rt.Fatalf("%v: %s", err, body)
		}
		if diff := cmp.Diff(want, got, near); diff != "" {
			rt.Fatalf("(-want +got)\n%s", diff)
		}
	})
}

func TestMirrorBodiesFitLimits(t *testing.T) {
	var all []node.MirroredState
	for range 900 {
		v := node.MirroredState{Name: "app01"}
		for range node.MaxStats {
			v.Stats = append(v.Stats, node.Stat{Name: strings.Repeat("a", 32), Value: 1.0 / 3, At: fixedNow()})
		}
		all = append(all, v)
	}
	all = append(all, node.MirroredState{Farm: true, Name: "reports"})
	bodies := 0
	for left := all; len(left) > 0; {
		body, n, err := encodeMirrorBody(left, fixedNow())
		if err != nil || n == 0 || len(body) > maxBodyBytes || !json.Valid(body) {
			t.Fatalf("got a body of %d bytes with %d entries, error %v; want valid JSON within the limit", len(body), n, err)
		}
		left, bodies = left[n:], bodies+1
	}
	if bodies < 3 {
		t.Errorf("got %d bodies, want at least 3", bodies)
	}
	if body, n, err := encodeMirrorBody(nil, fixedNow()); string(body) != "[]" || n != 0 || err != nil {
		t.Errorf("no entries: got %s, %d, %v; want [], 0, nil", body, n, err)
	}
}

// FuzzMirror checks that every parsed entry is within the limits and can be encoded and parsed
// again.
func FuzzMirror(f *testing.F) {
	f.Add([]byte(mirroredServerJSON), false)
	f.Add([]byte(mirroredFarmJSON), true)
	f.Fuzz(func(t *testing.T, body []byte, farms bool) {
		all, err := parseMirrorBody(body, farms, fixedNow())
		if err != nil {
			if text := human.Printable(err.Error()); len(text) > 4*len(body)+400 {
				t.Fatalf("got an error of %d bytes for a body of %d", len(text), len(body))
			}
			return
		}
		if len(all) > maxRequests {
			t.Fatalf("got %d entries, want at most maxRequests", len(all))
		}
		for i := range all {
			checkBounds(t, &all[i], farms)
		}
		again, n, err := encodeMirrorBody(all, fixedNow())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := parseMirrorBody(again, farms, fixedNow()); err != nil {
			t.Fatalf("%d re-encoded entries do not parse: %v: %s", n, err, again)
		}
	})
}

func checkBounds(t *testing.T, v *node.MirroredState, farms bool) {
	t.Helper()
	if v.Farm != farms || checkName(v.Name) != nil || v.Updated.After(fixedNow()) || len(v.Stats) > node.MaxStats ||
		(farms && v.Stats != nil) || (!farms && v.Members != nil) {
		t.Fatalf("invalid entry %+v", v)
	}
	for _, s := range v.Stats {
		if !node.ValidStatName(s.Name) || !(s.Value >= 0) || !isFinite(s.Value) || s.At.After(fixedNow()) {
			t.Fatalf("invalid statistic %+v", s)
		}
	}
	for _, s := range []*node.SaidState{v.OnOff, v.UpDown} {
		if s != nil && (s.Since.After(fixedNow()) || s.State == "" || len(s.State) > maxStateBytes) {
			t.Fatalf("invalid state %+v", s)
		}
	}
}
