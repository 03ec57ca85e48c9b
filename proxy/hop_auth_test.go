package proxy

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/upstream/hop"
	"backhand/proxy/internal/upstream/pool"
)

// interceptor is a man in the middle between a front and an agent. It edits the headers of
// the messages that pass through it.
type interceptor struct {
	to                string // address to forward requests to
	request, response func(head string) string
}

func (l *lab) intercept(addr string, w *interceptor) {
	l.serveConns(addr, func(_ int, c net.Conn, r *bufio.Reader) {
		onward, err := l.net.Dial(context.Background(), netip.MustParseAddr("10.0.0.1"), w.to)
		if err != nil {
			return
		}
		defer onward.Close()
		back := bufio.NewReader(onward)
		for relayMessage(onward, r, w.request) == nil && relayMessage(c, back, w.response) == nil {
		}
	})
}

// relayMessage forwards a message with edited headers. The body keeps its original length.
func relayMessage(to io.Writer, from *bufio.Reader, edit func(string) string) error {
	head := ""
	for !strings.HasSuffix(head, "\r\n\r\n") {
		line, err := from.ReadString('\n')
		if err != nil {
			return err
		}
		head += line
	}
	length := 0
	if _, rest, ok := strings.Cut(head, "\r\nContent-Length: "); ok {
		_, _ = fmt.Sscan(rest, &length)
	}
	body := make([]byte, length)
	if _, err := io.ReadFull(from, body); err != nil {
		return err
	}
	if edit != nil {
		head = edit(head)
	}
	_, err := io.WriteString(to, head+string(body))
	return err
}

// replaceInHeaders returns a function that replaces a pattern in a header section. The pattern
// must be present.
func replaceInHeaders(pattern, by string) func(string) string {
	re := regexp.MustCompile(pattern)
	return func(head string) string {
		if !re.MatchString(head) {
			return "there is no " + pattern + "\r\n\r\n"
		}
		return re.ReplaceAllString(head, by)
	}
}

// addHeaderLines returns a function that appends the given lines to a header section.
func addHeaderLines(lines string) func(string) string {
	return func(head string) string { return strings.TrimSuffix(head, "\r\n") + lines + "\r\n\r\n" }
}

// signatureCase is a test case for signatures between agents. The front sends a request to www1
// and, if that fails, to www2.
type signatureCase struct {
	name                  string
	front, www1           Proof
	limit                 bool   // the hop to www1 carries a load limit
	down                  bool   // the origin of www1 is down
	request               string // the client's request; empty means GET /
	onRequest, onResponse func(head string) string
	to                    string // address that responds instead of www1, if any
	want                  signatureResult
}

type signatureResult struct {
	status       int
	body         string // the responding member's name, or the reason for an agent's rejection
	loadRecorded bool   // the front recorded the load of www1
	reason       string // why www1 did not accept the request
	refusals     int
	unverified   int
}

// Expected results that several test cases share.
var (
	resultAccepted        = signatureResult{200, "www1", true, "", 0, 0}
	resultLoadIgnored     = signatureResult{200, "www1", false, "", 0, 1}
	resultBadSignature    = signatureResult{200, "www2", false, "proof", 1, 0}
	resultUnsignedRefusal = signatureResult{200, "www2", false, "proof", 1, 1} // the refusal is not authenticated either
	resultUnsignedDown    = signatureResult{503, "origin", false, "origin", 0, 1}
)

