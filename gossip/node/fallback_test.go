package node

import (
	"net/netip"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"
)

func TestFarmFallback(t *testing.T) {
	off, down, out, drain := Standing{Off: true}, Standing{Down: true}, Standing{Out: true}, Standing{Drain: true}
	both := Standing{Off: true, Down: true, Why: "night"}
	for _, row := range []struct {
		what    string
		farm    Standing
		members []Standing
		nodes   []State
		want    string // name of the fallback farm
		why     string
	}{
		{"a farm that is off", off, []Standing{{}}, nil, "maintenance", "it is off"},
		{"a farm that is down", down, []Standing{{}}, nil, "sorry", "it is down"},
		{"off takes precedence over down", both, []Standing{{}}, nil, "maintenance", "it is off: night"},
		{
			"a farm with candidates, of which none was chosen",
			Standing{},
			[]Standing{{}, off},
			nil, "sorry",
			"none of its 1 candidates remains",
		},
		{"members that are all off", Standing{}, []Standing{off, both}, nil, "maintenance", "all its members are off or draining"},
		{"members that are off or down", Standing{}, []Standing{off, down}, nil, "sorry", "none of its members is eligible"},
		{"members that are off or draining", Standing{}, []Standing{off, drain}, nil, "maintenance", "all its members are off or draining"},
		{"members that are draining or down", Standing{}, []Standing{drain, down}, nil, "sorry", "none of its members is eligible"},
		{"one member drains", Standing{}, []Standing{drain, {}}, nil, "sorry", "none of its 1 candidates remains"},
		{"members that are all out", Standing{}, []Standing{out, out}, nil, "sorry", "none of its members is eligible"},
		{"a farm without members", Standing{}, nil, nil, "sorry", "none of its members is eligible"},
		{"nodes that all drain", Standing{}, nil, []State{Draining, Draining}, "maintenance", "all its members are off or draining"},
		{
			"a node that drains and one that leaves",
			Standing{},
			nil,
			[]State{Draining, Leaving},
			"sorry",
			"none of its members is eligible",
		},
		{
			"a node that drains and a physical that is off",
			Standing{},
			[]Standing{off},
			[]State{Draining},
			"maintenance",
			"all its members are off or draining",
		},
	} {
		p := Parts{Taken: start(), Live: NewLiveSet(), Farms: []FarmInfo{{
			Name: "web", Standing: row.farm,
			Forwards: Forwards{Off: Forward{Farm: "maintenance"}, Down: Forward{Farm: "sorry"}},
		}}}
		for i, s := range row.members {
			p.Physicals = append(p.Physicals, Physical{
				Farm: "web", Name: string(rune('a' + i)), URL: &url.URL{Scheme: "http", Host: "app:80"}, Standing: s,
			})
		}
		for i, s := range row.nodes {
			n := newNode(byte(i+1), "www", "web")
			n.State = s
			p.Nodes = append(p.Nodes, n)
		}
		to, why := NewSnapshot(p).Farm("web").Forward()
		if to.Farm != row.want || why != row.why {
			t.Errorf("%s: got fallback %q, reason %q; want %q, %q", row.what, to.Farm, why, row.want, row.why)
		}
	}
}

// A farm has a separate fallback for each state, such as off and down. It must never use the
// fallback of another state.
func TestFallbacksDoNotSubstitute(t *testing.T) {
	f := &Farm{
		Standing: Standing{Off: true}, Forwards: Forwards{Down: Forward{Farm: "sorry"}},
	}
	if to, _ := f.Forward(); !to.IsZero() {
		t.Errorf("a farm that is off used the fallback for down: %+v", to)
	}
}

