//go:build long && linux

package e2e

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
)

// mirrorLab has two agents on separate hosts, of which the first mirrors to the second, and a
// client host. The agents are separate clusters and communicate only over HTTP.
type mirrorLab struct {
	t         *testing.T
	expect    string
	program   string
	dir       string
	client    *http.Client
	hosts     [2]*lab.Host
	processes [2]*lab.Process
	files     [2]string
}

const mirroredFarm = `
[[farm]]
name = "reports"
expect_update = %q
member = [
  { name = "app01", url = "http://10.58.4.21:8080" },
  { name = "app02", url = "http://10.58.4.22:8080" },
  { name = "app03", url = "http://10.58.4.23:8080" },
  { name = "app04", url = "http://10.58.4.24:8080" } ]
`

// newMirrorLab creates the lab and writes the configurations of both agents. expect is the value
// for the farm's expect_update setting.
func newMirrorLab(t *testing.T, expect string) *mirrorLab {
	l := lab.New(t, 3)
	m := &mirrorLab{
		t: t, expect: expect, program: agenttest.BuildAgent(t), dir: t.TempDir(), client: l.Host(3).HTTPClient(t), hosts: [2]*lab.Host{l.Host(1), l.Host(2)},
	}
	m.writeConfig(0, "", "[[mirror]]\nto = \"http://10.58.4.2:4446/athena\"\nevery = \"500ms\"\n")
	m.writeConfig(1, "", "")
	return m
}

// writeConfig writes the configuration of agent i. The parameter athena holds settings for the
// [athena] table, and more holds additional tables.
func (m *mirrorLab) writeConfig(i int, athena, more string) {
	m.t.Helper()
	h := m.hosts[i]
	m.files[i] = filepath.Join(m.dir, h.Name+".toml")
	text := fmt.Sprintf("cluster = %[1]q\n[node]\nname = %[1]q\nstate_dir = %q\n[athena]\nlisten = \"%s:4446\"\nallow = [\"10.58.4.0/24\"]\n%s%s%s",
		h.Name, filepath.Join(m.dir, h.Name), h.Addr, athena, fmt.Sprintf(mirroredFarm, m.expect), more)
	if err := os.WriteFile(m.files[i], []byte(text), 0o600); err != nil {
		m.t.Fatal(err)
	}
}

func (m *mirrorLab) start(i int) {
	m.t.Helper()
	m.processes[i] = m.hosts[i].Start(m.t, m.program, "run", "--config", m.files[i])
	m.waitForLog(i, "running")
}