func TestProofs(t *testing.T) {
	signed, other := newTestSigner("secret", enforce), newTestSigner("another", enforce)
	willing, silent := newTestSigner("secret", permissive), newTestSigner("secret", receiveOnly)
	absolute := "GET http://a.example%s HTTP/1.1\nHost: x\n\n"
	lies := rawRequest("GET", "/", "Backhand-Proof: v1 x", "backhand_proof: y", "Connection: Backhand-Proof")
	for _, row := range []signatureCase{
		{name: "a valid signature", front: signed, www1: signed, want: resultAccepted},
		{name: "signed with a limit", front: signed, www1: signed, limit: true, want: resultAccepted},
		{name: "an absolute target", front: signed, www1: signed, request: fmt.Sprintf(absolute, "/b?c"), want: resultAccepted},
		{name: "an absolute target without a path", front: signed, www1: signed, request: fmt.Sprintf(absolute, "?c"), want: resultAccepted},
		{name: "a query", front: signed, www1: signed, request: rawRequest("DELETE", "/a//b%2fc?d=e?f"), want: resultAccepted},
		{name: "a signature header from the client", front: signed, www1: signed, request: lies, want: resultAccepted},
		{name: "a refusal", front: signed, www1: signed, down: true, want: signatureResult{200, "www2", true, "origin", 1, 0}},

		{name: "neither has keys", want: resultAccepted},
		{name: "the front has no keys, the agent enforces", www1: signed, want: resultBadSignature},
		{name: "the front does not sign yet, the agent enforces", front: silent, www1: signed, want: resultBadSignature},
		{name: "the front does not sign yet, neither enforces", front: silent, www1: willing, want: resultAccepted},
		{name: "the agent does not sign yet, the front enforces", front: signed, www1: silent, want: resultLoadIgnored},
		{name: "the agent does not sign yet, neither enforces", front: willing, www1: silent, want: resultAccepted},
		{name: "the agent has no keys, the front enforces", front: signed, want: resultLoadIgnored},
		{name: "the agent has no keys, the front does not enforce", front: willing, want: resultAccepted},
		{name: "an unsigned refusal, the front enforces", front: signed, www1: silent, down: true, want: resultUnsignedDown},
		{name: "different keys", front: other, www1: signed, want: signatureResult{502, "proof", false, "proof", 2, 2}},
		{
			name: "signed by the wrong node", front: signed, to: "10.0.0.3:80",
			want: signatureResult{200, "www2", false, "", 0, 1},
		},
	} {
		row.run(t)
	}
}

func TestProofsOfTamperedRequests(t *testing.T) {
	signed, willing, silent := newTestSigner("secret", enforce), newTestSigner("secret", permissive), newTestSigner("secret", receiveOnly)
	for _, row := range []signatureCase{
		{name: "the proof is gone", onRequest: replaceInHeaders(`Backhand-Proof: .*\r\n`, ""), want: resultBadSignature},
		{name: "the proof is empty", onRequest: replaceInHeaders(`Backhand-Proof: .*\r\n`, "Backhand-Proof:\r\n"), want: resultBadSignature},
		{name: "the proof is forged", onRequest: replaceInHeaders(`(Backhand-Proof: v1 .{9}).`, "${1}!"), want: resultBadSignature},
		{name: "two signatures", onRequest: replaceInHeaders(`(Backhand-Proof: .*\r\n)`, "${1}${1}"), want: resultBadSignature},
		{name: "an overlong signature", onRequest: replaceInHeaders(`(Backhand-Proof: .*)\r`, "${1}"+strings.Repeat("=", 99)+"\r"), want: resultBadSignature},
		{name: "a renamed signature header", onRequest: replaceInHeaders(`Backhand-Proof`, "Backhand_Proof"), want: resultBadSignature},

		{name: "a replay on another path", onRequest: replaceInHeaders(`^GET / `, "GET /admin "), want: resultUnsignedRefusal},
		{name: "a replay with a query", onRequest: replaceInHeaders(`^GET / `, "GET /?a "), want: resultUnsignedRefusal},
		{name: "a replay in absolute form", onRequest: replaceInHeaders(`^GET / `, "GET http://b.example/ "), want: resultUnsignedRefusal},
		{name: "a replay with another method", onRequest: replaceInHeaders(`^GET / `, "DELETE / "), want: resultUnsignedRefusal},
		{name: "a replay for another farm", onRequest: replaceInHeaders(` web `, " api "), want: resultBadSignature},
		{name: "a replay for another client", onRequest: replaceInHeaders(` 192\.0\.2\.7 `, " 192.0.2.8 "), want: resultBadSignature},
		{name: "a replay as https", onRequest: replaceInHeaders(` http\r`, " https\r"), want: resultBadSignature},

		{name: "the limit was changed", limit: true, onRequest: replaceInHeaders(`Limit: 5`, "Limit: 0.1"), want: resultBadSignature},
		{name: "the limit was removed", limit: true, onRequest: replaceInHeaders(`Backhand-Limit.*\r\n`, ""), want: resultBadSignature},
		{name: "a limit was added", onRequest: addHeaderLines("Backhand-Limit: 0.1"), want: resultBadSignature},
		{name: "the limit was duplicated", limit: true, onRequest: addHeaderLines("Backhand-Limit: 5"), want: resultBadSignature},
		{
			name: "a forged signature is rejected even in permissive mode", front: willing, www1: willing,
			onRequest: replaceInHeaders(`(Backhand-Proof: v1 .{9}).`, "${1}!"), want: resultBadSignature,
		},
		{
			name: "two limits, signatures not enforced", front: silent, www1: willing, limit: true,
			onRequest: addHeaderLines("Backhand-Limit: 5"), want: resultBadSignature,
		},
	} {
		if row.front == nil {
			row.front, row.www1 = signed, signed
		}
		row.run(t)
	}
}

