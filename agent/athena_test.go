package agent

import (
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"backhand/agent/internal/process/listeners"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
)

// athenaAgent is a test agent that serves the Athena API.
type athenaAgent struct {
	*fixture
	apiURL string // base URL of the API's listener
}

// startAthenaAgent starts an agent that serves the Athena API on a separate address. That address
// replaces {engine} in the configuration text.
func startAthenaAgent(t *testing.T, text string) *athenaAgent {
	t.Helper()
	addr := freePort(t)
	return &athenaAgent{startAgent(t, withAthenaAPI(addr, text), Options{}), "http://" + addr}
}

func withAthenaAPI(addr, text string) string {
	return "{head}\n[athena]\nlisten = \"" + addr + "\"\n" + strings.ReplaceAll(text, "{engine}", addr)
}

// reloadConfig reloads the agent with a new configuration.
func (a *athenaAgent) reloadConfig(text string) {
	a.t.Helper()
	if err := a.reload(withAthenaAPI(strings.TrimPrefix(a.apiURL, "http://"), text)); err != nil {
		a.t.Fatal(err)
	}
}

// callAPI requests a path from the Athena API and returns the status and body.
func (a *athenaAgent) callAPI(path string) (int, string) {
	a.t.Helper()
	status, body, err := get(a.apiURL + path)
	if err != nil {
		a.t.Fatal(err)
	}
	return status, body
}

// mustCallAPI requests a path from the Athena API and returns the body. The test fails unless
// the status is 200.
func (a *athenaAgent) mustCallAPI(path string) string {
	a.t.Helper()
	status, body := a.callAPI(path)
	if status != http.StatusOK {
		a.t.Fatalf("%s returned %d %q, want 200", path, status, body)
	}
	return body
}

// waitForBody waits until the Athena API responds to the path with the body want.
func (a *athenaAgent) waitForBody(path, want string) {
	a.t.Helper()
	a.eventually(func() error {
		if _, body := a.callAPI(path); body != want {
			return fmt.Errorf("%s returned %q, want %q", path, body, want)
		}
		return nil
	})
}

// updateUntil repeatedly sends the update to the Athena API, until the API responds to the path
// with the body want.
func (a *athenaAgent) updateUntil(update, path, want string) {
	a.t.Helper()
	a.eventually(func() error {
		a.mustCallAPI(update)
		if _, body := a.callAPI(path); body != want {
			return fmt.Errorf("%s returned %q, want %q", path, body, want)
		}
		return nil
	})
}

// staticFarmConfig returns a [[farm]] table with a static server for each name. The servers are
// not running. The more argument holds additional settings for the farm.
func staticFarmConfig(farm, more string, names ...string) string {
	var list []string
	for _, n := range names {
		list = append(list, fmt.Sprintf("{ name = %q, url = \"http://127.0.0.1:1\" }", n))
	}
	return fmt.Sprintf("[[farm]]\nname = %q\n%s\nmember = [ %s ]\n", farm, more, strings.Join(list, ", "))
}

// stateFormat is an output format for status queries. It prints a static server's name
// and its three states (on/off, up/down and in/out), as in "app01 on up in".
const stateFormat = `f="%h %o %u %i\n"`

// serverStatusPath returns the URL path of an Athena status query for static servers, with the
// given arguments escaped.
func serverStatusPath(args string) string { return "/athena/status/phys?E" + url.PathEscape(args) }

// farmStatusPath returns the path of a status query for farms, with its arguments escaped.
func farmStatusPath(args string) string { return "/athena/status/farm?E" + url.PathEscape(args) }

func TestAthena01IsOffUnlessConfigured(t *testing.T) {
	o := startOrigin(t, "o1")
	f := startAgent(t, serveConfig(o, ""), Options{})
	if len(f.ports.ForTable(listeners.Athena)) != 0 || f.config.Load().Athena.On() {
		t.Error("the Athena API is enabled")
	}
	for _, path := range []string{"/athena/balance?web", "/athena/update/farm?h=web,o=off", "/athena/status/farm"} {
		if status, body := f.get(path); status != http.StatusOK || !strings.HasPrefix(body, "o1 ") {
			t.Errorf("%s returned %d %q, want the origin's response", path, status, body)
		}
	}
	if s := f.Snapshot().Farm("web").Standing; !s.Fit() {
		t.Errorf("the farm is %+v, want it eligible", s)
	}
}

