package agent

import (
	"crypto/tls"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
)

// serveReplicas serves h on the same port at each of the addresses 127.0.0.1 to 127.0.0.n, and
// returns the first server.
func serveReplicas(t *testing.T, n int, secure bool, h func(ip string, w http.ResponseWriter, r *http.Request)) (first *httptest.Server, port string) {
	port = "0"
	for i := range n {
		ip := fmt.Sprint("127.0.0.", i+1)
		s := &httptest.Server{Listener: listenOn(t, "tcp", ip+":"+port), Config: &http.Server{
			Handler:  http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { h(ip, w, r) }),
			ErrorLog: log.New(io.Discard, "", 0),
		}}
		if secure {
			s.TLS = new(tls.Config)
			s.StartTLS()
		} else {
			s.Start()
		}
		t.Cleanup(s.Close)
		if i == 0 {
			first = s
			_, port, _ = net.SplitHostPort(s.Listener.Addr().String())
		}
	}
	return first, port
}

// awaitRows waits until the status page's rows for static servers match want. Each row has the form
// "name#id host state".
func (f *fixture) awaitRows(want string) {
	f.t.Helper()
	f.eventually(func() error {
		var rows []string
		for _, r := range f.View().Rows {
			if r.Physical {
				host, _, _ := net.SplitHostPort(strings.TrimPrefix(r.Address, "https://"))
				rows = append(rows, fmt.Sprintf("%s#%s %s %s", r.Name, r.ID, host, r.State))
			}
		}
		if got := strings.Join(rows, ", "); got != want {
			return fmt.Errorf("the rows are %q, want %q", got, want)
		}
		return nil
	})
}

func TestOneUnhealthyReplicaOfAName(t *testing.T) {
	lab.Long(t) // TLS checks in real time
	agenttest.StartNameServer(t).Set("pods.example.com", "127.0.0.1", "127.0.0.2", "127.0.0.3")
	var allFail atomic.Bool
	server, port := serveReplicas(t, 3, true, func(ip string, w http.ResponseWriter, r *http.Request) {
		wantHost := map[string]string{"/health": "pods.example.com:", "/": "127.0.0.1:"}[r.URL.Path]
		if r.TLS.ServerName != "pods.example.com" || !strings.HasPrefix(r.Host, wantHost) {
			t.Errorf("%s has the server name %q and the Host %q", r.URL, r.TLS.ServerName, r.Host)
		}
		if ip == "127.0.0.3" || allFail.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		fmt.Fprint(w, ip)
	})
	ca := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	text := fmt.Sprintf(`[proxy]
connect = "1m" # TLS handshakes are slow on a busy machine
[[farm]]
name = "web"
check = "/health"
check_interval = "100ms"
check_timeout = "1m"
ca = %q
member = [{ name = "app", url = "https://pods.example.com:%s" }]
[[route]]
path = "/"
farm = "web"
chain = ["bySession", "auto", "addSession"]
`, ca, port)
	a, b := startAthenaAgent(t, text), startAthenaAgent(t, text)
	const rows = "app#1 127.0.0.1 up, app#2 127.0.0.2 up, app#3 127.0.0.3 down"
	a.awaitRows(rows)
	b.awaitRows(rows)

	cookies := map[string]string{}
	a.eventually(func() error {
		for range 10 {
			ip, cookie := a.getWithSession("")
			cookies[ip] = cookie
		}
		if got := slices.Sorted(maps.Keys(cookies)); !slices.Equal(got, []string{"127.0.0.1", "127.0.0.2"}) {
			return fmt.Errorf("responses came from %q", got)
		}
		return nil
	})
	checkSessions := func() {
		t.Helper()
		for want, cookie := range cookies {
			for _, front := range []*athenaAgent{a, b, a, b} {
				if ip, set := front.getWithSession(cookie); ip != want || set != "" {
					t.Errorf("a session on %s went to %s and got the cookie %q", want, ip, set)
				}
			}
		}
	}
	checkSessions()
	_, metrics := a.get("/backhand/metrics")
	for _, want := range []string{`up{farm="web",id="2",member="app"} 1`, `up{farm="web",id="3",member="app"} 0`} {
		if !strings.Contains(metrics, "backhand_member_"+want) {
			t.Errorf("the metrics lack %s", want)
		}
	}

	a.waitForBody(serverStatusPath(`f="%h %u\n"`), "app up\n")
	if got := a.mustCallAPI("/athena/balance?web"); got != "app\n" {
		t.Errorf("the Athena API chose %q", got)
	}
	a.mustCallAPI("/athena/update/phys?h=app,o=drain")
	a.awaitRows("app#1 127.0.0.1 draining, app#2 127.0.0.2 draining, app#3 127.0.0.3 draining")
	checkSessions()
	a.mustCallAPI("/athena/update/phys?h=app,o=on")
	a.reloadConfig(text)
	a.awaitRows(rows)
	allFail.Store(true)
	a.waitForBody(serverStatusPath(`f="%h %u\n"`), "app down\n")
}