func TestProofsOfTamperedResponses(t *testing.T) {
	signed := newTestSigner("secret", enforce)
	status := func(line string) func(string) string { return replaceInHeaders(`^HTTP/1.1 200 OK\r\n`, line) }
	for _, row := range []signatureCase{
		{name: "the load was changed", onResponse: replaceInHeaders(`n=1 `, "n=0 "), want: resultLoadIgnored},
		{name: "the load is there twice", onResponse: replaceInHeaders(`(Backhand-Load.*\r\n)`, "${1}${1}"), want: resultLoadIgnored},
		{name: "the proof is gone", onResponse: replaceInHeaders(`Backhand-Proof: .*\r\n`, ""), want: resultLoadIgnored},
		{name: "the proof is forged", onResponse: replaceInHeaders(`(Backhand-Proof: v2 .{9}).`, "${1}!"), want: resultLoadIgnored},
		{name: "two signatures", onResponse: replaceInHeaders(`(Backhand-Proof: .*\r\n)`, "${1}${1}"), want: resultLoadIgnored},
		{
			name: "the load is gone, too", onResponse: replaceInHeaders(`Backhand-.*\r\n`, ""),
			want: signatureResult{200, "www1", false, "", 0, 0},
		},
		{
			name: "a response turned into a refusal", onResponse: status("HTTP/1.1 503 X\r\nBackhand-Refused: busy\r\n"),
			want: signatureResult{503, "www1", false, "", 0, 1},
		},
		{
			name: "a rejected hop needs no signature", onResponse: status("HTTP/1.1 421 X\r\nBackhand-Refused: hop\r\n"),
			want: signatureResult{200, "www2", false, "", 1, 1},
		},
		{name: "a refusal for another reason", down: true, onResponse: replaceInHeaders(`Refused: origin`, "Refused: busy"), want: resultUnsignedDown},
		{name: "a refusal with another load", down: true, onResponse: replaceInHeaders(`n=0 `, "n=9 "), want: resultUnsignedDown},
	} {
		row.front, row.www1 = signed, signed
		row.run(t)
	}
}