// kill stops an agent without a graceful shutdown.
func (m *mirrorLab) kill(i int) {
	m.t.Helper()
	if err := m.processes[i].Signal(syscall.SIGKILL); err != nil {
		m.t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(m.t.Context(), 10*time.Second)
	defer cancel()
	_ = m.processes[i].Wait(ctx) // the error is the signal
}

func (m *mirrorLab) waitForLog(i int, text string) {
	m.t.Helper()
	ctx, cancel := context.WithTimeout(m.t.Context(), 10*time.Second)
	defer cancel()
	if err := m.processes[i].WaitFor(ctx, text); err != nil {
		m.t.Fatal(err)
	}
}

func (m *mirrorLab) callAPI(i int, path string) (int, string, error) {
	res, err := m.client.Get(fmt.Sprintf("http://%s:4446/athena/%s", m.hosts[i].Addr, path))
	if err != nil {
		return 0, "", err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	return res.StatusCode, string(body), err
}

// sendUpdate sends an update to an agent.
func (m *mirrorLab) sendUpdate(i int, update string) {
	m.t.Helper()
	if status, body, err := m.callAPI(i, update); err != nil || status != http.StatusOK {
		m.t.Fatalf("%s returned %d %q, %v, want 200", update, status, body, err)
	}
}

// waitForStates waits until agent i reports the wanted states for all static servers.
func (m *mirrorLab) waitForStates(i int, want string) {
	m.t.Helper()
	lab.Eventually(m.t, 10*time.Second, func() error {
		return m.checkStates(i, want)
	})
}

// checkStates returns an error unless agent i reports the wanted states for all static servers.
func (m *mirrorLab) checkStates(i int, want string) error {
	_, got, err := m.callAPI(i, "status/phys?E"+url.PathEscape(`f="%h %o %u %i %l\n"`))
	if err == nil && got != want {
		err = fmt.Errorf("%s knows\n%s, want\n%s", m.hosts[i].Name, got, want)
	}
	return err
}

// updateUntil sends an update to the primary agent repeatedly, as a monitoring program would,
// until agent i reports the wanted states.
func (m *mirrorLab) updateUntil(i int, update, want string) {
	m.t.Helper()
	lab.Eventually(m.t, 10*time.Second, func() error {
		m.sendUpdate(0, update)
		return m.checkStates(i, want)
	})
}

// waitForChoice waits until a balance query to agent i returns exactly the given members.
func (m *mirrorLab) waitForChoice(i int, want ...string) {
	m.t.Helper()
	lab.Eventually(m.t, 10*time.Second, func() error {
		status, got, err := m.callAPI(i, "balance?reports,n=8")
		if err != nil {
			return err
		}
		names := strings.Fields(got)
		slices.Sort(names)
		if status != http.StatusOK || !slices.Equal(names, want) {
			return fmt.Errorf("%s chooses from %d %q, want %q", m.hosts[i].Name, status, names, want)
		}
		return nil
	})
}

// A secondary agent must learn the members' states and statistics through mirroring alone, as
// mod_athena documents. The secondary gets no direct updates, and expect_update expires before
// mirroring starts. So only mirrored data can change a member's state on the secondary from "out"
// to "in".
func TestAthena19MirrorFeedsASecondEngineOverHTTPOnly(t *testing.T) {
	m := newMirrorLab(t, "3s")
	m.start(0)
	m.waitForLog(0, "connection refused") // the target is down
	m.start(1)
	const push = "update/phys?h=app01,load1=0.5;h=app02,load1=1.5;h=app03,load1=2.5;h=app04,load1=3.5"
	m.sendUpdate(0, push)
	m.sendUpdate(0, "update/phys?h=app02,o=off,r=disks;h=app03,u=down,r=net")

	// The secondary agent must reject the mirrored data, because its configuration does not enable
	// mirroring.
	lab.Eventually(t, 10*time.Second, func() error {
		_, got, err := m.callAPI(0, "status/engine?f=%M")
		if err == nil && !strings.Contains(got, "status 403: mirroring is not enabled") {
			err = fmt.Errorf("the primary reports %q, want status 403", got)
		}
		return err
	})
	m.updateUntil(1, push, "app01 on up out -\napp02 on up out -\napp03 on up out -\napp04 on up out -\n")

	m.writeConfig(1, "mirror = true\n", "")
	if out, err := m.hosts[1].Command(t.Context(), m.program, "reload", "--config", m.files[1]).CombinedOutput(); err != nil {
		t.Fatalf("reload: %v: %s", err, out)
	}
	all := "app01 on up in 0.5\napp02 off up in 1.5\napp03 on down in 2.5\napp04 on up in 3.5\n"
	m.updateUntil(1, push, all)
	m.waitForLog(0, "mirroring works again")
	m.waitForChoice(0, "app01", "app04")
	m.updateUntil(1, push, all) // a moment before the primary is killed

	m.kill(0)
	m.waitForChoice(1, "app01", "app04")
	if err := m.checkStates(1, all); err != nil {
		t.Error(err)
	}

	m.start(0) // the primary returns with its saved states and learns nothing else from the target
	m.sendUpdate(0, "update/phys?h=app02,o=on")
	m.updateUntil(1, strings.Replace(push, "3.5", "0", 1), "app01 on up in 0.5\napp02 on up in 1.5\napp03 on down in 2.5\napp04 on up in 0\n")
	m.waitForChoice(1, "app01", "app02", "app04")
}

func TestAthena19MirrorSurvivesTargetOutage(t *testing.T) {
	m := newMirrorLab(t, "30s")
	m.writeConfig(1, "mirror = true\n", "")
	m.start(1)
	m.start(0)
	m.sendUpdate(0, "update/phys?h=app01,o=off,load1=0.5")
	m.waitForStates(1, "app01 off up in 0.5\napp02 on up in -\napp03 on up in -\napp04 on up in -\n")

	m.kill(1)
	m.sendUpdate(0, "update/phys?h=app01,o=on;h=app02,o=off,load1=1;h=app03,load1=2")
	m.waitForLog(0, "cannot send updates to the mirror target")
	m.start(1) // it has its saved states, and the full sync restores the rest
	m.waitForStates(1, "app01 on up in 0.5\napp02 off up in 1\napp03 on up in 2\napp04 on up in -\n")
	m.waitForLog(0, "mirroring works again")
	if out := m.processes[0].Output(); strings.Count(out, "cannot send updates to the mirror target") > 1 {
		t.Errorf("the outage is logged more than once:\n%s", out)
	}
}
