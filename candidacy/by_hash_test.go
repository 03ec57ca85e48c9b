package candidacy_test

import (
	"fmt"
	"math"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"backhand/candidacy"
	"backhand/candidacy/candidacytest"
	"backhand/gossip/node"
)

// choicesByPath runs the chain "byHash path" for the given number of different URL paths. It
// returns a map from each URL path to the name of the chosen member.
func choicesByPath(f *node.Farm, paths int) map[string]string {
	c := candidacytest.Chain(candidacy.Builtin(), "byHash path")
	out := map[string]string{}
	for i := range paths {
		req := candidacytest.Request(f)
		req.Path = fmt.Sprintf("/item/%d", i)
		out[req.Path] = c.Select(req, c.AppendCandidates(nil, req, nil))[0].Name
	}
	return out
}

func TestByHashDistributesKeysEvenly(t *testing.T) {
	const paths, members = 8000, 8
	count := map[string]int{}
	for _, name := range choicesByPath(candidacytest.Cluster(identicalNodes(members)), paths) {
		count[name]++
	}
	for name, n := range count {
		if diff := math.Abs(float64(n) - paths/members); diff > 5*math.Sqrt(paths/members) {
			t.Errorf("%s has %d of %d keys, want an even share", name, n, paths)
		}
	}
	if len(count) != members {
		t.Errorf("%d members have keys, want %d", len(count), members)
	}
}

func TestByHashMovesOnlyKeysOfRemovedMember(t *testing.T) {
	f := candidacytest.Cluster(identicalNodes(8))
	before := choicesByPath(f, 4000)
	gone := f.Candidates[3].Name
	f.Candidates = slices.Delete(slices.Clone(f.Candidates), 3, 4)
	after, now := choicesByPath(f, 4000), map[string]int{}
	for path, name := range before {
		switch {
		case name == gone:
			now[after[path]]++
		case after[path] != name:
			t.Fatalf("%s moved from %s to %s although only %s was removed", path, name, after[path], gone)
		}
	}
	if len(now) != 7 {
		t.Errorf("keys of %s moved to %v, want all 7 other members", gone, now)
	}
}

func TestByHashIsTheSameOnEveryHost(t *testing.T) {
	// The order in which byHash ranks the members must never change, because agents of different
	// versions must send a given request to the same member.
	f := candidacytest.Cluster("www1\nwww2\nwww3\nphysical app1")
	if got := explainOrder(t, f, 1, "byHash path"); got != explainOrder(t, f, 2, "byRandom", "byHash path") {
		t.Errorf("result depends on the input order: %s", got)
	}
	const want = "app1 www2 www3 www1"
	if got := explainOrder(t, f, 1, "byHash host"); got != want {
		t.Errorf("www.example.com: got order %s, want %s", got, want)
	}
}