func (row *signatureCase) run(t *testing.T) {
	t.Helper()
	inLab(t, func(t *testing.T, l *lab) {
		l.proofs = map[string]Proof{"www2": newTestSigner("secret", permissive)}
		for name, p := range map[string]Proof{"front": row.front, "www1": row.www1} {
			if p != nil {
				l.proofs[name] = p
			}
		}
		front := startSigningAgents(l, row.down, &interceptor{to: row.to, request: row.onRequest, response: row.onResponse})
		chain := []string{"order www1 www2"}
		if row.limit {
			chain = append(chain, "limit 5 2")
		}
		front.SetSite(l.webSite(chain...))
		reply, o := l.send(cmp.Or(row.request, rawRequest("GET", "/"))), l.outcome()
		h := l.liveOf("web", "www1").LastHeard()
		if h.At != 0 && (h.InFlight > 1 || h.Slots != 4) {
			t.Errorf("%s: recorded load %+v, which the agent did not report", row.name, h)
		}
		got := signatureResult{reply.StatusCode, reply.body, h.At != 0, "", o.Refusals, o.Unproved}
		if www1 := l.last["www1"]; www1 != nil {
			got.reason = www1.Reason
		}
		if len(got.body) > len("www1") { // an error message from the agent
			got.body = got.reason
		}
		if got != row.want {
			t.Errorf("%s: %+v, want %+v (%v)", row.name, got, row.want, o.Err)
		}
		for name := range reply.Header {
			if strings.HasPrefix(strings.ToLower(name), "backhand") {
				t.Errorf("%s: the client received %s", row.name, name)
			}
		}
	})
}

// startSigningAgents starts three agents: a front, www1 and www2. Traffic to www1 passes through
// the man in the middle w. The origins add forged Backhand headers to their responses.
func startSigningAgents(l *lab, down bool, w *interceptor) (front *Proxy) {
	l.addNode("front", frontAddr)
	l.addNode("www1", "10.0.0.2:80", "web")
	l.addNode("www2", "10.0.0.3:80", "web")
	for name, addr := range map[string]string{"www1": "127.0.0.1:8081", "www2": "127.0.0.1:8082"} {
		l.serve(addr, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Backhand-Load", "n=77 c=77 mu=77")
			w.Header().Set("Backhand-Proof", "v1 77")
			for name := range r.Header {
				if strings.HasPrefix(strings.ToLower(name), "backhand") {
					l.t.Errorf("an origin received %s", name)
				}
			}
			_, _ = io.WriteString(w, name)
		}))
	}
	own := newTestOrigin("web", "127.0.0.1:8081")
	own.Ready = func() (bool, string) { return !down, "test" }
	l.serveAgent("www1", "10.0.0.2:81", &Settings{Origins: []*Origin{own}})
	l.serveAgent("www2", "10.0.0.3:80", &Settings{Origins: []*Origin{newTestOrigin("web", "127.0.0.1:8082")}})
	if w.to == "" {
		w.to = "10.0.0.2:81"
	}
	l.intercept("10.0.0.2:80", w)
	return l.serveAgent("front", frontAddr, &Settings{})
}

// A response signature is valid for one request only, and a request signature is not valid for a
// response.
func TestProofsBelongToOneRequest(t *testing.T) {
	load := regexp.MustCompile(`Backhand-Load: .*\r\nBackhand-Proof: .*\r\n`)
	proof := regexp.MustCompile(`Backhand-Proof: .*\r\n`)
	for _, tc := range []struct {
		what, first, second string
		reflects            bool // the request's proof comes back with the response
		heard               bool
	}{
		{"an identical request, which only heartbeats could distinguish", "GET /a", "GET /a", false, true},
		{"another path", "GET /a", "GET /b", false, false},
		{"another method", "GET /a", "DELETE /a", false, false},
		{"the front's own signature reflected", "GET /a", "GET /a", true, false},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			key := newTestSigner("secret", enforce)
			l.proofs = map[string]Proof{"front": key, "www1": key}
			var seen []string
			sent := ""
			front := startSigningAgents(l, false, &interceptor{
				request: func(head string) string { sent = proof.FindString(head); return head },
				response: func(head string) string {
					seen = append(seen, load.FindString(head))
					if len(seen) == 1 {
						return head
					}
					if tc.reflects {
						return proof.ReplaceAllLiteralString(head, sent)
					}
					return load.ReplaceAllLiteralString(head, seen[0])
				},
			})
			front.SetSite(l.webSite("order www1"))
			for _, line := range []string{tc.first, tc.second} {
				time.Sleep(time.Second)
				method, target, _ := strings.Cut(line, " ")
				if got := l.send(rawRequest(method, target)); got.StatusCode != 200 || got.body != "www1" {
					t.Errorf("%s: got %d %q", tc.what, got.StatusCode, got.body)
				}
			}
			synctest.Wait()
			heard := l.liveOf("web", "www1").LastHeard().At == time.Now().UnixNano()
			if heard != tc.heard || len(seen) != 2 || seen[0] == "" {
				t.Errorf("%s: heard %v, want %v; %q", tc.what, heard, tc.heard, seen)
			}
		})
	}
}

