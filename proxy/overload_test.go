package proxy

import (
	"net/http"
	"slices"
	"testing"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/h1"
)

// Only these requests may go last as costly searches, so a checkout or a login keeps its place.
func TestIsAnonymousGet(t *testing.T) {
	for _, tc := range []struct {
		method, header string
		want           bool
	}{
		{"GET", "Accept: text/html", true},
		{"GET", "Cookie: _ga=1", true},
		{"GET", "Cookie: _ga=1; cart=2", false},
		{"GET", "Authorization: Bearer a", false},
		{"POST", "Content-Length: 0", false},
	} {
		var req h1.Request
		if _, err := h1.ParseRequest([]byte(tc.method+" /?a HTTP/1.1\r\nHost: x\r\n"+tc.header+"\r\n\r\n"), nil, &req); err != nil {
			t.Fatal(err)
		}
		if got := isAnonymousGet(&req); got != tc.want {
			t.Errorf("%s with %s: got %v, want %v", tc.method, tc.header, got, tc.want)
		}
	}
}

func TestWaitInAMovingQueueIsNoHang(t *testing.T) {
	for name, tc := range map[string]struct {
		queued      int
		completions float64
		wantHangs   int
	}{
		"moving queue": {queued: 50, completions: 10},
		"stuck queue":  {queued: 50, wantHangs: 1},
		"no queue":     {completions: 10, wantHangs: 1},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			l.serve(localOriginAddr, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				if r.URL.RawQuery == "wait=1" {
					time.Sleep(25 * time.Second)
				}
			}))
			l.startFrontAndMember(l.webSite(), ConnSettings{})
			l.editServices(func(s *node.Service) { s.Queued, s.Completions = tc.queued, tc.completions })
			snap := l.snapshot("front")
			l.handler["front"].cfg.Snapshot = func() *node.Snapshot { return snap }
			l.sendTo(frontAddr, clientAddr, rawRequest("GET", "/?wait=0"))

			start, member := time.Now(), snap.Farm("web").Members[0].Live
			time.AfterFunc(20*time.Second, func() {
				if hangs, _ := member.Failures(member, start); hangs != tc.wantHangs {
					t.Errorf("%s: %d requests count as hanging, want %d", name, hangs, tc.wantHangs)
				}
			})
			l.sendTo(frontAddr, clientAddr, rawRequest("GET", "/?wait=1"))
			if took := time.Since(start); took < 25*time.Second {
				t.Errorf("%s: the request ended after %v", name, took)
			}
		})
	}
}

// editServices replaces each node's beat with an edited copy, which the next snapshot uses.
func (l *lab) editServices(edit func(*node.Service)) {
	for i, n := range l.nodes {
		next := *n
		next.Services = slices.Clone(n.Services)
		for j := range next.Services {
			edit(&next.Services[j])
		}
		l.nodes[i] = &next
	}
}
