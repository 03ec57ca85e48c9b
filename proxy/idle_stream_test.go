package proxy

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"
)

func TestIdleStreamIsNoFailureWhicheverAgentEndsIt(t *testing.T) {
	const short, long, event = 5 * time.Second, time.Minute, "data: a\n\n"
	origin := func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", r.FormValue("type"))
		_, _ = io.WriteString(w, event)
		_ = http.NewResponseController(w).Flush()
		if r.URL.Path == "/crash" {
			panic(http.ErrAbortHandler)
		}
		<-r.Context().Done()
	}
	for _, tc := range []struct {
		name, target  string
		front, member time.Duration
		reason        string
	}{
		{"front ends it", "/?type=text/event-stream", short, long, "idle"},
		{"member ends it", "/?type=text/event-stream", long, short, "idle"},
		{"member ends a watch", "/?type=application/json", long, short, "idle"},
		{"page stalls", "/?type=text/html", long, short, "broken"},
		{"origin crashes", "/crash?type=text/event-stream", long, short, "broken"},
	} {
		for _, protocols := range []*http.Protocols{nil, onlyH2C} {
			t.Run(fmt.Sprint(tc.name, "/HTTP2=", protocols != nil), func(t *testing.T) {
				inLab(t, func(t *testing.T, l *lab) {
					l.serve(localOriginAddr, http.HandlerFunc(origin))
					l.addNode("front", frontAddr)
					l.addNode("member", agentAt(0), "web")
					l.serveAgent("member", agentAt(0), &Settings{
						Origins: []*Origin{newTestOrigin("web", localOriginAddr)}, ResponseIdle: tc.member,
					})
					site := l.webSite()
					site.ResponseIdle = tc.front
					l.serveAgent("front", frontAddr, site)
					req, _ := http.NewRequest("GET", "http://example.com"+tc.target, nil)
					_, body := fetch(l.transport(frontAddr, protocols), req)
					if !strings.HasPrefix(body, event+", then ") {
						t.Errorf("got %q, want the event and then an error", body)
					}
					if got := l.outcome().Reason; got != tc.reason {
						t.Errorf("got the reason %q, want %q", got, tc.reason)
					}
				})
			})
		}
	}
}