// If an agent has had no recent heartbeat from a front, it trusts the front's request only if the
// signature is fresh.
func TestHopFromFrontWithoutRecentBeats(t *testing.T) {
	key := newTestSigner("secret", permissive)
	for _, tc := range []struct {
		what        string
		front, www1 Proof
		status      int
	}{
		{"a fresh signature", key, freshSigner{key}, 200},
		{"a signature that may be old", key, key, 502},
		{"by another key", newTestSigner("other", permissive), freshSigner{key}, 502},
		{"it signs nothing", newTestSigner("secret", receiveOnly), freshSigner{key}, 502},
		{"neither has keys", nil, nil, 502},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			l.proofs = map[string]Proof{}
			if tc.front != nil {
				l.proofs["front"], l.proofs["www1"] = tc.front, tc.www1
			}
			startTwoAgents(l)
			time.Sleep(2 * time.Minute)
			if got := l.get("/"); got.StatusCode != tc.status {
				t.Errorf("%s: got %d %q", tc.what, got.StatusCode, got.body)
			}
		})
	}
}

// An agent signs HTTP/2 responses too, but only responses to requests from other agents.
func TestProofOverHTTP2(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		key := newTestSigner("secret", enforce)
		l.proofs = map[string]Proof{"www1": key}
		startTwoAgents(l)
		hopLine := strings.TrimPrefix(hopFrom("front"), hop.HeaderHop+": ")
		said := Claim{Sender: idOf("front"), Method: []byte("GET"), Target: []byte("/a?b"), Hop: []byte(hopLine)}
		for _, tc := range []struct {
			what, from, hop, proof string
			status                 int
			answer                 *Claim // the data that the response's signature must cover
		}{
			{"a front", "10.0.0.1", hopLine, key.signature(said), 200, &Claim{Load: []byte("n=1 c=4 mu=0")}},
			{"a front with an invalid signature", "10.0.0.1", hopLine, "v1 x", 421, &Claim{Refused: []byte("hop")}},
			{"a sender at another address", clientAddr, hopLine, key.signature(said), 421, &Claim{Refused: []byte("hop")}},
			{"a client", clientAddr, "", "v1 x", 200, nil},
		} {
			tr := &http.Transport{Protocols: onlyH2C, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
				return l.net.Dial(ctx, netip.MustParseAddr(tc.from), "10.0.0.2:80")
			}}
			req := newRequest(t, "GET", "/a?b", nil)
			req.Header.Set(hop.HeaderProof, tc.proof)
			if tc.hop != "" {
				req.Header.Set(hop.HeaderHop, tc.hop)
			}
			res, body := fetch(tr, req)
			tr.CloseIdleConnections()
			want := ""
			if c := tc.answer; c != nil {
				c.Response, c.Sender, c.Method, c.Target = true, idOf("www1"), said.Method, said.Target
				want = key.signature(*c)
			}
			if got := strings.Join(res.Header[hop.HeaderProof], "|"); got != want || res.StatusCode != tc.status {
				t.Errorf("%s: got %d %q with proof %q; want %d, %q", tc.what, res.StatusCode, body, got, tc.status, want)
			}
		}
	})
}

// A node that keeps sending unsigned responses causes a warning.
func TestUnsignedResponsesAreLogged(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.proofs = map[string]Proof{"front": newTestSigner("secret", enforce)}
		front, _ := startTwoAgents(l)
		var log bytes.Buffer
		front.cfg.Log = slog.New(slog.NewTextHandler(&log, nil))
		for _, step := range []struct {
			after    time.Duration
			warnings int // total number of warnings logged so far
		}{{0, 0}, {1900 * time.Millisecond, 0}, {200 * time.Millisecond, 1}, {59 * time.Second, 1}, {2 * time.Second, 2}} {
			time.Sleep(step.after)
			l.get("/")
			if n := strings.Count(log.String(), "node=www1 address=10.0.0.2:80 err=\"missing signature\""); n != step.warnings {
				t.Errorf("%d warnings, want %d:\n%s", n, step.warnings, log.String())
			}
		}
	})
}