func TestAthena02PathIsAthenaByDefaultAndCanBeChanged(t *testing.T) {
	t.Parallel()
	a := startAthenaAgent(t, staticFarmConfig("jobs", "", "app01"))
	if got := a.mustCallAPI("/athena/balance/?jobs"); got != "app01\n" {
		t.Errorf("got %q", got)
	}
	a.reloadConfig("path = '/ath'\n" + staticFarmConfig("jobs", "", "app01"))
	if got := a.mustCallAPI("/ath/balance/?jobs"); got != "app01\n" {
		t.Errorf("got %q", got)
	}
	if status, _ := a.callAPI("/athena/balance/?jobs"); status != http.StatusNotFound {
		t.Errorf("the default path returned %d, want 404", status)
	}
}

func TestAthena08BalanceReturnsExactlyOneServerName(t *testing.T) {
	a := startAthenaAgent(t, staticFarmConfig("farm_one", "", "app01", "app02", "app03"))
	one := regexp.MustCompile(`^app0[123]\n$`)
	for range 10 {
		if got := a.mustCallAPI("/athena/balance/?farm_one"); !one.MatchString(got) {
			t.Fatalf("got %q, want one name and the end of a line", got)
		}
	}
}

func TestAthena09NeverChoosesOffDownOrOutMembers(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	a := startAthenaAgent(t, `[[farm]]
name = "jobs"
member = [
  { name = "off", url = "http://127.0.0.1:1" },
  { name = "down", url = "http://127.0.0.1:1" },
  { name = "out", url = "http://127.0.0.1:1", expect_update = "1s" },
  { name = "well", url = "http://127.0.0.1:1" } ]
`)
	a.mustCallAPI("/athena/update/phys?h=off,o=off,r=disks;h=down,u=down")
	a.waitForBody(serverStatusPath("h=out,"+stateFormat), "out on up out\n")
	a.eventually(func() error { // the snapshot lags slightly
		if c := a.Snapshot().Farm("jobs").Candidates; len(c) != 1 {
			return fmt.Errorf("%d candidates", len(c))
		}
		return nil
	})
	for range 50 {
		if got := a.mustCallAPI("/athena/balance?jobs,n=4"); got != "well\n" {
			t.Fatalf("chose %q", got)
		}
	}
	a.mustCallAPI("/athena/update/phys?h=well,o=off")
	status, body := a.callAPI("/athena/balance?jobs")
	if status != http.StatusServiceUnavailable || !strings.HasPrefix(body, "error: no member of farm \"jobs\" is eligible: ") ||
		!strings.Contains(body, `off (off, "disks"`) || !strings.Contains(body, "out (out: no statistics yet") {
		t.Errorf("with no eligible member: got %d %q, want the reason for each member", status, body)
	}
	a.mustCallAPI("/athena/update/phys?h=well,o=on;h=off,o=on")
	a.mustCallAPI("/athena/update/farm?h=jobs,u=down")
	if status, body := a.callAPI("/athena/balance?jobs"); status != http.StatusServiceUnavailable {
		t.Errorf("with the farm down: got %d %q, want 503", status, body)
	}
}

func TestAthena10InAndOutFollowUpdatesAndNothingElseDoes(t *testing.T) {
	t.Parallel()
	// Servers are "in" for one expect_update after the start. Shorten it only after checking that.
	a := startAthenaAgent(t, staticFarmConfig("jobs", `expect_update = "1h"`, "app01", "app02"))
	all := serverStatusPath(stateFormat)
	a.waitForBody(all, "app01 on up in\napp02 on up in\n")
	a.reloadConfig(staticFarmConfig("jobs", `expect_update = "1s"`, "app01", "app02"))
	a.mustCallAPI("/athena/update/phys?h=app02,o=off,u=down") // this is not a statistics update
	a.waitForBody(all, "app01 on up out\napp02 off down out\n")
	// Repeat the updates, because balance queries use a snapshot that reflects them only after a
	// short delay.
	a.updateUntil("/athena/update/phys?h=app01,load1=0.5;h=app02,load1=0.5", all, "app01 on up in\napp02 off down in\n")
	a.updateUntil("/athena/update/phys?h=app01,load1=0.5", "/athena/balance?jobs", "app01\n")
	a.waitForBody(all, "app01 on up out\napp02 off down out\n")
	// Even an update without statistics shows that the server is alive, so its state must change
	// from "out" to "in".
	a.updateUntil("/athena/update/phys?h=app01", serverStatusPath("h=app01,"+stateFormat), "app01 on up in\n")
}

