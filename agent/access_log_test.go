package agent

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/health"
	"backhand/agent/internal/health/pages"
	"backhand/agent/internal/process/component/componenttest"
	"backhand/agent/internal/process/statedir"
	"backhand/agent/internal/report/accesslog"
	"backhand/agent/internal/report/recent"
	"backhand/gossip/node"
	"backhand/proxy"
	"backhand/status"
)

func TestAbortedRequestsAreLogged(t *testing.T) {
	t.Parallel()
	entered, hang := make(chan struct{}), make(chan struct{})
	o := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		close(entered)
		<-hang
	}))
	defer o.Close()
	defer close(hang)
	path := filepath.Join(t.TempDir(), "access.log")
	f := startAgent(t, fmt.Sprintf("{head}\n[[farm]]\nname = \"web\"\nmember = [ { name = \"o1\", url = %q } ]\n"+
		"[[route]]\npath = \"/\"\nfarm = \"web\"\n[proxy]\ndrain = \"0s\"\n[log]\naccess = %q\n", o.URL, path), Options{})
	go func() { _, _, _ = get(f.url + "/hang") }()
	<-entered
	f.stop()
	if err := f.waitForExit(); err != nil {
		t.Error(err)
	}
	text, err := os.ReadFile(path)
	if err != nil || strings.Count(string(text), `"GET /hang HTTP/1.1" `) != 1 {
		t.Errorf("the log is %q, %v; want a line for the request that was cut off", text, err)
	}
}

func TestReloadChangesTheFormatOfTheAccessLog(t *testing.T) {
	t.Parallel()
	o := startOrigin(t, "o1")
	path := filepath.Join(t.TempDir(), "access.log")
	file := fmt.Sprintf("{head}\n[[serve]]\nfarm = \"web\"\norigin = %q\n[log]\naccess = %q\n", o.URL, path)
	f := startAgent(t, file, Options{})
	f.get("/before")
	// Wait for the handler to finish, because it logs a request only after the client has the
	// response.
	if err := f.handler.Drain(t.Context()); err != nil {
		t.Fatal(err)
	}
	f.writeConfig(file + "format = \"json\"\n")
	if err := f.Reload(); err != nil {
		t.Fatal(err)
	}
	f.get("/after")
	f.stop()
	if err := f.waitForExit(); err != nil {
		t.Error(err)
	}
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if got := string(text); strings.Count(got, "\n") != 2 || !strings.Contains(got, `"GET /before HTTP/1.1" 200 `) ||
		!strings.Contains(got, `"method":"GET","target":"/after",`) {
		t.Errorf("the log is\n%s\nwant a line of each format", got)
	}
}

func TestRecordOutcomeDoesNotAllocate(t *testing.T) {
	plain := proxy.Outcome{
		Start: time.Now(), Client: netip.MustParseAddr("192.0.2.7"), Method: "GET", Target: "/a?b=1", Proto: "HTTP/1.1", Host: "www.example.org",
		Status: 200, Bytes: 512, UserAgent: "curl/7.88.1", Route: "/a", Farm: "web", Member: &node.Member{Name: "www2"}, Attempts: 1,
		Wait: 11 * time.Millisecond, Took: 12 * time.Millisecond,
	}
	failed := plain
	failed.Status, failed.Reason, failed.Empty, failed.Err = 502, "connect", "any", errors.New("no")
	combined := config.Log{Access: os.DevNull, Format: config.LogCombined}
	for name, row := range map[string]struct {
		log    config.Log
		o      *proxy.Outcome
		allows float64
	}{
		"without a log":                  {config.Log{}, &plain, 0},
		"failed request without a log":   {config.Log{}, &failed, 0},
		"with a combined line":           {combined, &plain, 0},
		"failed request with a log line": {combined, &failed, 0},
		"with a line of JSON":            {config.Log{Access: os.DevNull, Format: config.LogJSON}, &plain, 6}, // log/slog makes two per float
	} {
		t.Run(name, func(t *testing.T) {
			a := &Agent{metrics: status.NewMetrics(nil), accessLog: accesslog.New(discardLogger), recent: new(recent.Component)}
			a.pages = pages.New(pages.Options{Dir: new(statedir.Dir), Origins: new(health.Origins)})
			componenttest.Run(t, &config.Config{Log: row.log}, a.accessLog)
			if n := componenttest.AllocsPerRun(func() { a.recordOutcome(row.o) }); n > row.allows {
				t.Errorf("%v allocations", n)
			}
			if got := a.metrics.Total().Requests; got < 2000 {
				t.Errorf("counted %d requests, want at least 2000", got)
			}
		})
	}
}