// The front logs a warning only if a node keeps rejecting its requests. Brief rejections are
// normal, because a node that has just started knows no peers yet.
func TestRejectedHopsAreLogged(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr)
		l.addNode("young", "10.0.0.2:80", "web") // sends a heartbeat every second
		l.addNode("ok", "10.0.0.3:80", "web")
		believes := false
		l.serve("10.0.0.2:80", http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if !believes {
				w.Header().Set("Backhand-Refused", "hop")
				w.WriteHeader(421)
			}
		}))
		l.serve("10.0.0.3:80", respondWithName("ok"))
		h := l.serveAgent("front", frontAddr, l.webSite("order young ok"))
		var log bytes.Buffer
		h.cfg.Log = slog.New(slog.NewTextHandler(&log, nil))
		for _, step := range []struct {
			what     string
			after    time.Duration
			believes bool
			warnings int // total number of warnings logged so far
		}{
			{"the first time", 0, false, 0},
			{"again at once", 0, false, 0},
			{"within two of its intervals", 2*time.Second - time.Millisecond, false, 0},
			{"then it accepts the hop", time.Second, true, 0},
			{"it was started again", time.Hour, false, 0},
			{"and a little later", time.Second, false, 0},
			{"after more than two of its intervals", 2 * time.Second, false, 1},
			{"no second warning within a minute", 59 * time.Second, false, 1},
			{"a second warning after a minute", time.Second, false, 2},
		} {
			time.Sleep(step.after)
			believes = step.believes
			l.get("/")
			if n := strings.Count(log.String(), "does not trust"); n != step.warnings {
				t.Errorf("%s: %d warnings, want %d", step.what, n, step.warnings)
			}
		}
		if !strings.Contains(log.String(), "node=young address=10.0.0.2:80") {
			t.Errorf("the log does not name the node:\n%s", log.String())
		}
	})
}

// If a member's agent rejects a request after a long delay, the front must still try another
// member. This happens when packet loss or a paused member delays the request until its signature
// expires.
func TestHopThatIsRejectedLateGoesToAnotherMember(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr)
		l.addNode("paused", "10.0.0.2:80", "web")
		l.addNode("ok", "10.0.0.3:80", "web")
		l.serve("10.0.0.2:80", http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			time.Sleep(time.Second) // longer than three connect timeouts
			w.Header().Set("Backhand-Refused", "hop")
			w.WriteHeader(421)
		}))
		l.serve("10.0.0.3:80", respondWithName("ok"))
		site := l.webSite("order paused ok")
		site.Connect = 100 * time.Millisecond
		l.serveAgent("front", frontAddr, site)
		if r := l.get("/"); r.StatusCode != 200 {
			t.Errorf("got %d %q, want the other member's response", r.StatusCode, r.body)
		}
	})
}

// signatureFuzzer is the fixture of the signature fuzz tests. It simulates an agent that has
// signing keys and has sent a request to the node www1.
type signatureFuzzer struct {
	key   *testSigner
	h     *Proxy
	asked *node.Member
}

func newSignatureFuzzer() *signatureFuzzer {
	n := &node.Node{
		ID: idOf("www1"), Name: "www1", Addr: netip.MustParseAddrPort("10.0.0.2:80"), Interval: time.Second,
		Services: []node.Service{{Farm: "web", Ready: true}},
	}
	snap := node.NewSnapshot(node.Parts{Self: idOf("front"), Nodes: []*node.Node{n}, Live: node.NewLiveSet()})
	key := newTestSigner("secret", enforce)
	h := New(Config{Self: idOf("front"), Snapshot: func() *node.Snapshot { return snap }, Proof: key}, &Settings{})
	return &signatureFuzzer{key, h, snap.Farm("web").Members[0]}
}