func TestNoAnswer(t *testing.T) {
	for why, want := range map[string]bool{
		"connect: connection refused":                       true,
		"connect: no answer within 1s":                      true,
		"connect: not accepting connections":                true,
		"GET /health: no answer within 1s":                  true,
		"GET /health?a=b: 503":                              false,
		"GET /health: closed before the answer was whole":   false,
		"connect: TLS: x509: certificate signed by unknown": false,
		"GET / no answer within 1s: 503":                    false,
		"GET ":                                              false,
		"not checked yet":                                   false,
		"disk full":                                         false,
		"":                                                  false,
	} {
		if NoAnswer(why) != want {
			t.Errorf("NoAnswer(%q) = %v, want %v", why, !want, want)
		}
	}
}

// As a last resort, a farm may use members that are down only by a health check that may be
// wrong. It must never use members that an operator took out of service.
func TestLastResort(t *testing.T) {
	now := start()
	const refused = "connect: connection refused"
	peer := func(id byte, name string, state State, why string, heard time.Duration) *Node {
		return &Node{
			ID: ID{id}, Name: name, State: state, Interval: time.Second, Heard: now.Add(-heard),
			Services: []Service{{Farm: "web", Ready: why == "", Why: why}},
		}
	}
	app := func(name string, s Standing) Physical { return Physical{Farm: "web", Name: name, Standing: s} }
	down := Standing{Down: true, NoAnswer: true, Why: refused}
	off, drains, out, said := down, down, down, Standing{Down: true, Why: refused}
	off.Off, drains.Drain, out.Out = true, true, true
	outside := []Physical{app("off", off), app("drains", drains), app("out", out), app("said", said)}
	for _, tc := range []struct {
		what  string
		parts Parts
		want  string
	}{
		{"all are down", Parts{Nodes: []*Node{peer(1, "a", Up, refused, 0)}, Physicals: []Physical{app("p", down)}}, "a p"},
		{"others were taken out of service", Parts{Nodes: []*Node{peer(1, "a", Up, refused, 0), peer(2, "b", Draining, refused, 0), peer(3, "c", Leaving, refused, 0)}, Physicals: outside}, "a"},
		{"others respond with an error", Parts{Nodes: []*Node{peer(1, "a", Up, refused, 0), peer(2, "b", Up, "GET /health: 503", 0)}}, "a"},
		{"maintenance", Parts{Nodes: []*Node{peer(1, "a", Up, "GET /: 503", 0), peer(2, "b", Up, "GET /up: 503 (maintenance)", 0), peer(3, "c", Draining, "GET /: 503", 0)}}, "a b"},
		{"maintenance and a stopped server", Parts{Nodes: []*Node{peer(1, "a", Up, refused, 0), peer(2, "b", Up, "GET /: 503", 0)}}, "a b"},
		{"maintenance of a static server", Parts{Physicals: []Physical{app("p", Standing{Down: true, CheckFailed: true, Why: "GET /: 503"}), app("q", Standing{Down: true, Why: "GET /: 503"})}}, "p"},
		{"503 from one of two", Parts{Nodes: []*Node{peer(1, "a", Up, "GET /: 500", 0), peer(2, "b", Up, "GET /: 503", 0)}}, "a"},
		{"503 beside a healthy member", Parts{Nodes: []*Node{peer(1, "a", Up, "", 0), peer(2, "b", Up, "GET /: 503", 0)}}, ""},
		{"accidental errors", Parts{Nodes: []*Node{peer(1, "a", Up, "GET /: 500", 0), peer(2, "b", Up, "GET /: 429", 0), peer(3, "c", Up, "GET /: 404", 0), peer(4, "d", Draining, "GET /: 500", 0)}}, "a b"},
		{"rejections", Parts{Nodes: []*Node{peer(1, "a", Up, "GET /: 404", 0), peer(2, "b", Up, "GET /up: 401", 0), peer(3, "c", Up, "GET /up: 410", 0)}}, "a b c"},
		{"a rejection and an error", Parts{Nodes: []*Node{peer(1, "a", Up, "GET /: 404", 0), peer(2, "b", Up, "GET /: 502", 0)}}, "a b"},
		{"a rejection in maintenance", Parts{Nodes: []*Node{peer(1, "a", Up, "GET /: 403", 0), peer(2, "b", Up, "GET /: 503", 0), peer(3, "c", Up, "GET /: 503", 0)}}, "b c"},
		{"an operator quotes a check", Parts{Physicals: []Physical{app("p", Standing{Down: true, CheckFailed: true, Why: "GET /: 502"}), app("q", Standing{Down: true, Why: "GET /: 502"})}}, "p"},
		{"a replica", Parts{Physicals: []Physical{{Farm: "web", Name: "p", Replica: Replica{Addr: "[::1]:80"}, Standing: Standing{Down: true, CheckFailed: true, Why: "GET /: 500 ([::1]:80)"}}}}, "p"},
		{"another member is healthy", Parts{Nodes: []*Node{peer(1, "a", Up, refused, 0), peer(2, "b", Up, "", 0)}}, ""},
		{"the healthy member is silent", Parts{Nodes: []*Node{peer(1, "a", Up, refused, 0), peer(2, "b", Up, "", time.Minute)}}, "a"},
		{"the only member is silent", Parts{Nodes: []*Node{peer(1, "a", Up, refused, time.Minute)}}, ""},
		{"the farm is off", Parts{Nodes: []*Node{peer(1, "a", Up, refused, 0)}, Farms: []FarmInfo{{Name: "web", Standing: Standing{Off: true}}}}, ""},
	} {
		tc.parts.Taken, tc.parts.Live = now, NewLiveSet()
		for i := range tc.parts.Nodes {
			tc.parts.Nodes[i].Addr = netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(i)}), 80)
		}
		for i := range tc.parts.Physicals {
			tc.parts.Physicals[i].URL = &url.URL{Scheme: "http", Host: "app:80"}
		}
		var names []string
		for _, m := range NewSnapshot(tc.parts).Farm("web").LastResort(now) {
			names = append(names, m.Name)
		}
		if got := strings.Join(names, " "); got != tc.want {
			t.Errorf("%s: %q, want %q", tc.what, got, tc.want)
		}
	}
}

