package proxy

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"backhand/gossip/node"
)

// answering serves requests by the same bytes, and counts them.
func (l *lab) answering(addr, answer string, asked *atomic.Int32) {
	l.rawMember(addr, func(_ int, c net.Conn, r *bufio.Reader) {
		for {
			if _, err := http.ReadRequest(r); err != nil {
				return
			}
			asked.Add(1)
			_, _ = io.WriteString(c, strings.ReplaceAll(answer, "↵", "\r\n"))
		}
	})
}

// told is what the front tells of faults: member, fault, and whether the answer was refused.
func told(o *Outcome) string {
	var all []string
	for _, f := range o.Faults {
		name := "own"
		if f.Member != nil {
			name = f.Member.Name
		}
		all = append(all, fmt.Sprintf("%s of %s %s %v", name, f.Farm, f.Kind, f.Refused))
	}
	return strings.Join(all, ", ")
}

const (
	twoLengths = "HTTP/1.1 200 OK↵Content-Length: 2↵Content-Length: 3↵↵abc"
	lfOnly     = "HTTP/1.1 200 OK\nContent-Length: 2\n\nhi"
)

// An answer that can be read in two ways is asked of one other member, and of no third; the client hears what was wrong, and no
// member has failed, so that a single page does not put them all out.
func TestUnclearAnswers(t *testing.T) {
	for _, tc := range []struct {
		what           string
		request        string
		first, others  string // answers
		status         int
		asked, unclear int
		failed         uint64
		told           string
	}{
		{
			"all say the same", request("GET", "/"), twoLengths, twoLengths, 502, 2, 2, 0,
			"a of web content_length_repeated true, b of web content_length_repeated true",
		},
		{
			"the other one answers well", request("GET", "/"), twoLengths, "HTTP/1.1 200 OK↵Content-Length: 2↵↵hi", 200, 2, 1, 0,
			"a of web content_length_repeated true",
		},
		{
			"what must not run twice", request("POST", "/", "Content-Length: 0"), twoLengths, twoLengths, 502, 1, 1, 0,
			"a of web content_length_repeated true",
		},
		{
			"chunks that are none", request("GET", "/"), "HTTP/1.1 200 OK↵Transfer-Encoding: chunked↵↵hello", twoLengths, 200, 1, 0, 0,
			"a of web chunk_size true",
		},
		{"who speaks no HTTP has failed", request("GET", "/"), "SSH-2.0-x↵", "HTTP/1.1 200 OK↵Content-Length: 2↵↵hi", 200, 2, 0, 1, ""},
		{"what is mended is told", request("GET", "/"), lfOnly, twoLengths, 200, 1, 0, 0, "a of web bare_lf false"},
	} {
		t.Run(tc.what, func(t *testing.T) {
			inLab(t, func(t *testing.T, l *lab) {
				var asked atomic.Int32
				for i, name := range []string{"a", "b", "c"} {
					addr := fmt.Sprintf("10.0.0.%d:80", i+5)
					l.addPhysical("web", name, "http://"+addr)
					l.answering(addr, map[bool]string{true: tc.first, false: tc.others}[i == 0], &asked)
				}
				l.agent("front", frontAddr, l.toWeb("order a b c"))
				got := l.send(tc.request)
				o := l.outcome()
				if got.StatusCode != tc.status || int(asked.Load()) != tc.asked || o.Unclear != tc.unclear || told(o) != tc.told {
					t.Errorf("%d, %d asked, %d unclear, told %q; want %d, %d, %d, %q", got.StatusCode, asked.Load(), o.Unclear, told(o),
						tc.status, tc.asked, tc.unclear, tc.told)
				}
				if tc.status == 502 && !strings.Contains(got.body, "Content-Length has more than one value.") {
					t.Errorf("the client is not told what was wrong: %q", got.body)
				}
				if n := l.liveOf("web", "a").Failed(); n != tc.failed {
					t.Errorf("%d failures of the first member, want %d", n, tc.failed)
				}
			})
		})
	}
}

// Behind other agents it is the same: the front hears what was wrong, and neither blames the agent nor takes its node for one that
// refuses.
func TestUnclearAnswersBehindAgents(t *testing.T) {
	for _, tc := range []struct {
		answer string
		status int
		asked  int
		text   string
		there  string // told by the agent whose origin it is
		failed uint64 // requests, as the front counts them: a 502 that is clear is one
	}{
		{twoLengths, 502, 2, "Content-Length has more than one value.", "www1 of web content_length_repeated true", 0},
		{
			"HTTP/1.1 999 No↵Backhand-Refused : busy↵backhand-load\t: 1↵Content-Length: 2↵↵hi", 999, 1, "hi",
			"www1 of web space_before_colon false, www1 of web status false", 0,
		},
		{"HTTP/1.1 502 No↵Backhand-Refused : unclear status↵Content-Length: 2↵↵hi", 502, 1, "hi", "www1 of web space_before_colon false", 1},
	} {
		behindAgents := func(t *testing.T, l *lab) {
			var asked atomic.Int32
			l.addNode("front", frontAddr)
			for i := 1; i <= 3; i++ {
				l.addNode(fmt.Sprint("www", i), fmt.Sprintf("10.0.0.%d:80", i+1), "web")
			}
			for i := 1; i <= 3; i++ {
				addr := fmt.Sprintf("10.0.0.%d:8080", i+1)
				l.answering(addr, tc.answer, &asked)
				l.agent(fmt.Sprint("www", i), fmt.Sprintf("10.0.0.%d:80", i+1), &Site{Origins: []*Origin{origin("web", addr)}})
			}
			l.agent("front", frontAddr, l.toWeb("order www1 www2 www3"))
			got := l.get("/")
			o := l.outcome()
			if got.StatusCode != tc.status || int(asked.Load()) != tc.asked || !strings.Contains(got.body, tc.text) || told(o) != "" ||
				o.Refusals != 0 || got.Header.Get("Backhand-Refused") != "" {
				t.Errorf("%q: %d %q, %d asked, %d refusals, told %q, fields %v", tc.answer, got.StatusCode, got.body, asked.Load(), o.Refusals,
					told(o), got.Header)
			}
			if there := told(l.last["www1"]); there != tc.there {
				t.Errorf("the agent there tells %q, want %q", there, tc.there)
			}
			if n := l.liveOf("web", "www1").Failed(); n != tc.failed {
				t.Errorf("%q: %d failures of the first node, want %d", tc.answer, n, tc.failed)
			}
			for name := range l.last {
				if h := l.handler[name].site.Load().origin("web"); h != nil {
					var s node.Service
					if h.Meter.Read(&s, l.nodes[0].Heard); s.Errors != 0 {
						t.Errorf("%s announces %v errors a second", name, s.Errors)
					}
				}
			}
		}
		inLab(t, behindAgents)
		inLab(t, func(t *testing.T, l *lab) {
			l.proofs = map[string]Proof{}
			for _, name := range []string{"front", "www1", "www2", "www3"} {
				l.proofs[name] = newKeyed("secret", permissive)
			}
			behindAgents(t, l)
			if o := l.outcome(); o.Unproved != 0 {
				t.Errorf("with keys, %d answers are not proved", o.Unproved)
			}
		})
	}
}