func TestDualStackNamesWithOneWorkingFamily(t *testing.T) {
	dns := agenttest.StartNameServer(t)
	dns.Set("one.test", "::1", "127.0.0.1")
	dns.Set("two.test", "::1", "127.0.0.1", "127.0.0.2")
	_, port := serveReplicas(t, 2, false, func(string, http.ResponseWriter, *http.Request) {})
	for _, check := range []string{"", `check = "/"`} {
		f := startAgent(t, fmt.Sprintf(`{head}
[[farm]]
name = "web"
%s
member = [{ name = "one", url = "http://one.test:%[2]s" }, { name = "two", url = "http://two.test:%[2]s" }]
[[route]]
path = "/"
farm = "web"
`, check, port), Options{})
		for range 30 {
			if status, body := f.get("/"); status != http.StatusOK {
				t.Fatalf("%s: %d %s", check, status, body)
			}
		}
		f.awaitRows("one# one.test up, two#1 127.0.0.1 up, two#2 127.0.0.2 up")
		weights := map[string]float64{}
		for _, m := range f.Snapshot().Farm("web").Members {
			weights[m.Name] += m.Weight()
			if m.Live.Failed() > 0 {
				t.Errorf("%s: requests to %s failed", check, m.Key)
			}
		}
		if weights["one"] != 1 || weights["two"] != 1 {
			t.Errorf("%s: the weights are %v", check, weights)
		}
	}
}

// A node must count as one member even if the host name of its origin has several addresses. A
// static server with the same host name becomes one member per address.
func TestNodeAndReplicasInOneFarm(t *testing.T) {
	agenttest.StartNameServer(t).Set("app.test", "127.0.0.1", "127.0.0.2")
	_, port := serveReplicas(t, 2, false, func(_ string, w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "static") })
	_, own := serveReplicas(t, 1, false, func(_ string, w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "node") })
	f := startAgent(t, fmt.Sprintf(`{head}
[[serve]]
farm = "web"
origin = "http://app.test:%s"
[[farm]]
name = "web"
member = [{ name = "app", url = "http://app.test:%s" }]
[[route]]
path = "/"
farm = "web"
chain = ["bySession", "byRandom", "addSession"]
`, own, port), Options{})
	f.awaitRows("app#1 127.0.0.1 up, app#2 127.0.0.2 up")
	servers := map[string]string{} // by cookie
	f.eventually(func() error {
		for range 10 {
			server, cookie := f.getWithSession("")
			servers[cookie] = server
		}
		if got := slices.Sorted(maps.Values(servers)); !slices.Equal(got, []string{"node", "static", "static"}) {
			return fmt.Errorf("the sessions are %v", servers)
		}
		return nil
	})
	for cookie, want := range servers {
		if server, set := f.getWithSession(cookie); server != want || set != "" {
			t.Errorf("a session on %s went to %s and got the cookie %q", want, server, set)
		}
	}
}