func TestByHashKeys(t *testing.T) {
	fields := func(line, args string) candidacytest.Fields {
		return candidacytest.Fields{Cookie: []string{line}, Args: args, Fields: http.Header{"X-User": {"7", "8"}, "Empty": {""}}}
	}
	client := netip.MustParseAddr
	for _, row := range []struct {
		name, step string
		a, b       candidacy.Request
		same       bool
	}{
		{"different paths", "byHash path", candidacy.Request{Path: "/a"}, candidacy.Request{Path: "/b"}, false},
		{"same path from different clients", "byHash path", candidacy.Request{Path: "/a", Client: client("192.0.2.1")}, candidacy.Request{Path: "/a", Client: client("192.0.2.2")}, true},
		{"different hosts", "byHash host", candidacy.Request{Host: "a"}, candidacy.Request{Host: "b"}, false},
		{"different clients", "byHash client", candidacy.Request{Client: client("192.0.2.1")}, candidacy.Request{Client: client("192.0.2.2")}, false},
		{"IPv4-mapped client equals the IPv4 client", "byHash client", candidacy.Request{Client: client("192.0.2.1")}, candidacy.Request{Client: client("::ffff:192.0.2.1")}, true},
		{"different cookie values", "byHash cookie:sid", candidacy.Request{Fields: fields("sid=1", "")}, candidacy.Request{Fields: fields("sid=2", "")}, false},
		{"other cookies do not matter", "byHash cookie:sid", candidacy.Request{Fields: fields("sid=1; x=1", "")}, candidacy.Request{Fields: fields("x=2; sid=1", "")}, true},
		{"the first cookie counts", "byHash cookie:sid", candidacy.Request{Fields: fields("sid=1; sid=2", "")}, candidacy.Request{Fields: fields("sid=1", "")}, true},
		{"different query values", "byHash query:q", candidacy.Request{Fields: fields("", "q=1")}, candidacy.Request{Fields: fields("", "q=2")}, false},
		{"other query parameters do not matter", "byHash query:q", candidacy.Request{Fields: fields("", "q=1")}, candidacy.Request{Fields: fields("", "p=3&q=1")}, true},
		{"a cookie of the same name does not affect a query key", "byHash query:q", candidacy.Request{Fields: fields("q=2", "q=1")}, candidacy.Request{Fields: fields("", "q=1")}, true},
		{"header name is case-insensitive", "byHash header:x-user", candidacy.Request{Fields: fields("", "")}, candidacy.Request{Fields: fields("a=b", "")}, true},
	} {
		t.Run(row.name, func(t *testing.T) {
			f := candidacytest.Cluster(identicalNodes(40))
			order := func(req candidacy.Request) string {
				r := candidacytest.Request(f)
				r.Path, r.Host, r.Client, r.Fields = req.Path, req.Host, req.Client, req.Fields
				return candidacytest.Names(candidacytest.Step(candidacy.Builtin(), row.step).Run(r, slices.Clone(f.Candidates)))
			}
			a, b := order(row.a), order(row.b)
			if a == candidacytest.Names(f.Candidates) {
				t.Error("order is unchanged: the step found no key")
			}
			if (a == b) != row.same {
				t.Errorf("got orders\n%s\n%s\nwant equal = %v", a, b, row.same)
			}
		})
	}
}

func TestByHashWithoutAKeyLeavesTheOrder(t *testing.T) {
	f := candidacytest.Cluster(identicalNodes(40))
	for _, step := range []string{
		"byHash path", "byHash host", "byHash client", "byHash cookie:sid", "byHash query:q", "byHash header:X-User", "byHash header:empty",
	} {
		for _, fields := range []candidacy.Fields{nil, candidacytest.Fields{Cookie: []string{"sid="}, Args: "q=&q=2", Fields: http.Header{"Empty": {""}}}} {
			req := &candidacy.Request{Fields: fields, Now: candidacytest.Now(), Rand: candidacytest.Rand(1), Farm: f}
			if got := selectFrom(req, step); !slices.Equal(got, f.Candidates) {
				t.Errorf("%s with request fields %v: got order %s, want it unchanged", step, fields, candidacytest.Names(got))
			}
		}
	}
}

func TestByHashRejectsInvalidKeys(t *testing.T) {
	const usage = " (usage: byHash KEY)"
	wants := map[string]string{
		"byHash":        "byHash: KEY is missing" + usage,
		"byHash path x": `byHash: unexpected argument "x"` + usage,
	}
	for _, w := range []string{
		"paths", "path:x", "client:", "cookie", "cookie:", "cookie:a;b", "cookie:a=b", "query:", "header:", "header:X:Y", "sid:x",
		"header:" + strings.Repeat("x", 65),
	} {
		wants["byHash "+w] = fmt.Sprintf("byHash: KEY is %q, want path, host, client, cookie:NAME, query:NAME or header:NAME, "+
			"with a NAME of at most 64 bytes", w) + usage
	}
	checkErrors(t, wants)
}

func Example_byHash() {
	req := candidacytest.Request(candidacytest.Cluster("www1\nwww2\nwww3"))
	req.Fields = candidacytest.Fields{Cookie: []string{"sid=4711"}}
	explainRequest(req, "byHash cookie:sid")
	// Output:
	// byHash cookie:sid
	//   www1 (hash c4af)
	//   www2 (hash 7673)
	//   www3 (hash 4447)
}