// The request method parses the given request headers into an exchange. It returns nil if the
// headers are invalid.
func (z *signatureFuzzer) request(head string) *exchange {
	x := &exchange{h: z.h}
	if _, err := h1.ParseRequest([]byte(head), nil, &x.req); err != nil {
		return nil
	}
	return x
}

// headerLines returns the values of all lines of a header.
func headerLines(s *h1.Section, id h1.ID) (values [][]byte) {
	for i := range s.Fields {
		if s.Fields[i].ID == id {
			values = append(values, s.Fields[i].Value)
		}
	}
	return values
}

// firstValue returns the first of the given header values, or nil if there are none.
func firstValue(values [][]byte) []byte {
	if len(values) == 0 {
		return nil
	}
	return values[0]
}

// FuzzHopProof checks that a request from another agent is trusted only if it has exactly one
// signature. That signature must cover the request, its Backhand-Hop header and its load limit.
func FuzzHopProof(f *testing.F) {
	z := newSignatureFuzzer()
	said := string(hop.Info{Sender: idOf("www1"), Farm: "web", Client: netip.MustParseAddr(clientAddr), Proto: "http"}.Append(nil))
	f.Add("/", "Backhand-Hop: "+said+"\r\n", true)
	f.Add("/a?b", "Backhand-Hop: "+said+"\r\nBackhand-Limit: 5\r\n", true)
	f.Add("http://x/", "backhand-hop:"+said+" \r\nBackhand-Limit: 5\r\nBackhand-Limit: 5\r\n", true)
	f.Add("/", "Backhand-Hop: "+said+"\r\nBackhand-Proof:\r\n", false)
	f.Add("/", "Backhand-Hop: "+said+"\r\nBackhand-Proof: v1 x\r\n", true)
	f.Add("/", "Backhand-Hop: "+said+"\r\nBackhand-Hop: "+said+"\r\n", true)
	f.Add("/b", "Backhand-Hop: "+said+"\r\nBackhand-Proof: "+z.key.signature(Claim{
		Sender: idOf("www1"), Method: []byte("GET"), Target: []byte("/"), Hop: []byte(said),
	})+"\r\n", false)
	f.Fuzz(func(t *testing.T, target, fields string, sign bool) {
		head := "GET " + target + " HTTP/1.1\r\nHost: x\r\n" + fields
		x := z.request(head + "\r\n")
		if x == nil {
			return
		}
		hops := headerLines(&x.req.Section, h1.BackhandHop)
		if len(hops) != 1 {
			return
		}
		seen, err := hop.ParseInfo(string(hops[0]))
		if err != nil {
			return
		}
		limits := headerLines(&x.req.Section, h1.BackhandLimit)
		want := z.key.signature(Claim{
			Sender: seen.Sender, Method: []byte("GET"), Target: x.req.Target, Hop: hops[0], Limit: firstValue(limits),
		})
		if sign {
			x = z.request(head + "Backhand-Proof: " + want + "\r\n\r\n")
			if x == nil {
				return // the header limit may be reached
			}
		}
		x.parsedHop = seen
		proofs := headerLines(&x.req.Section, h1.BackhandProof)
		holds := len(proofs) == 1 && string(proofs[0]) == want && len(limits) < 2
		if err := x.verifyHopProof(); (err == nil) != holds {
			t.Errorf("%q: got %v, want trusted: %v", head, err, holds)
		}
	})
}