func TestAthena14StateIsTheSameOnEveryListenerAndVirtualHost(t *testing.T) {
	t.Parallel()
	x, y := startOrigin(t, "x"), startOrigin(t, "y")
	second := freePort(t)
	a := startAthenaAgent(t, fmt.Sprintf(`[[farm]]
name = "web"
member = [ { name = "x", url = %q }, { name = "y", url = %q } ]
[[route]]
host = ["one.test"]
path = "/"
farm = "web"
[[route]]
host = ["two.test"]
path = "/"
farm = "web"
[[listen]]
address = %q
`, x.URL, y.URL, second))
	other := freePort(t)
	listen := strings.TrimPrefix(a.apiURL, "http://")
	text, err := os.ReadFile(a.file)
	if err != nil {
		t.Fatal(err)
	}
	both := strings.Replace(string(text), fmt.Sprintf("listen = %q", listen), fmt.Sprintf("listen = [%q, %q]", listen, other), 1)
	if err := a.reload(both); err != nil {
		t.Fatal(err)
	}
	if status, body, err := get("http://" + other + "/athena/update/phys?h=x,o=off"); err != nil || status != 200 || body != "" {
		t.Fatalf("the update returned %d %q, %v, want 200 with no body", status, body, err)
	}
	for _, engine := range []string{a.apiURL, "http://" + other} {
		if _, body, err := get(engine + serverStatusPath(stateFormat)); err != nil || body != "x off up in\ny on up in\n" {
			t.Errorf("%s returned %q, %v", engine, body, err)
		}
		if _, body, err := get(engine + "/athena/balance?web"); err != nil || body != "y\n" {
			t.Errorf("%s chooses %q, %v", engine, body, err)
		}
	}
	for _, url := range []string{a.url, "http://" + second} {
		for _, host := range []string{"one.test", "two.test"} {
			for range 5 {
				if body := getWithHost(t, url, host); !strings.HasPrefix(body, "y ") {
					t.Errorf("%s at %s was served by %q, want y", host, url, body)
				}
			}
		}
	}
}

// getWithHost sends a GET request with the given Host header.
func getWithHost(t *testing.T, url, host string) string {
	t.Helper()
	conn := dial(t, "tcp", strings.TrimPrefix(url, "http://"))
	_, body, err := roundTrip(t, conn, "GET / HTTP/1.1\r\nHost: "+host+"\r\nConnection: close\r\n\r\n")
	if err != nil {
		t.Fatal(err)
	}
	return body
}

