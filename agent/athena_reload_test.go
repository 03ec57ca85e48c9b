package agent

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"backhand/gossip/gossiptest/lab"
)

func TestAthenaReload(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	jobs := staticFarmConfig("jobs", "", "app01", "app02")
	a := startAthenaAgent(t, jobs)
	a.mustCallAPI("/athena/update/phys?h=app01,o=off,load1=2")
	first := a.apiURL

	t.Run("remaining members keep states and statistics, and new ones start fresh", func(t *testing.T) {
		a.reloadConfig(staticFarmConfig("jobs", "", "app01", "app03") + staticFarmConfig("more", "", "app01"))
		if got := a.mustCallAPI(serverStatusPath(`f="%g %h %o %l\n"`)); got != "jobs app01 off 2\njobs app03 on -\nmore app01 off 2\n" {
			t.Errorf("got %q", got)
		}
		if status, _ := a.callAPI("/athena/balance?more"); status != http.StatusServiceUnavailable {
			t.Errorf("a farm whose only member is off returned %d, want 503", status)
		}
	})
	t.Run("another address", func(t *testing.T) {
		a.apiURL = "http://" + freePort(t)
		a.reloadConfig(jobs)
		if got := a.mustCallAPI("/athena/balance?jobs"); got != "app02\n" {
			t.Errorf("chose %q", got)
		}
		a.eventually(func() error {
			if _, _, err := get(first + "/athena/balance?jobs"); err == nil {
				return fmt.Errorf("the old address still responds")
			}
			return nil
		})
	})
	t.Run("from one address to all addresses on the same port, and back", func(t *testing.T) {
		_, p, _ := strings.Cut(strings.TrimPrefix(a.apiURL, "http://"), ":")
		for _, addr := range []string{":" + p, "127.0.0.1:" + p} {
			if err := a.reload(withAthenaAPI(addr, jobs)); err != nil {
				t.Fatal(err)
			}
			if got := a.mustCallAPI("/athena/balance?jobs"); got != "app02\n" {
				t.Errorf("at %s: %q", addr, got)
			}
		}
	})
	t.Run("a port in use changes nothing", func(t *testing.T) {
		taken := listenOn(t, "tcp", "127.0.0.1:0")
		err := a.reload(withAthenaAPI(taken.Addr().String(), staticFarmConfig("jobs", "", "app09")))
		if err == nil || !strings.Contains(err.Error(), "athena: listen "+taken.Addr().String()+": the port is in use") {
			t.Errorf("got %v", err)
		}
		if got := a.mustCallAPI("/athena/balance?jobs"); got != "app02\n" {
			t.Errorf("chose %q", got)
		}
	})
	t.Run("allowed networks", func(t *testing.T) {
		a.reloadConfig("allow_update = [\"10.0.0.0/8\"]\n" + jobs)
		if status, _ := a.callAPI("/athena/update/phys?h=app01,o=on"); status != http.StatusForbidden {
			t.Errorf("an update returned %d, want 403", status)
		}
		a.mustCallAPI("/athena/status/phys?h=app01")
	})
	t.Run("removing [athena] disables the API", func(t *testing.T) {
		if err := a.reload("{head}\n" + jobs); err != nil {
			t.Fatal(err)
		}
		a.eventually(func() error {
			if _, _, err := get(a.apiURL + "/athena/balance?jobs"); err == nil {
				return fmt.Errorf("the API still responds")
			}
			return nil
		})
		a.reloadConfig(jobs)
		if got := a.mustCallAPI(serverStatusPath("h=app01," + stateFormat)); got != "app01 off up in\n" {
			t.Errorf("afterwards app01 is %q, want off up in", got)
		}
	})
}

// Updates must take effect while the agent reloads repeatedly, and a member that is switched off
// must never be chosen.
func TestAthenaReloadDuringUpdates(t *testing.T) {
	lab.Long(t)
	both := []string{staticFarmConfig("jobs", "", "app01", "app02", "here"), staticFarmConfig("jobs", "", "app02", "gone", "here") + staticFarmConfig("more", "", "app02")}
	a := startAthenaAgent(t, both[0])
	a.mustCallAPI("/athena/update/phys?h=app02,o=off")
	done := make(chan struct{})
	var wg sync.WaitGroup
	for i := range 4 {
		wg.Go(func() {
			for n := 0; ; n++ {
				select {
				case <-done:
					return
				default:
				}
				path := fmt.Sprintf("/athena/update/phys?h=here,s%d=%d;h=app02,load1=1", i, n)
				if status, body, err := get(a.apiURL + path); err != nil || status != 200 {
					t.Errorf("updating the permanent members: %d %q, %v", status, body, err)
				}
				path = fmt.Sprintf("/athena/update/phys?h=gone,load1=%d", n)
				if status, body, err := get(a.apiURL + path); err != nil || (status != 200 && status != 404) {
					t.Errorf("updating a member that is added and removed: %d %q, %v", status, body, err)
				}
				if status, body, err := get(a.apiURL + "/athena/balance?jobs,n=9"); err != nil || status != 200 || slices.Contains(strings.Fields(body), "app02") {
					t.Errorf("a query: %d %q, %v", status, body, err)
				}
			}
		})
	}
	for i := range 10 {
		a.reloadConfig(both[(i+1)%2])
	}
	close(done)
	wg.Wait()
	if got := a.mustCallAPI(serverStatusPath("h=app02,g=jobs," + stateFormat)); got != "app02 off up in\n" {
		t.Errorf("got %q", got)
	}
	if got := a.mustCallAPI(serverStatusPath(`h=here,f="%{s0}"`)); got == "" || got == "-\n" {
		t.Errorf("the member's statistics are lost: %q", got)
	}
}

// The agent must accept updates for 1,000 static servers in a single request body.
//
//ci:slow
func TestAthenaThousandUpdatesForAThousandPhysicals(t *testing.T) {
	names := make([]string, 1000)
	var body strings.Builder
	for i := range names {
		names[i] = fmt.Sprintf("app%03d", i)
		fmt.Fprintf(&body, "h=%s&load1=%d&", names[i], i)
	}
	a := startAthenaAgent(t, staticFarmConfig("jobs", "expect_update = \"1m\"", names...))
	for range 3 {
		res, err := http.Post(a.apiURL+"/athena/update/phys", "application/x-www-form-urlencoded", strings.NewReader(strings.TrimSuffix(body.String(), "&")))
		if err != nil {
			t.Fatal(err)
		}
		_ = res.Body.Close()
		if res.StatusCode != http.StatusOK {
			t.Fatalf("got %s, want 200", res.Status)
		}
	}
	if got := a.mustCallAPI(serverStatusPath(`h=app000,h=app999,f="%l %i"`)); got != "0 in\n999 in\n" {
		t.Errorf("got %q", got)
	}
	if got := a.mustCallAPI("/athena/balance?jobs,n=64"); len(strings.Fields(got)) != 64 {
		t.Errorf("chose %q", got)
	}
}