func FuzzAccidentalStatus(f *testing.F) {
	for _, seed := range []string{"GET /: 500", "GET /: 503", "GET /: 429", "GET /: 1500", "GET ", "x: 500"} {
		f.Add(seed)
	}
	pattern := regexp.MustCompile(`(?s)^GET .*: (429|5\d\d)$`)
	f.Fuzz(func(t *testing.T, reason string) {
		want := pattern.MatchString(reason) && !strings.HasSuffix(reason, "503")
		if got := isAccidentalStatus(reason); got != want {
			t.Errorf("isAccidentalStatus(%q) = %v", reason, got)
		}
	})
}

func FuzzParseRejection(f *testing.F) {
	for _, reason := range []string{"GET /: 404", "GET /up: 404", "GET /up: 401", "GET /: 429", "GET /: 403" + reasonExcluded, "GET "} {
		f.Add(reason)
	}
	clientError := regexp.MustCompile(`(?s)^GET .*: 4\d\d$`)
	f.Fuzz(func(t *testing.T, reason string) {
		want := clientError.MatchString(reason) && !strings.HasSuffix(reason, ": 429")
		if got := parseRejection(reason); (got != 0) != want {
			t.Errorf("%q: got %d", reason, got)
		}
	})
}

func FuzzShowsMaintenance(f *testing.F) {
	for _, seed := range []string{"GET /: 503", "GET /a/: 503", "GET /up: 503 (maintenance)", "/: 503"} {
		f.Add(seed)
	}
	pattern := regexp.MustCompile(`(?s)^GET (/: 503|.*: 503 \(maintenance\))$`)
	f.Fuzz(func(t *testing.T, reason string) {
		if got := showsMaintenance(reason); got != pattern.MatchString(reason) {
			t.Errorf("showsMaintenance(%q) = %v", reason, got)
		}
	})
}
