package agent

import (
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"backhand/agent/agenttest"
	"backhand/agent/control"
	"backhand/agent/internal/deploy"
	"backhand/agent/internal/deploy/rollout"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
	"backhand/proxy/route"
	"backhand/status"
)

// The agent starts from the state directory of a release (see golden_test.go), which is then
// removed. What the agent writes in its place must have all keys and values, and the same modes.
func TestStateDirsOfReleases(t *testing.T) {
	lab.Long(t)
	for _, release := range []string{"1.3", "1.7", "1.8", "1.9", "1.10"} {
		t.Run(release, func(t *testing.T) { checkStateDir(t, release) })
	}
}

func checkStateDir(t *testing.T, release string) {
	defer syscall.Umask(syscall.Umask(0o022))
	agenttest.StartNameServer(t).Set("pods.test", "127.0.0.1", "127.0.0.2")
	r, f := restoreRecording(t, release), prepareAgent(t, "")
	f.file, f.dir = r.dir+"/backhand.toml", r.stateDir
	listenOn(t, "tcp", r.adapt("127.0.0.1:21008")) // the origin
	r.must(f.open(Options{}))
	f.run()
	r.wantCertificate()
	self := f.self.Load()
	got := fmt.Sprintln(self.ID, self.Stats.Speed, self.State, self.By, self.Why, self.Labels)
	want := fmt.Sprintln(strings.TrimSpace(r.files["id"].Text), strings.TrimSuffix(strings.TrimSpace(r.files["speed"].Text), ".0"),
		"draining root@www1 new disk", []node.Label{{Key: "rack", Value: "r1"}, {Key: "version", Value: "v2"}})
	if got != want {
		t.Errorf("the node is %s, want %s", got, want)
	}
	if bans, err := f.client().Bans(t.Context()); len(bans) != 2 || bans[0].Reason != "scraper" || bans[0].Note != "" {
		t.Errorf("the bans are %+v, %v", bans, err)
	}
	r.wantOverride("blue=30 web=70")
	wantRoundTrip[rollout.Record](r, r.files[deploy.StateFile].Text)
	wantRoundTrip[[]rollout.Identity](r, r.files[deploy.RosterFile].Text)
	wantRoundTrip[stateChange](r, r.files[stateChangeFile].Text)

	// Changes make the agent encode the files again.
	_, err := f.client().Command(t.Context(), control.Command{Do: "undrain"})
	r.must(err)
	_, err = f.client().Command(t.Context(), control.Command{Do: "drain", Reason: "new disk", User: "root", Force: true})
	r.must(err)
	_, err = f.client().Ban(t.Context(), control.BanCommand{Address: "198.51.100.2", For: time.Hour})
	r.must(err)
	_, err = f.client().Split(t.Context(), control.SplitCommand{Route: "shop", Shares: "blue=30 web=70", User: "root", Force: true})
	r.must(err)
	r.must(os.Rename(r.stateDir, r.dir+"/removed"))
	f.reloadMu.Lock()
	f.components.Repair()
	f.reloadMu.Unlock()
	f.eventually(func() error { return r.checkMode(control.Socket) })
	f.stopAndWait()

	for name, file := range r.files {
		text, _ := os.ReadFile(filepath.Join(r.stateDir, name)) // checkMode reports a missing file
		switch name {
		case control.Socket, "deployment_process": // the latter belongs to the deploy command
			continue
		case "agent_check": // a marker that is no longer read
			continue
		case "acme/_.other.test.json": // not configured here; package acme tests it
			continue
		case "acme", "acme/ca", "reserve":
		case "boot":
			r.wantValues(name, fmt.Sprintln(self.Boot), string(text), "")
		case "lock":
			r.wantValues(name, strconv.Itoa(os.Getpid())+"\n", string(text), "")
		case "splits", "split_routes":
			r.wantValues(name, file.Text, string(text), "saved_unix_ms|counter")
		case "peers.json", "events.jsonl": // an event that was open ends with the start
			r.wantValues(name, file.Text, string(text), "heard|until")
		default:
			r.wantValues(name, file.Text, string(text), "saved_unix_ms|expires_ms|keep_ms|written|tries.next")
		}
		if err := r.checkMode(name); err != nil {
			t.Error(err)
		}
	}
}

func (r *recording) checkMode(name string) error {
	info, err := os.Stat(filepath.Join(r.stateDir, name))
	if err == nil && !strings.EqualFold(info.Mode().String(), r.files[name].Mode) {
		err = fmt.Errorf("%s has the mode %v, want %s", name, info.Mode(), r.files[name].Mode)
	}
	return err
}

// wantCertificate checks that the agent serves the certificate that the release has ordered.
func (r *recording) wantCertificate() {
	r.t.Helper()
	conn, err := tls.DialWithDialer(&net.Dialer{Timeout: time.Minute}, "tcp", r.adapt("127.0.0.1:21002"),
		&tls.Config{ServerName: "www.example.test", InsecureSkipVerify: true})
	r.must(err)
	defer conn.Close()
	served := base64.StdEncoding.EncodeToString(conn.ConnectionState().PeerCertificates[0].Raw)
	if !strings.Contains(strings.ReplaceAll(r.files["acme/www.example.test.json"].Text, `\n`, ""), served) {
		r.t.Error("the agent does not serve the stored certificate")
	}
}

func (r *recording) wantOverride(shares string) {
	r.t.Helper()
	view, err := control.NewClient(r.stateDir).View(r.t.Context())
	r.must(err)
	i := slices.IndexFunc(view.Routes, func(v status.RouteView) bool { return v.Name == "shop" })
	if got := route.Split(view.Routes[i].Split.Shares).String(); got != shares {
		r.t.Errorf("the shares are %s, want %s", got, shares)
	}
}
