package agent

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
)

// mirrorTo returns a [[mirror]] table whose target is the given agent.
func mirrorTo(a *athenaAgent) string {
	return fmt.Sprintf("[[mirror]]\nto = %q\nevery = \"500ms\"\n", a.apiURL+"/athena")
}

func TestAthenaMirrorFollowsAnEngineThatIsEnabled(t *testing.T) {
	t.Parallel()
	farms := staticFarmConfig("jobs", "expect_update = \"1m\"", "app01", "app02")
	standby := startAthenaAgent(t, farms)
	main := startAthenaAgent(t, farms+mirrorTo(standby))
	main.mustCallAPI("/athena/update/phys?h=app01,o=off,r=disks;h=app02,load1=2.5")
	main.mustCallAPI("/athena/update/farm?h=jobs,u=down,r=fire")

	main.waitForLog("status 403: mirroring is not enabled")
	if got := standby.mustCallAPI(serverStatusPath(`f="%h %o %l\n"`)); got != "app01 on -\napp02 on -\n" {
		t.Errorf("the standby accepted updates although mirroring is not enabled: %q", got)
	}
	if !strings.Contains(strings.Join(main.View().Warnings, "\n"), "cannot send updates to mirror target "+standby.apiURL+"/athena: status 403") {
		t.Errorf("got warnings %q, want one about status 403 from the mirror target", main.View().Warnings)
	}

	standby.reloadConfig("mirror = true\n" + farms)
	standby.waitForBody(serverStatusPath(`f="%h %o %l %r\n"`), "app01 off - disks\napp02 on 2.5 its farm takes no requests\n")
	standby.waitForBody(farmStatusPath(`f="%h %u %r\n"`), "jobs down fire\n")
	main.mustCallAPI("/athena/update/phys?h=app01,o=on,load1=1")
	main.mustCallAPI("/athena/update/farm?h=jobs,u=up")
	standby.waitForBody(serverStatusPath(`f="%h %o %l\n"`), "app01 on 1\napp02 on 2.5\n")
	main.waitForLog("mirroring works again")
	main.eventually(func() error { // the first query may arrive before the last round has finished
		if got := main.mustCallAPI("/athena/status/engine?f=%M"); !strings.Contains(got, standby.apiURL+"/athena was updated ") ||
			!strings.Contains(got, "with 0 differences") {
			return fmt.Errorf("got %q, want 0 differences", got)
		}
		return nil
	})
	_, metrics := main.get("/backhand/metrics")
	for _, line := range []string{
		`backhand_mirror_up{engine="` + standby.apiURL + `/athena"} 1`,
		`backhand_mirror_differences{engine="` + standby.apiURL + `/athena"} 0`,
	} {
		if !strings.Contains(metrics, line) {
			t.Errorf("the metrics lack %s", line)
		}
	}
}

// waitForLog waits until the agent's log contains the text.
func (a *athenaAgent) waitForLog(text string) {
	a.t.Helper()
	a.eventually(func() error {
		if !strings.Contains(a.logText(), text) {
			return fmt.Errorf("the log does not contain %q:\n%s", text, a.logText())
		}
		return nil
	})
}

func TestAthenaMirrorNamesDifferencesAndAppliesTheRest(t *testing.T) {
	t.Parallel()
	standby := startAthenaAgent(t, "mirror = true\n"+staticFarmConfig("jobs", "", "app01", "app02"))
	main := startAthenaAgent(t, staticFarmConfig("jobs", "", "app01", "app09")+staticFarmConfig("shop", "", "app03")+mirrorTo(standby))
	main.mustCallAPI("/athena/update/phys?h=app01,o=off;h=app09,o=off")
	standby.waitForBody(serverStatusPath(stateFormat), "app01 off up in\napp02 on up in\n")
	main.waitForLog(`farm \"jobs\": member \"app09\" is not configured on the mirror target; ` +
		`farm \"jobs\": member \"app02\" is configured only on the mirror target; ` +
		`farm \"shop\" is not configured on the mirror target`)

	done, err := main.client().MirrorNow(t.Context())
	if err != nil || len(done) != 1 || done[0].Farms != 2 || done[0].Physicals != 3 || done[0].Listed != 2 || done[0].Error != "" ||
		len(done[0].Differences) != 5 {
		t.Errorf("manual mirroring returned %+v, %v", done, err)
	}
	main.reloadConfig(staticFarmConfig("jobs", "", "app01", "app02") + mirrorTo(standby))
	main.waitForLog("now lists all of this agent's farms and physicals")
}

