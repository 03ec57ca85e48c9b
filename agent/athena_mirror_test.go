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
func mirrorTo(a *asked) string {
	return fmt.Sprintf("[[mirror]]\nto = %q\nevery = \"500ms\"\n", a.engine+"/athena")
}

func TestAthenaMirrorFollowsAnEngineThatIsEnabled(t *testing.T) {
	t.Parallel()
	farms := physes("jobs", "expect_update = \"1m\"", "app01", "app02")
	standby := startAsked(t, farms)
	main := startAsked(t, farms+mirrorTo(standby))
	main.good("/athena/update/phys?h=app01,o=off,r=disks;h=app02,load1=2.5")
	main.good("/athena/update/farm?h=jobs,u=down,r=fire")

	main.logs("status 403: mirroring is not enabled")
	if got := standby.good(phys(`f="%h %o %l\n"`)); got != "app01 on -\napp02 on -\n" {
		t.Errorf("the standby accepted updates although mirroring is not enabled: %q", got)
	}
	if !strings.Contains(strings.Join(main.View().Warnings, "\n"), "cannot send updates to mirror target "+standby.engine+"/athena: status 403") {
		t.Errorf("got warnings %q, want one about status 403 from the mirror target", main.View().Warnings)
	}

	standby.rewrite("mirror = true\n" + farms)
	standby.says(phys(`f="%h %o %l %r\n"`), "app01 off - disks\napp02 on 2.5 its farm takes no requests\n")
	standby.says(farmsSay(`f="%h %u %r\n"`), "jobs down fire\n")
	main.good("/athena/update/phys?h=app01,o=on,load1=1")
	main.good("/athena/update/farm?h=jobs,u=up")
	standby.says(phys(`f="%h %o %l\n"`), "app01 on 1\napp02 on 2.5\n")
	main.logs("mirroring works again")
	main.eventually(func() error { // the first query may arrive before the last round has finished
		if got := main.good("/athena/status/engine?f=%M"); !strings.Contains(got, standby.engine+"/athena was updated ") ||
			!strings.Contains(got, "with 0 differences") {
			return fmt.Errorf("got %q, want 0 differences", got)
		}
		return nil
	})
	_, metrics := main.get("/backhand/metrics")
	for _, line := range []string{
		`backhand_mirror_up{engine="` + standby.engine + `/athena"} 1`,
		`backhand_mirror_differences{engine="` + standby.engine + `/athena"} 0`,
	} {
		if !strings.Contains(metrics, line) {
			t.Errorf("the metrics lack %s", line)
		}
	}
}

// The logs helper waits until the agent's log contains the text.
func (a *asked) logs(text string) {
	a.t.Helper()
	a.eventually(func() error {
		if !strings.Contains(a.logged(), text) {
			return fmt.Errorf("the log does not contain %q:\n%s", text, a.logged())
		}
		return nil
	})
}

func TestAthenaMirrorNamesDifferencesAndAppliesTheRest(t *testing.T) {
	t.Parallel()
	standby := startAsked(t, "mirror = true\n"+physes("jobs", "", "app01", "app02"))
	main := startAsked(t, physes("jobs", "", "app01", "app09")+physes("shop", "", "app03")+mirrorTo(standby))
	main.good("/athena/update/phys?h=app01,o=off;h=app09,o=off")
	standby.says(phys(standing), "app01 off up in\napp02 on up in\n")
	main.logs(`farm \"jobs\": member \"app09\" is not configured on the mirror target; ` +
		`farm \"jobs\": member \"app02\" is configured only on the mirror target; ` +
		`farm \"shop\" is not configured on the mirror target`)

	done, err := main.client().MirrorNow(t.Context())
	if err != nil || len(done) != 1 || done[0].Farms != 2 || done[0].Physicals != 3 || done[0].Listed != 2 || done[0].Error != "" ||
		len(done[0].Differences) != 5 {
		t.Errorf("manual mirroring returned %+v, %v", done, err)
	}
	main.rewrite(physes("jobs", "", "app01", "app02") + mirrorTo(standby))
	main.logs("now lists all of this agent's farms and physicals")
}

