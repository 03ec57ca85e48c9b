package proxy

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"backhand/proxy/route"
)

func TestLogFieldsRecordNamedHeaders(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addPhysical("web", "a", "http://"+originAt(0))
		l.serve(originAt(0), http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header()["X-Cache"] = []string{"miss", "hit"}
			w.Header().Set("Set-Cookie", "secret=1")
			w.Header().Set("Server", "removed")
			w.Header().Set("Content-Length", "200000")
			_, _ = io.WriteString(w, strings.Repeat("x", 200000)) // overwrites the headers' buffer
		}))
		edits := []route.Field{{Name: "Server"}, {Name: "X-Member", Value: "{member}"}}
		l.serveAgent("front", frontAddr, &Settings{
			Routes:     l.routes(route.Route{Farm: "web", Chain: l.chain(), ResponseFields: edits}),
			StatusPath: "/status/", Status: respondWithName("ok"),
			Log: &LogFields{
				RequestHeaders:  []string{"x-long", "x-exact", "cookie", "x-missing"},
				ResponseHeaders: []string{"x-cache", "server", "x-member", "content-length"},
			},
		})
		long := strings.Repeat("a", maxLoggedHeader)
		l.get("/", "X-Exact: "+long, "X-Long: "+long, "X-Long: "+long, "X-Long: b", "Cookie: a=1", "cookie: b=2", "Authorization: secret")
		o := l.outcome()
		want := []map[string]string{
			{"x-long": long + "...", "x-exact": long, "cookie": "a=1; b=2"},
			{"x-cache": "miss, hit", "x-member": "a", "content-length": "200000"},
		}
		if d := cmp.Diff(want, []map[string]string{o.RequestHeaders, o.ResponseHeaders}); d != "" || o.ID == "" {
			t.Errorf("ID %q, headers (-want +got):\n%s", o.ID, d)
		}
		l.get("/status/")
		if l.outcome().ResponseHeaders["content-length"] != "2" || l.outcome().ID == "" {
			t.Errorf("the status page has the outcome %+v", l.outcome())
		}
	})
}
