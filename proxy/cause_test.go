package proxy

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"backhand/proxy/internal/hop"
)

func TestWhatAnOriginDidIsToldOverAHop(t *testing.T) {
	for want, page := range map[string]http.HandlerFunc{
		"closed the connection": func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
		"too many headers": func(w http.ResponseWriter, _ *http.Request) {
			w.Header()["Set-Cookie"] = slices.Repeat([]string{"a=b"}, 200)
		},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			l.addNode("front", frontAddr)
			l.addNode("n", agentAt(0), "web")
			l.serve("127.0.0.1:8081", page)
			l.agent("n", agentAt(0), &Site{Origins: []*Origin{origin("web", "127.0.0.1:8081")}})
			l.agent("front", frontAddr, l.toWeb("order n"))
			if got := l.get("/"); got.StatusCode != 502 || !strings.Contains(got.body, want) || got.Header.Get(hop.HeaderCause) != "" {
				t.Errorf("%d %q, want 502 and %q", got.StatusCode, got.body, want)
			}
		})
	}
}