// A reload stops removed mirrors and starts new ones.
func TestMirrorsFollowReloads(t *testing.T) {
	t.Parallel()
	farms := physes("jobs", "", "app01")
	one, two := startAsked(t, "mirror = true\n"+farms), startAsked(t, "mirror = true\n"+farms)
	main := startAsked(t, farms+mirrorTo(one))
	main.good("/athena/update/phys?h=app01,load1=1")
	one.says(phys("f=%l"), "1\n")
	main.rewrite(farms + mirrorTo(two))
	main.good("/athena/update/phys?h=app01,load1=2")
	two.says(phys("f=%l"), "2\n")
	if got := one.good(phys("f=%l")); got != "1\n" {
		t.Errorf("the removed target has %q, want 1", got)
	}
	main.rewrite(farms)
	if n := len(main.mirrors.Summaries(time.Now())); n != 0 {
		t.Errorf("%d mirrors remain, want 0", n)
	}
	main.good("/athena/update/phys?h=app01,load1=3")
	done, err := main.client().MirrorNow(t.Context(), one.engine+"/athena", "http://"+freePort(t))
	if err != nil || len(done) != 2 || done[0].Error != "" || !strings.Contains(done[1].Error, "connection refused") {
		t.Errorf("manual mirroring returned %+v, %v", done, err)
	}
	if got := one.good(phys("f=%l")); got != "3\n" {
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
	dir, farms := t.TempDir(), physes("jobs", "", "app01")
	file := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	const token = "0123456789abcdef"
	standby := startAsked(t, fmt.Sprintf("mirror = true\ntoken_file = %q\n%s", file("tokens", "main "+token+" mirror\n"), farms))
	to, err := url.Parse(standby.engine)
	if err != nil {
		t.Fatal(err)
	}
	front := httptest.NewTLSServer(httputil.NewSingleHostReverseProxy(to))
	t.Cleanup(front.Close)
	ca := file("ca.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: front.Certificate().Raw})))
	mirror := fmt.Sprintf("[[mirror]]\nto = %q\nevery = \"500ms\"\nserver_name = \"example.com\"\n", front.URL+"/athena")

	main := startAsked(t, farms+mirror)
	main.good("/athena/update/phys?h=app01,o=off")
	main.logs("certificate signed by unknown authority")
	main.rewrite(farms + mirror + fmt.Sprintf("ca = %q\n", ca))
	main.logs("status 401")
	main.rewrite(farms + mirror + fmt.Sprintf("ca = %q\ntoken_file = %q\n", ca, file("token", token+"\n")))
	standby.says(phys(standing), "app01 off up in\n")
}

// Agents can mirror to each other without serving any requests.
func TestEnginesMirrorToEachOther(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	farms := physes("jobs", "", "app01", "app02")
	one := startAsked(t, "mirror = true\n"+farms)
	two := startAsked(t, "mirror = true\n"+farms+mirrorTo(one))
	one.rewrite("mirror = true\n" + farms + mirrorTo(two))
	one.good("/athena/update/phys?h=app01,o=off,load1=1")
	two.good("/athena/update/phys?h=app02,u=down,load1=2")
	for _, a := range []*asked{one, two} {
		a.says(phys(`f="%h %o %u %l\n"`), "app01 off up 1\napp02 on down 2\n")
	}
	one.good("/athena/update/phys?h=app02,u=up")
	two.good("/athena/update/phys?h=app01,o=on")
	for _, a := range []*asked{one, two} {
		a.says(phys(`f="%h %o %u %l\n"`), "app01 on up 1\napp02 on up 2\n")
	}
}

// An agent can mirror the cluster's states to another agent even if its own configuration has no
// [athena] table.
func TestMirrorWithoutAthena(t *testing.T) {
	t.Parallel()
	farms := physes("jobs", "", "app01")
	standby := startAsked(t, "mirror = true\n"+farms)
	main := start(t, "{head}\n"+farms+mirrorTo(standby), Options{})
	u := node.Update{Name: "app01", Off: new(true), Why: "disks"}
	if err := main.farmStore.Update(time.Now(), "test", []node.Update{u}); err != nil {
		t.Fatal(err)
	}
	standby.says(phys(`f="%h %o %r"`), "app01 off disks\n")
	if status, _, _ := get(standby.engine + "/athena/mirror/phys"); status != http.StatusMethodNotAllowed {
		t.Errorf("GET returned %d, want 405", status)
	}
}