func TestAthena17ProxyingAndBalanceWorkTogetherInOneInstance(t *testing.T) {
	t.Parallel()
	x, y := startOrigin(t, "x"), startOrigin(t, "y")
	a := startAthenaAgent(t, fmt.Sprintf(`[[farm]]
name = "web"
member = [ { name = "x", url = %q }, { name = "y", url = %q } ]
[[route]]
path = "/"
farm = "web"
`, x.URL, y.URL))
	var mu sync.Mutex
	chosen, served := map[string]int{}, map[string]int{}
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for range 50 {
				status, body, err := get(a.apiURL + "/athena/balance?web")
				mu.Lock()
				chosen[fmt.Sprint(status, strings.TrimSpace(body), err)]++
				mu.Unlock()
			}
		})
		wg.Go(func() {
			for range 50 {
				status, body, err := get(a.url + "/")
				mu.Lock()
				served[fmt.Sprint(status, strings.Fields(body + " .")[0], err)]++
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	for what, by := range map[string]map[string]int{"chosen": chosen, "served": served} {
		var all []int
		for _, n := range by {
			all = append(all, n)
		}
		if len(all) != 2 || slices.Min(all) < 30 {
			t.Errorf("%s: %v, want both members to have their part, and nothing else", what, by)
		}
	}
	if n := a.Snapshot().Farm("web").Members[0].Live.Chosen() + a.Snapshot().Farm("web").Members[1].Live.Chosen(); n != 400 {
		t.Errorf("%d were chosen, requests and queries together, want 400", n)
	}
}

func TestAthenaFollowsForwards(t *testing.T) {
	t.Parallel()
	a := startAthenaAgent(t, staticFarmConfig("jobs", "forward_off = \"archive\"\nforward_down = \"https://sorry.test/down?x=1\"", "app01")+
		staticFarmConfig("archive", "forward_off = \"http://sorry.test/off\"", "old"))
	a.mustCallAPI("/athena/update/farm?h=jobs,o=off")
	if got := a.mustCallAPI("/athena/balance?jobs"); got != "old\n" {
		t.Errorf("chose %q, want the member of the farm that it leads to", got)
	}
	a.mustCallAPI("/athena/balance?jobs,done=old")
	if status, body := a.callAPI("/athena/balance?jobs,done=app09"); status != http.StatusNotFound || !strings.Contains(body, "known: app01, old") {
		t.Errorf("done for an unknown member: got %d %q, want 404 with the known names", status, body)
	}
	a.mustCallAPI("/athena/update/phys?h=old,o=off")
	if status, body := a.callAPI("/athena/balance?jobs"); status != 503 || !strings.HasSuffix(body, "\nhttp://sorry.test/off\n") {
		t.Errorf("got %d %q", status, body)
	}
	a.mustCallAPI("/athena/update/farm?h=jobs,o=on,u=down,r=fire")
	status, body := a.callAPI("/athena/balance?jobs,explain")
	if status != 503 || !strings.Contains(body, "\nhttps://sorry.test/down?x=1\n") || !strings.Contains(body, "it is down: fire") {
		t.Errorf("got %d %q", status, body)
	}
}

func TestAthenaUnknownNameErrorListsKnownNames(t *testing.T) {
	a := startAthenaAgent(t, staticFarmConfig("jobs", "", "app01"))
	for path, want := range map[string]string{
		"/athena/balance?reports":             `error: unknown farm "reports"; known: jobs` + "\n",
		"/athena/update/phys?h=app02,load1=1": `error: unknown physical "app02"; known: app01` + "\n",
		"/athena/update/farm?h=web,o=off":     `error: unknown farm "web"; known: jobs` + "\n",
	} {
		if status, body := a.callAPI(path); status != http.StatusNotFound || body != want {
			t.Errorf("%s returned %d %q, want %q", path, status, body, want)
		}
	}
}

// The Athena API must reject updates that name a node (a host that runs an agent), whether it is
// the local node or another one.
func TestAthenaRejectsUpdatesToNodes(t *testing.T) {
	t.Parallel()
	a := startAthenaAgent(t, "[[serve]]\nfarm = \"web\"\norigin = \""+startOrigin(t, "o1").URL+"\"\n"+staticFarmConfig("jobs", "", "app01"))
	for _, path := range []string{"/athena/update/phys?h=www1,o=off", "/athena/update/phys?h=app01,o=off;h=www1,u=down,load1=1"} {
		status, body := a.callAPI(path)
		if status != http.StatusForbidden || !strings.Contains(body, "run 'backhand drain' or 'backhand undrain'") {
			t.Errorf("%s returned %d %q, want 403", path, status, body)
		}
	}
	if got := a.mustCallAPI(serverStatusPath("h=app01," + stateFormat)); got != "app01 on up in\n" {
		t.Errorf("the update was partly applied: %q", got)
	}
	a.waitForBody(serverStatusPath("h=www1,"+stateFormat), "www1 on up in\n")

	peer := &node.Node{
		ID: node.NewID(), Name: "www2", Addr: a.config.Load().Node.Address, State: node.Up, Heard: time.Now(), Interval: time.Second,
		Services: []node.Service{{Farm: "web", Ready: true}},
	}
	f := prepareAgent(t, "{head}\n"+staticFarmConfig("jobs", "", "app01"))
	if err := f.open(Options{}); err != nil {
		t.Fatal(err)
	}
	f.snapshot.Store(node.NewSnapshot(node.Parts{Taken: time.Now(), Self: f.state.ID(), Nodes: []*node.Node{peer}, Live: node.NewLiveSet()}))
	err := f.Agent.athenaAPI.Update("test", []node.Update{{Name: "www2", Stats: []node.Stat{{Name: "load1", Value: 1}}}})
	if err == nil || !strings.Contains(err.Error(), `"www2" is a node and reports its own state: push statistics to the agent on its host`) {
		t.Errorf("updating another node: got %v, want an error that says it reports its own state", err)
	}
	f.run() // and stops
}

func TestAthenaStatisticsOfThisNodeTravelInItsBeats(t *testing.T) {
	t.Parallel()
	a := startAthenaAgent(t, "[[serve]]\nfarm = \"web\"\norigin = \""+startOrigin(t, "o1").URL+"\"\n[gossip]\ninterval = \"100ms\"\n")
	a.mustCallAPI("/athena/update/phys?h=www1,queue=3,load_app=0.5")
	a.eventually(func() error {
		m := a.Snapshot().Farm("web").Self
		if v, ok := m.Pushed("queue"); !ok || v != 3 {
			return fmt.Errorf("queue is %v, %v, want 3, true", v, ok)
		}
		return nil
	})
	var many []string
	for i := range 15 {
		many = append(many, fmt.Sprintf("s%02d=1", i))
	}
	status, body := a.callAPI("/athena/update/phys?h=www1," + strings.Join(many, ","))
	if status != http.StatusBadRequest || !strings.Contains(body, "this node would have 17 statistics, but its beats hold at most 16") {
		t.Errorf("the 17th statistic: got %d %q, want 400", status, body)
	}
	if got := a.mustCallAPI(serverStatusPath("h=www1,f=\"%{queue} %{s00}\"")); got != "3 -\n" {
		t.Errorf("after the rejected update: got %q, want the statistics unchanged", got)
	}
}

// restart stops the agent and starts it again with the same configuration.
func (a *athenaAgent) restart() {
	a.t.Helper()
	a.stop()
	if err := a.waitForExit(); err != nil {
		a.t.Fatal(err)
	}
	a.done = make(chan error, 1)
	if err := a.open(Options{}); err != nil {
		a.t.Fatal(err)
	}
	a.run()
}

func TestAthenaRestartKeepsStates(t *testing.T) {
	t.Parallel()
	a := startAthenaAgent(t, staticFarmConfig("jobs", "", "app01", "app02")+staticFarmConfig("more", "", "app03"))
	a.mustCallAPI("/athena/update/phys?h=app01,o=off,r=disks;h=app02,u=down,load1=3")
	a.mustCallAPI("/athena/update/farm?h=more,o=off")
	a.restart()
	if got := a.mustCallAPI(serverStatusPath(`f="%h %o %u %r %l\n"`)); got != "app01 off up disks -\napp02 on down down -\napp03 on up its farm takes no requests -\n" {
		t.Errorf("got %q", got)
	}
	if got := a.mustCallAPI(farmStatusPath(`f="%h %o\n"`)); got != "jobs on\nmore off\n" {
		t.Errorf("got %q", got)
	}
	if status, body := a.callAPI("/athena/balance?jobs"); status != http.StatusServiceUnavailable {
		t.Errorf("the query returned %d %q, want 503", status, body)
	}
}

func TestAthenaCorruptStateFileIsRenamed(t *testing.T) {
	t.Parallel()
	a := startAthenaAgent(t, staticFarmConfig("jobs", "", "app01"))
	a.mustCallAPI("/athena/update/phys?h=app01,o=off")
	a.stop()
	if err := a.waitForExit(); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(a.dir, "states.json")
	if err := os.WriteFile(file, []byte(`{"physicals": [`), 0o600); err != nil {
		t.Fatal(err)
	}
	a.restart()
	if got := a.mustCallAPI(serverStatusPath(stateFormat)); got != "app01 on up in\n" {
		t.Errorf("got %q", got)
	}
	if text, err := os.ReadFile(file + ".broken"); err != nil || string(text) != `{"physicals": [` {
		t.Errorf("the renamed file contains %q, %v", text, err)
	}
	if !strings.Contains(a.logText(), "renamed a corrupt file") {
		t.Errorf("the log does not mention the renamed file:\n%s", a.logText())
	}
}
