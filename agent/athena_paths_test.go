package agent

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"backhand/agent/internal/process/listeners"
)

// proxyAllConfig configures a front that proxies every request.
const proxyAllConfig = `[[farm]]
name = "web"
member = [ { name = "app01", url = %q } ]
[[route]]
path = "/"
farm = "web"
`

// No request to the Athena API's listener may be proxied to the origin, even if the request is
// invalid or outside the API's path. The agent has a route that matches all requests, and the
// origin records what it receives.
func TestAthena03NothingUnderThePathIsProxied(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	var served []string
	o := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		served = append(served, r.RequestURI)
	}))
	defer o.Close()
	a := startAthenaAgent(t, "path = '/ath'\n"+fmt.Sprintf(proxyAllConfig, o.URL))
	engine, front := strings.TrimPrefix(a.apiURL, "http://"), strings.TrimPrefix(a.url, "http://")

	for _, row := range []struct {
		name, line string
		status     int
	}{
		{"a query", "GET /ath/balance?web", 200},
		{"the path alone", "GET /ath", 404},
		{"the path with a trailing slash", "GET /ath/", 404},
		{"nonsense below the path", "GET /ath/nonsense?x=y", 404},
		{"an unknown endpoint", "GET /ath/update/engine?h=web", 404},
		{"an unrelated file", "GET /ath/../etc/passwd", 404},
		{"an escaped path", "GET /%61th/balance?web", 200},
		{"an unknown method", "BREW /ath/balance?web", 405},
		{"a WebDAV method", "PUT /ath/update/phys", 405},
		{"the default path when another is configured", "GET /athena/balance?web", 404},
		{"a page of the front", "GET /index.html", 404},
		{"an absolute URL of another host", "GET http://" + front + "/ath/balance?web", 200},
	} {
		t.Run(row.name, func(t *testing.T) {
			res, body, err := roundTrip(t, dial(t, "tcp", engine), row.line+" HTTP/1.1\r\nHost: "+front+"\r\nConnection: close\r\n\r\n")
			if err != nil || res.StatusCode != row.status {
				t.Fatalf("%s returned %v, %q, %v; want %d", row.line, res, body, err, row.status)
			}
		})
	}
	mu.Lock()
	defer mu.Unlock()
	if len(served) > 0 {
		t.Errorf("the origin received %q, want no requests", served)
	}
}

// On listeners other than the Athena API's, requests for the API's path are proxied like any other.
func TestAthenaPathIsNotReservedOnOtherListeners(t *testing.T) {
	t.Parallel()
	o := startOrigin(t, "o1")
	a := startAthenaAgent(t, fmt.Sprintf(proxyAllConfig, o.URL))
	for _, path := range []string{"/index.html", "/athena/update/farm?h=web,o=off"} {
		if status, body := a.get(path); status != http.StatusOK || !strings.HasPrefix(body, "o1 ") {
			t.Errorf("%s returned %d %q, want the origin's response", path, status, body)
		}
	}
	if got := a.mustCallAPI(farmStatusPath(`h=web,f="%o"`)); got != "on\n" {
		t.Errorf("the farm is %q, want on", got)
	}
}

// Routes to farms work even if the configuration has no [athena] table. This differs on purpose
// from mod_athena, where the default "AthEngine Off" disabled farms along with the API.
func TestAthena01RoutesWorkWithoutAthenaTable(t *testing.T) {
	t.Parallel()
	app := startRedirectingOrigin(t, "app")
	f := startAgent(t, fmt.Sprintf("{head}\n[[farm]]\nname = \"farm_one\"\nmember = [ { name = \"app01\", url = %q } ]\n"+
		"[[route]]\npath = \"/reports/\"\nto = \"http://farm_one/app/\"\n", app.URL), Options{})
	if len(f.ports.ForTable(listeners.Athena)) != 0 || f.config.Load().Athena.On() {
		t.Error("the Athena API is enabled")
	}
	if status, body := f.get("/reports/next"); status != http.StatusOK || body != "app /app/next" {
		t.Errorf("got %d %q, want a response from the farm's member", status, body)
	}
}