// A reload stops removed mirrors and starts new ones.
func TestMirrorsFollowReloads(t *testing.T) {
	t.Parallel()
	farms := staticFarmConfig("jobs", "", "app01")
	one, two := startAthenaAgent(t, "mirror = true\n"+farms), startAthenaAgent(t, "mirror = true\n"+farms)
	main := startAthenaAgent(t, farms+mirrorTo(one))
	main.mustCallAPI("/athena/update/phys?h=app01,load1=1")
	one.waitForBody(serverStatusPath("f=%l"), "1\n")
	main.reloadConfig(farms + mirrorTo(two))
	main.mustCallAPI("/athena/update/phys?h=app01,load1=2")
	two.waitForBody(serverStatusPath("f=%l"), "2\n")
	if got := one.mustCallAPI(serverStatusPath("f=%l")); got != "1\n" {
		t.Errorf("the removed target has %q, want 1", got)
	}
	main.reloadConfig(farms)
	if n := len(main.mirrors.Summaries(time.Now())); n != 0 {
		t.Errorf("%d mirrors remain, want 0", n)
	}
	main.mustCallAPI("/athena/update/phys?h=app01,load1=3")
	done, err := main.client().MirrorNow(t.Context(), one.apiURL+"/athena", "http://"+freePort(t))
	if err != nil || len(done) != 2 || done[0].Error != "" || !strings.Contains(done[1].Error, "connection refused") {
		t.Errorf("manual mirroring returned %+v, %v", done, err)
	}
	if got := one.mustCallAPI(serverStatusPath("f=%l")); got != "3\n" {
		t.Errorf("after manual mirroring, the target has %q, want 3", got)
	}
	for what, urls := range map[string][]string{
		"no [[mirror]]": nil, "neither http:// nor": {"ftp://x/"}, "too many": make([]string, maxManualMirrors+1),
	} {
		if _, err := main.client().MirrorNow(t.Context(), urls...); err == nil || !strings.Contains(err.Error(), what) {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// The mirror target may be behind a TLS proxy and require a token.
func TestAthenaMirrorGoesOverTLSWithAToken(t *testing.T) {
	t.Parallel()
	dir, farms := t.TempDir(), staticFarmConfig("jobs", "", "app01")
	file := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	const token = "0123456789abcdef"
	standby := startAthenaAgent(t, fmt.Sprintf("mirror = true\ntoken_file = %q\n%s", file("tokens", "main "+token+" mirror\n"), farms))
	to, err := url.Parse(standby.apiURL)
	if err != nil {
		t.Fatal(err)
	}
	front := httptest.NewTLSServer(httputil.NewSingleHostReverseProxy(to))
	t.Cleanup(front.Close)
	ca := file("ca.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: front.Certificate().Raw})))
	mirror := fmt.Sprintf("[[mirror]]\nto = %q\nevery = \"500ms\"\nserver_name = \"example.com\"\n", front.URL+"/athena")

	main := startAthenaAgent(t, farms+mirror)
	main.mustCallAPI("/athena/update/phys?h=app01,o=off")
	main.waitForLog("certificate signed by unknown authority")
	main.reloadConfig(farms + mirror + fmt.Sprintf("ca = %q\n", ca))
	main.waitForLog("status 401")
	main.reloadConfig(farms + mirror + fmt.Sprintf("ca = %q\ntoken_file = %q\n", ca, file("token", token+"\n")))
	standby.waitForBody(serverStatusPath(stateFormat), "app01 off up in\n")
}

// Agents can mirror to each other without serving any requests.
func TestEnginesMirrorToEachOther(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	farms := staticFarmConfig("jobs", "", "app01", "app02")
	one := startAthenaAgent(t, "mirror = true\n"+farms)
	two := startAthenaAgent(t, "mirror = true\n"+farms+mirrorTo(one))
	one.reloadConfig("mirror = true\n" + farms + mirrorTo(two))
	one.mustCallAPI("/athena/update/phys?h=app01,o=off,load1=1")
	two.mustCallAPI("/athena/update/phys?h=app02,u=down,load1=2")
	for _, a := range []*athenaAgent{one, two} {
		a.waitForBody(serverStatusPath(`f="%h %o %u %l\n"`), "app01 off up 1\napp02 on down 2\n")
	}
	one.mustCallAPI("/athena/update/phys?h=app02,u=up")
	two.mustCallAPI("/athena/update/phys?h=app01,o=on")
	for _, a := range []*athenaAgent{one, two} {
		a.waitForBody(serverStatusPath(`f="%h %o %u %l\n"`), "app01 on up 1\napp02 on up 2\n")
	}
}

// An agent can mirror the cluster's states to another agent even if its own configuration has no
// [athena] table.
func TestMirrorWithoutAthena(t *testing.T) {
	t.Parallel()
	farms := staticFarmConfig("jobs", "", "app01")
	standby := startAthenaAgent(t, "mirror = true\n"+farms)
	main := startAgent(t, "{head}\n"+farms+mirrorTo(standby), Options{})
	u := node.Update{Name: "app01", Off: new(true), Why: "disks"}
	if err := main.farmStore.Update(time.Now(), "test", []node.Update{u}); err != nil {
		t.Fatal(err)
	}
	standby.waitForBody(serverStatusPath(`f="%h %o %r"`), "app01 off disks\n")
	if status, _, _ := get(standby.apiURL + "/athena/mirror/phys"); status != http.StatusMethodNotAllowed {
		t.Errorf("GET returned %d, want 405", status)
	}
}
