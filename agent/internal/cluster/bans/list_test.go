package bans

import (
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"testing/synctest"
	"time"

	"backhand/agent/config"
	"backhand/agent/control"
	"backhand/agent/internal/cluster"
	"backhand/agent/internal/cluster/channel"
	"backhand/agent/internal/process/component"
	"backhand/agent/internal/process/component/componenttest"
	"backhand/agent/internal/process/statedir"
	"backhand/gossip/node"
	"backhand/gossip/wire"
	"backhand/status"
)

// testList is the running list of a host without peers.
type testList struct {
	*List
	t          *testing.T
	components *component.List
}

func openStateDir(t *testing.T) *statedir.Dir {
	t.Helper()
	dir, err := statedir.Open(t.TempDir(), time.Now(), componenttest.DiscardLogger)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(dir.Close)
	return dir
}

func startList(t *testing.T, dir *statedir.Dir) testList {
	cfg := new(config.Config)
	peers := cluster.Peers{
		Channel:  channel.New(channel.Config{Keys: func() channel.Keys { return (*wire.Keyring)(nil) }}),
		Matching: func(func(*node.Node) bool) []*node.Node { return nil },
	}
	b := New(Options{
		Self: dir.ID(), Config: func() *config.Config { return cfg }, Peers: peers,
		Tables: &cluster.Tables{
			Peers: peers, Dir: dir, BeginChange: func() (func(), error) { return func() {}, nil },
		},
		Log: componenttest.DiscardLogger, AddEvent: func(status.Event) {},
		Enforce: func(FindFunc) {}, CheckRunning: func() error { return nil },
	})
	return testList{b, t, componenttest.Run(t, cfg, b)}
}

func (b testList) execute(c control.BanCommand) {
	b.t.Helper()
	if _, err := b.Execute(b.t.Context(), c); err != nil {
		b.t.Fatal(err)
	}
}

func (b testList) checkBanned(client string, want bool) {
	b.t.Helper()
	if _, got := b.set.Load().Find(netip.MustParseAddr(client), time.Now()); got != want {
		b.t.Errorf("%s is banned: %v, want %v", client, got, want)
	}
}

func TestBanSurvivesClockStepAndNewProcess(t *testing.T) {
	for name, end := range map[string]func(*component.List){
		"restart":                        (*component.List).Stop,
		"upgrade":                        func(l *component.List) { l.HandOver(nil) },
		"restart after a failed upgrade": (*component.List).Stop,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				dir := openStateDir(t)
				old := startList(t, dir)
				old.execute(control.BanCommand{Address: "203.0.113.7", For: time.Hour})
				if name == "restart after a failed upgrade" {
					old.components.HandOver(nil)()
				}
				// A test cannot step the clock, so it dates the file by a clock that was in 1970.
				text, err := os.ReadFile(filepath.Join(dir.Path(), LocalFile))
				stamp := regexp.MustCompile(`"saved_unix_ms":\d+`)
				if !stamp.Match(text) {
					t.Fatalf("the file has %q, %v", text, err)
				}
				dir.Save(LocalFile, stamp.ReplaceAllString(string(text), `"saved_unix_ms":1`))
				end(old.components)
				startList(t, dir).checkBanned("203.0.113.7", true)
			})
		})
	}
}

func TestOldProcessDoesNotOverwriteBans(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := openStateDir(t)
		old := startList(t, dir)
		old.execute(control.BanCommand{Address: "203.0.113.7", For: time.Hour})
		old.components.HandOver(nil)
		startList(t, dir).execute(control.BanCommand{Address: "203.0.113.8", For: time.Hour})
		old.components.Stop()
		startList(t, dir).checkBanned("203.0.113.8", true)
	})
}