// FuzzResponseProof checks that the load report and the refusal in an agent's response are trusted
// only if the response has exactly one signature. That signature must cover the report, the refusal
// and the request.
func FuzzResponseProof(f *testing.F) {
	z := newSignatureFuzzer()
	f.Add(200, "Backhand-Load: n=1 c=4 mu=0\r\n", true)
	f.Add(503, "Backhand-Load: n=1 c=4 mu=0\r\nBackhand-Refused: busy\r\n", true)
	f.Add(503, "Backhand-Refused: busy\r\nBackhand-Refused: origin\r\n", true)
	f.Add(421, "Backhand-Refused: hop\r\n", true)
	f.Add(421, "Backhand-Refused: hop\r\nBackhand-Proof: v1 x\r\n", true)
	f.Add(200, "Backhand-Proof: v1 x\r\n", false)
	f.Add(200, "Backhand-Load: n=1 c=4 mu=0\r\nBackhand-Proof:\r\n", false)
	f.Add(200, "X: 1\r\n", false)
	f.Fuzz(func(t *testing.T, status int, fields string, sign bool) {
		x := z.request("GET /a?b HTTP/1.1\r\nHost: x\r\n\r\n")
		at := &x.at
		x.res = new(h1.Response)
		at.x, at.toAgent, at.member, at.conn = x, true, z.asked, new(pool.Conn)
		head := string(h1.AppendStatusLine(nil, min(max(status, 100), 599), nil)) + fields
		if _, err := h1.ParseResponse([]byte(head+"\r\n"), nil, h1.MethodGet, x.res); err != nil {
			return
		}
		loads, refusals := headerLines(&x.res.Section, h1.BackhandLoad), headerLines(&x.res.Section, h1.BackhandRefused)
		want := z.key.signature(Claim{
			Response: true, Sender: z.asked.Node.ID, Method: []byte("GET"), Target: []byte("/a?b"),
			Load: firstValue(loads), Refused: firstValue(refusals),
		})
		if sign {
			x.res.Reset()
			all := head + "Backhand-Proof: " + want + "\r\n\r\n"
			if _, err := h1.ParseResponse([]byte(all), nil, h1.MethodGet, x.res); err != nil {
				return
			}
		}
		proofs := headerLines(&x.res.Section, h1.BackhandProof)
		says := len(loads)+len(refusals) > 0
		holds := len(proofs) == 1 && string(proofs[0]) == want && len(loads) < 2 && len(refusals) < 2
		at.verifyHopResponse()
		if at.hopHeadersTrusted != (holds || !says) || (x.outcome.Unproved == 1) != (says && !holds) {
			t.Errorf("%q: got trusted %v and %d signature failures; want valid: %v", head, at.hopHeadersTrusted, x.outcome.Unproved, holds)
		}
		isRefusal := at.refusalReason() != failure.None && at.refusalReason() != failure.MembersDistrustUs
		if _, heard := at.reportedLoad(); !holds && (heard || isRefusal) {
			t.Errorf("%q was used without a valid signature", head)
		}
	})
}

// A connection changes to version 2 of the signature only if both agents know it. The next one
// begins again with version 1, because it may reach another release.
func TestProofVersionIsAgreedPerConnection(t *testing.T) {
	version := regexp.MustCompile(`Backhand-Proof: (v\d)`)
	for knowsOffer, want := range map[bool]string{true: "v1 v2 v2 v2 v1 v2", false: "v1 v1 v1 v1 v1 v1"} {
		inLab(t, func(t *testing.T, l *lab) {
			key := newTestSigner("secret", enforce)
			l.proofs = map[string]Proof{"front": key, "www1": key}
			var seen []string
			note := func(head string) string {
				seen = append(seen, version.FindStringSubmatch(head)[1])
				if len(seen) == 4 {
					return addHeaderLines("Connection: close")(head)
				}
				if !knowsOffer {
					return strings.ReplaceAll(head, hop.HeaderOffer, "Backhand-Other")
				}
				return head
			}
			startSigningAgents(l, false, &interceptor{request: note, response: note}).SetSite(l.webSite("order www1"))
			for range 3 {
				if got, o := l.send(rawRequest("GET", "/")), l.outcome(); got.body != "www1" || o.Unproved > 0 {
					t.Errorf("got %q, with %d unverified responses", got.body, o.Unproved)
				}
			}
			if got := strings.Join(seen, " "); got != want {
				t.Errorf("the messages have the versions %s, want %s", got, want)
			}
		})
	}
}
