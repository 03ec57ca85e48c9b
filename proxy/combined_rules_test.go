package proxy

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"backhand/proxy/route"
)

// Rules must work in combination. A rewritten request is retried or hedged between agents that sign
// their messages. Its response is then compressed or replaced by an error page. The test runs with
// and without buffering.
func TestRewriteAndResponseRulesAfterRetryOrHedge(t *testing.T) {
	text := compressibleText(5000)
	for _, tt := range []struct{ name, first, second, coding, want string }{
		{"retry", "503", "200", "gzip", "200 /v2/a?id=a&q=1 " + text},
		{"hedge", "hang", "200", "gzip", "200 /v2/a?id=a&q=1 " + text},
		{"error page", "503", "503", "", "503 site 5xx"},
	} {
		for _, buffer := range []route.Buffering{route.BufferNone, route.BufferResponse} {
			t.Run(fmt.Sprintf("%s, buffer %s", tt.name, buffer), func(t *testing.T) {
				inLab(t, func(t *testing.T, l *lab) {
					key := newTestSigner("secret", enforce)
					l.proofs = map[string]Proof{"front": key, "m0": key, "m1": key}
					l.addNode("front", frontAddr).Interval = time.Hour
					for i := range 2 {
						l.addNode(fmt.Sprint("m", i), agentAt(i), "web").Interval = time.Hour
					}
					for i, behavior := range []string{tt.first, tt.second} {
						addr := fmt.Sprintf("10.0.1.%d:80", i)
						l.serve(addr, respondAfterWarmUp(behavior, text))
						l.serveAgent(fmt.Sprint("m", i), agentAt(i), &Settings{Origins: []*Origin{newTestOrigin("web", addr)}})
					}
					rules := errorPageRules(t, "site", "5xx")
					rules.InterceptErrors, rules.Compress = new(true), []string{"gzip"}
					l.serveAgent("front", frontAddr, &Settings{Responses: rules, BufferDir: t.TempDir(), Routes: l.routes(route.Route{
						PathRegex: `^/(.*)`, Farm: "web", To: "/v2/{path.1}?id={path.1}&{query}",
						Chain: l.chain("order m0 m1"), Hedge: true, RetryOn: []int{503}, Buffer: buffer,
					})})
					l.sendAtRate(100, usualTime+time.Millisecond, "/a?q=0") // builds up the budget for one hedged request

					res := l.get("/a?q=1", "Accept-Encoding: gzip")
					coding, body := res.Header.Get("Content-Encoding"), io.Reader(strings.NewReader(res.body))
					if coding != "" {
						body = decompressing(t, coding, body)
					}
					plain, err := io.ReadAll(body)
					if got := fmt.Sprintf("%d %s", res.StatusCode, plain); got != tt.want || coding != tt.coding || err != nil {
						t.Errorf("got %.60q with the coding %q: %v", got, coding, err)
					}
					if o := l.outcome(); o.Attempts != 2 || o.Unproved != 0 || o.Refusals != 0 {
						t.Errorf("outcome: %+v", o)
					}
				})
			})
		}
	}
}

// respondAfterWarmUp returns a handler that responds normally unless the query has q=1. For
// those requests, the parameter behavior selects what the handler does: hang, respond with
// 503, or respond with the request target followed by the given text.
func respondAfterWarmUp(behavior, text string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/plain")
		switch {
		case r.URL.Query().Get("q") != "1":
			time.Sleep(usualTime)
		case behavior == "hang":
			<-r.Context().Done()
		case behavior == "503":
			http.Error(w, text, http.StatusServiceUnavailable)
		default:
			fmt.Fprint(w, r.RequestURI, " ", text)
		}
	}
}
