package agent

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"backhand/agent/internal/interop/farmstore"
	"backhand/gossip/gossiptest/lab"
)

// startCheckedOrigin starts a web server whose health check fails while the returned flag is
// true.
func startCheckedOrigin(t *testing.T) (*httptest.Server, *atomic.Bool) {
	ill := &atomic.Bool{}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if ill.Load() {
			w.WriteHeader(http.StatusInternalServerError)
		}
	}))
	t.Cleanup(s.Close)
	return s, ill
}

func TestChecksOfMembersWithoutAnAgent(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	s, ill := startCheckedOrigin(t)
	text := func(check string) string {
		return fmt.Sprintf("[[farm]]\nname = \"jobs\"\n%s\nmember = [ { name = \"app01\", url = %q }, { name = \"gone\", url = \"http://%s\" } ]\n",
			check, s.URL, freePort(t))
	}
	const path = "check = \"/health\"\ncheck_interval = \"100ms\"\nfall = 1\nrise = 2\n"
	a := startAthenaAgent(t, text(path))
	stands := func(name, want string) {
		t.Helper()
		a.waitForBody(serverStatusPath(`h=`+name+`,f="%u %r"`), want+"\n")
	}
	stands("gone", "down connect: connection refused")
	if got := a.mustCallAPI(serverStatusPath(`h=app01,f="%u"`)); got != "up\n" {
		t.Errorf("app01 is %q, want up", got)
	}
	ill.Store(true)
	stands("app01", "down GET /health: 500")
	a.eventually(func() error {
		if status, body := a.callAPI("/athena/balance?jobs"); status != http.StatusServiceUnavailable {
			return fmt.Errorf("with all members down: got %d %q, want 503", status, body)
		}
		return nil
	})

	// Marking a server up through the Athena API does not override a failing health check. A server
	// that was marked down that way stays down after its check passes again.
	a.mustCallAPI("/athena/update/phys?h=app01,u=up")
	stands("app01", "down GET /health: 500")
	a.mustCallAPI("/athena/update/phys?h=app01,u=down,r=night")
	ill.Store(false)
	stands("app01", "down night")
	a.mustCallAPI("/athena/update/phys?h=app01,u=up")
	a.waitForBody(serverStatusPath(`h=app01,f="%u"`), "up\n")

	// Checks continue after a reload. If the check is removed, no member stays marked down.
	a.reloadConfig(text(path)) // the member "gone" moves to another port
	ill.Store(true)
	stands("app01", "down GET /health: 500")
	a.reloadConfig(text(path + "check_status = [\"500-503\"]\n")) // now 500 passes and 200 fails
	ill.Store(false)
	stands("app01", "down GET /health: 200")
	ill.Store(true)
	a.waitForBody(serverStatusPath(`h=app01,f="%u"`), "up\n")
	a.reloadConfig(text("check = \"tcp\"\ncheck_interval = \"100ms\"\n"))
	a.waitForBody(serverStatusPath(`h=app01,f="%u"`), "up\n")
	stands("gone", "down connect: connection refused")
	a.reloadConfig(text(""))
	if got := a.mustCallAPI(serverStatusPath(`f="%h %u\n"`)); got != "app01 up\ngone up\n" {
		t.Errorf("without checks: got %q, want both members up", got)
	}
	if !strings.Contains(a.logText(), "by=check") {
		t.Errorf("the log lacks by=check:\n%s", a.logText())
	}
}

// The test checks which parts of the configuration reach the farm store.
func TestFarmLayout(t *testing.T) {
	t.Parallel()
	f := prepareAgent(t, `{head}
[[farm]]
name = "jobs"
expect_update = "10s"
forward_off = "web"
member = [ { name = "a", url = "http://a" }, { name = "b", url = "http://b", expect_update = "0s", forward_down = "web" } ]
[[serve]]
farm = "web"
origin = "http://127.0.0.1:1"
[[route]]
path = "/"
farm = "web"
[[route]]
path = "/x"
to = "http://other/y"
`)
	if err := f.open(Options{}); err != nil {
		t.Fatal(err)
	}
	jobs := farmstore.FarmEntry{Name: "jobs", Members: []farmstore.MemberEntry{{Name: "a", ExpectUpdate: 10 * time.Second}, {Name: "b"}}}
	jobs.Forwards.Off.Farm, jobs.Members[1].Forwards.Down.Farm = "web", "web"
	want := farmstore.Layout{Farms: []farmstore.FarmEntry{jobs, {Name: "web"}, {Name: "other"}}}
	if d := cmp.Diff(want, farmLayout(f.config.Load()), cmpopts.EquateEmpty()); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
	if r := f.config.Load().Route[1].Route; r.To != "/y" || r.Farm != "other" {
		t.Errorf("got the rewriting route %+v, want /y in farm other", r)
	}
	f.run() // and stops
}

// If a site's only member still serves requests, a health check that hangs must not mark the member
// down. A health check that gets an error response must mark it down.
func TestSiteWhoseCheckHangs(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	answers := make(chan struct{})
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/health" {
			_, _ = w.Write([]byte("well"))
			return
		}
		select {
		case <-answers: // also a check that is waiting, or the next one would wait for its slot
			w.WriteHeader(http.StatusServiceUnavailable)
		case <-r.Context().Done():
		}
	}))
	t.Cleanup(s.Close)
	f := startAgent(t, fmt.Sprintf(`{head}
[[farm]]
name = "jobs"
check = "/health"
check_interval = "100ms"
fall = 1
member = [ { name = "app01", url = %q } ]
[[serve]]
farm = "web"
origin = %q
check = "/health"
[[route]]
path = "/jobs"
farm = "jobs"
[[route]]
path = "/"
farm = "web"
`, s.URL, s.URL), Options{})
	for _, path := range []string{"/jobs", "/"} {
		f.eventually(func() error {
			farm := f.Snapshot().Farm(map[string]string{"/jobs": "jobs", "/": "web"}[path])
			if why := farm.Members[0].Unfit(); !strings.Contains(why, "no answer within") {
				return fmt.Errorf("Unfit() = %q, want a timeout", why)
			}
			return nil
		})
		for range 20 {
			if status, body := f.get(path); status != 200 || body != "well" {
				t.Errorf("%s while the check hangs: got %d %q, want 200", path, status, body)
			}
		}
	}
	close(answers)
	for _, path := range []string{"/jobs", "/"} {
		f.eventually(func() error {
			if status, body := f.get(path); status != 503 {
				return fmt.Errorf("%s after the check failed: got %d %q, want 503", path, status, body)
			}
			return nil
		})
	}
}
