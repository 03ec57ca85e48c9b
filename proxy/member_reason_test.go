package proxy

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/internal/message/failure"
	"backhand/proxy/route"
)

// serveRaw starts an origin that writes the given response and closes the connection. If the
// response is "hang", it hangs instead. The returned counter counts its requests.
func (l *lab) serveRaw(addr, response string) *atomic.Int64 {
	received := new(atomic.Int64)
	l.serveConns(addr, func(_ int, c net.Conn, r *bufio.Reader) {
		req, err := http.ReadRequest(r)
		if err != nil {
			return
		}
		_, _ = io.Copy(io.Discard, req.Body)
		received.Add(1)
		if response == "hang" {
			_, _ = io.Copy(io.Discard, r)
			return
		}
		_, _ = io.WriteString(c, strings.ReplaceAll(response, "\n", "\r\n"))
	})
	return received
}

func TestFrontReportsReasonOfMember(t *testing.T) {
	const post = "POST / HTTP/1.1\nHost: x\nContent-Length: 5\n\nhello"
	get := rawRequest("GET", "/")
	for _, tc := range []struct {
		name, request, response    string
		site                       Settings // of the member
		reason                     string
		status, attempts, refusals int
	}{
		{"crash of a POST", post, "", Settings{}, "closed", 502, 1, 0},
		{"crash of a GET", get, "", Settings{}, "closed", 502, 1, 0},
		{"timeout", get, "hang", Settings{ResponseHead: time.Second}, "timeout", 504, 1, 0},
		{"total", get, "hang", Settings{Total: time.Second}, "total", 504, 1, 0},
		{"not HTTP for a POST", post, "SSH-2.0\n\n", Settings{}, "malformed", 502, 1, 0},
		{"not HTTP for a GET", get, "SSH-2.0\n\n", Settings{}, "malformed", 502, 1, 0},
		{"body", post, "", Settings{MaxBody: 2}, "body_size", 413, 1, 0},
		{"no listener", get, "none", Settings{}, "connect", 503, 0, 1},
		{"forged", get, "HTTP/1.1 502 X\nBackhand-Reason: closed\nContent-Length: 0\n\n", Settings{}, "", 502, 1, 0},
	} {
		for _, hasKeys := range []bool{false, true} {
			inLab(t, func(t *testing.T, l *lab) {
				if hasKeys {
					l.proofs = map[string]Proof{"front": newTestSigner("k", enforce), "m": newTestSigner("k", enforce)}
				}
				if tc.response != "none" {
					l.serveRaw(originAt(0), tc.response)
				}
				l.addNode("front", frontAddr)
				l.addNode("m", agentAt(0), "web")
				site := tc.site
				site.Origins = []*Origin{newTestOrigin("web", originAt(0))}
				l.serveAgent("m", agentAt(0), &site)
				l.serveAgent("front", frontAddr, l.webSite())
				res, o := l.send(tc.request), l.outcome()
				got := fmt.Sprint(res.StatusCode, " ", o.Reason, " ", o.Attempts, o.Refusals)
				if want := fmt.Sprint(tc.status, " ", tc.reason, " ", tc.attempts, tc.refusals); got != want {
					t.Errorf("%s: status, reason, attempts and refusals are %s, want %s", tc.name, got, want)
				}
				if (o.Err == nil) != (tc.reason == "") || !strings.Contains(fmt.Sprint(o.Err), tc.reason) {
					t.Errorf("%s: the error is %v", tc.name, o.Err)
				}
				if n := l.liveOf("web", "m").Refused(); n != uint64(tc.refusals) {
					t.Errorf("%s: the member has %d refusals, want %d", tc.name, n, tc.refusals)
				}
				if v := res.Header.Get(memberReasonHeader); v != "" {
					t.Errorf("%s: the client received the reason %q", tc.name, v)
				}
				if v := l.sendTo(agentAt(0), clientAddr, tc.request).Header.Get(memberReasonHeader); v != "" {
					t.Errorf("%s: a client of the member received the reason %q", tc.name, v)
				}
			})
		}
	}
}

func TestReasonIsAcceptedOnlyFromAgents(t *testing.T) {
	const load, closed = "Backhand-Load: n=1 c=1 mu=1\n", "Backhand-Reason: closed\n"
	for _, tc := range []struct{ kind, headers, want string }{
		{"agent", load + closed, "closed"},
		{"agent", load, ""}, // an older release
		{"agent", load + "Backhand-Reason: status\n", ""},
		{"agent", load + "Backhand-Reason: novel\n", ""},
		{"agent", load + closed + "Via: 1.1 m\n", ""},
		{"unsigned", load + closed, ""},
		{"unsigned", closed, ""},
		{"announce", load + closed, ""},
		{"static", load + closed, ""},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			l.serveRaw(agentAt(0), "HTTP/1.1 502 X\nContent-Length: 0\n"+tc.headers+"\n")
			if tc.kind == "static" {
				l.addPhysical("web", "m", "http://"+agentAt(0))
			} else {
				l.addNode("m", agentAt(0), "web").AnnounceOnly = tc.kind == "announce"
			}
			if tc.kind == "unsigned" {
				l.proofs = map[string]Proof{"front": newTestSigner("k", enforce)}
			}
			l.serveAgent("front", frontAddr, l.webSite())
			l.get("/")
			if got := l.outcome().Reason; got != tc.want {
				t.Errorf("%s with %q: the reason is %q, want %q", tc.kind, tc.headers, got, tc.want)
			}
			if n := l.liveOf("web", "m").Failed(); n != 1 {
				t.Errorf("%s with %q: %d failures, want 1", tc.kind, tc.headers, n)
			}
		})
	}
}

func TestCrashBehindAgentIsAnAttempt(t *testing.T) {
	const older = "HTTP/1.1 503 X\nBackhand-Refused: origin\nBackhand-Cause: closed\nContent-Length: 0\n\n"
	for _, kind := range []string{"current", "older", "held"} {
		inLab(t, func(t *testing.T, l *lab) {
			l.addNode("front", frontAddr).Interval = time.Hour
			var counters []*atomic.Int64
			for i := range 5 {
				name := fmt.Sprint("m", i)
				l.addNode(name, agentAt(i), "web").Interval = time.Hour
				if kind == "older" {
					counters = append(counters, l.serveRaw(agentAt(i), older))
					continue
				}
				counters = append(counters, l.serveRaw(originAt(i), ""))
				l.serveAgent(name, agentAt(i), &Settings{Origins: []*Origin{newTestOrigin("web", originAt(i))}})
			}
			route, want := route.Route{Farm: "web", Chain: l.chain()}, 3
			if kind == "held" { // the hold setting allows one more round of attempts
				route.Hold, want = time.Minute, 6
			}
			l.serveAgent("front", frontAddr, &Settings{Routes: l.routes(route)})
			l.get("/")
			o, received := l.outcome(), 0
			for _, n := range counters {
				received += int(n.Load())
			}
			if o.Empty != "" || strings.Contains(o.Err.Error(), "refused") {
				t.Errorf("%s: fallback %q, error %q; want neither a fallback nor a refusal", kind, o.Empty, o.Err)
			}
			if received != want || o.Attempts != want || o.Refusals != 0 || o.Reason != "closed" {
				t.Errorf("%s: %d received, %d attempts, %d refusals, reason %q; want %d attempts",
					kind, received, o.Attempts, o.Refusals, o.Reason, want)
			}
		})
	}
}

func TestUnderlyingReason(t *testing.T) {
	closed := failure.New(failure.MemberClosedEarly, io.EOF)
	for _, tc := range []struct {
		err  error
		want string
	}{
		{closed, "closed"},
		{failure.New(failure.OriginDown, closed), "closed"},
		{failure.New(failure.OriginDown, failure.New(failure.ConnectFailed, nil)), "origin"},
		{failure.New(failure.MembersRefused, parseMemberError("closed")), "closed"},
		{failure.New(failure.MembersRefused, nil), "refused"},
	} {
		if got := underlyingReason(tc.err).Label(); got != tc.want {
			t.Errorf("%v: got %s, want %s", tc.err, got, tc.want)
		}
	}
}

func TestCrashOfHedgeIsAnAttempt(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		site := l.hedgedSite("order m0 m1 m2")
		site.Tries = 2
		members := l.startPacedFarm(3, true, site)
		l.fillHedgeBudget(2)
		members[0].configure(2*time.Second, 0)
		members[1].configure(usualTime, 0)
		l.liveOf("web", "m1").AnsweredInTime(time.Now().Add(time.Minute))
		l.get("/")
		if o := l.outcome(); o.Hedge != hedgeLost || o.Attempts != 2 || o.Refusals != 0 {
			t.Errorf("hedge %q, %d attempts, %d refusals", o.Hedge, o.Attempts, o.Refusals)
		}
	})
}

func TestContactFailsUntilRequestSucceeds(t *testing.T) {
	for _, kind := range []string{"static", "announce", "agent"} {
		inLab(t, func(t *testing.T, l *lab) {
			l.addNode("front", frontAddr).Interval = time.Hour
			if kind == "static" {
				l.addPhysical("web", "m", "http://"+agentAt(0))
			} else {
				n := l.addNode("m", agentAt(0), "web")
				n.AnnounceOnly, n.Interval = kind == "announce", time.Hour
			}
			l.serveAgent("front", frontAddr, l.webSite())
			m := l.snapshot("front").Farm("web").Members[0]
			l.get("/")
			time.Sleep(time.Minute)
			if m.Contact() != node.ContactFailed || m.Live.Unreachable(time.Now()) {
				t.Errorf("%s: contact %d; want a failure without a backoff", kind, m.Contact())
			}
			l.serve(agentAt(0), respondWithName("m"))
			if res := l.get("/"); res.StatusCode != 200 || m.Contact() != node.ContactSucceeded {
				t.Errorf("%s: status %d and contact %d after recovery", kind, res.StatusCode, m.Contact())
			}
		})
	}
}

func FuzzParseMemberError(f *testing.F) {
	for _, seed := range []string{"", "closed", "malformed version", "malformed \x00", "status"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, value string) {
		e := parseMemberError(value)
		if e == nil {
			return
		}
		again := parseMemberError(e.headerValue())
		if !slices.Contains(memberReasons, e.reason) || again == nil || again.Error() != e.Error() {
			t.Errorf("%q is parsed as %v, and then as %v", value, e, again)
		}
	})
}
