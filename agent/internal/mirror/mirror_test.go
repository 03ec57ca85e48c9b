package mirror

import (
	"context"
	"errors"
	"log/slog"
	"net/url"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"backhand/agent/config"
	"backhand/agent/farm"
	"backhand/agent/internal/component/componenttest"
	"backhand/gossip/node"
	"backhand/status/athena"
)

// hearer is a mirror target that records what it receives.
type hearer struct {
	mu    sync.Mutex
	told  []string // the names in each update
	looks int      // the number of idle polls
	reply athena.Told
	err   error
}

func (h *hearer) Tell(_ context.Context, said []node.Said) (athena.Told, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(said) == 0 {
		h.looks++
		return h.reply, h.err
	}
	var names []string
	for _, v := range said {
		names = append(names, v.Name)
	}
	h.told = append(h.told, strings.Join(names, " "))
	return h.reply, h.err
}

// The heard method returns the updates received since its last call, separated by " | ".
func (h *hearer) heard() string {
	synctest.Wait()
	h.mu.Lock()
	defer h.mu.Unlock()
	all := strings.Join(h.told, " | ")
	h.told = nil
	return all
}

func (h *hearer) answers(reply athena.Told, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.reply, h.err = reply, err
}

// startMirror mirrors to a recording target every 2 s until the test ends.
func startMirror(t *testing.T) (*mirror, *hearer, *componenttest.Buffer) {
	t.Helper()
	log := &componenttest.Buffer{}
	store, err := farm.New(farm.Config{Self: node.NewID(), Log: slog.New(slog.DiscardHandler), Start: time.Now(), Layout: farm.Layout{
		Farms: []farm.FarmEntry{{Name: "jobs", Members: []farm.MemberEntry{{Name: "app01"}, {Name: "app02"}}}},
	}})
	if err != nil {
		t.Fatal(err)
	}
	h := &hearer{reply: athena.Told{Engine: "first"}}
	m := &mirror{
		conf: config.Mirror{To: &url.URL{Scheme: "http", Host: "standby"}, Every: 2 * time.Second}, target: h, closeIdleConns: func() {},
		store: store, log: slog.New(slog.NewTextHandler(log, nil)),
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		m.run(ctx)
		close(ended)
	}()
	t.Cleanup(func() {
		cancel()
		<-ended
	})
	return m, h, log
}

// textOf returns the log so far.
func textOf(l *componenttest.Buffer) string {
	synctest.Wait()
	return l.String()
}

// push pushes a statistic for a static server.
func (m *mirror) push(t *testing.T, name string) {
	t.Helper()
	u := node.Update{Name: name, Stats: []node.Stat{{Name: "load", Value: 1}}}
	if err := m.store.Update(time.Now(), "test", []node.Update{u}); err != nil {
		t.Fatal(err)
	}
}

const everything = "jobs app01 app02"

func TestMirrorSendsFullStateThenChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, h, _ := startMirror(t)
		if got := h.heard(); got != everything {
			t.Errorf("first update: got %q, want the full state", got)
		}
		m.push(t, "app02")
		time.Sleep(time.Second)
		if got := h.heard(); got != "" {
			t.Errorf("before the interval has passed: got %q, want nothing", got)
		}
		time.Sleep(2 * time.Second)
		if got := h.heard(); got != "app02" {
			t.Errorf("after a change: got %q, want app02", got)
		}
		time.Sleep(4 * time.Minute)
		if got := h.heard(); got != "" {
			t.Errorf("without changes: got %q, want nothing", got)
		}
		time.Sleep(time.Minute)
		if got := h.heard(); got != everything {
			t.Errorf("after five minutes: got %q, want the full state", got)
		}
		m.requestFullSync() // as a reload does
		time.Sleep(2 * time.Second)
		if got := h.heard(); got != everything {
			t.Errorf("after a reload: got %q, want the full state", got)
		}
	})
}

func TestMirrorToleratesTargetOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, h, log := startMirror(t)
		_ = h.heard()
		h.answers(athena.Told{}, errors.New("connection refused"))
		m.push(t, "app01")
		time.Sleep(5 * time.Minute)
		times := strings.Split(h.heard(), " | ")
		if n := len(times); n < 58 || n > 63 || times[0] != "app01" || times[1] != everything {
			t.Errorf("got %d attempts in 5 minutes, starting with %q; want about 60, with app01 and then the full state", n, times[:2])
		}
		if s := m.state(); s.err == nil || s.failures != uint64(len(times)) {
			t.Errorf("got %d failures and error %v, want one failure per attempt", s.failures, s.err)
		}
		h.answers(athena.Told{}, errors.New("403: mirroring is not enabled"))
		time.Sleep(2 * time.Minute)
		_ = h.heard()
		h.answers(athena.Told{Engine: "first"}, nil)
		time.Sleep(10 * time.Second)
		if got := h.heard(); got != everything {
			t.Errorf("after the outage: got %q, want the full state", got)
		}
		m.push(t, "app01")
		time.Sleep(2 * time.Second)
		if got := h.heard(); got != "app01" || m.state().err != nil {
			t.Errorf("next update: got %q, %v, want app01", got, m.state().err)
		}
		text := textOf(log)
		if strings.Count(text, "cannot send updates") != 2 || !strings.Contains(text, "connection refused") || !strings.Contains(text, "not enabled") || strings.Count(text, "level=WARN") != 2 || strings.Count(text, "mirroring works again") != 1 {
			t.Errorf("want two warnings and one recovery message, got:\n%s", text)
		}
	})
}

func TestFirstErrorDoesNotHideTheNext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, target, log := startMirror(t)
		for _, text := range []string{"handshake timeout", "unknown authority", "connection reset"} {
			target.answers(athena.Told{}, errors.New(text))
			m.push(t, "app01")
			time.Sleep(2 * maxRetryDelay)
		}
		if got := textOf(log); !strings.Contains(got, "unknown authority") || strings.Contains(got, "reset") {
			t.Errorf("the log must have the first two errors only:\n%s", got)
		}
	})
}

func TestMirrorResyncsRestartedTarget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, h, _ := startMirror(t)
		_ = h.heard()
		h.answers(athena.Told{Engine: "second"}, nil)
		m.push(t, "app01")
		time.Sleep(4 * time.Second)
		if got := h.heard(); got != "app01 | "+everything {
			t.Errorf("got %q, want app01 and then the full state", got)
		}
		time.Sleep(time.Minute)
		if got := h.heard(); got != "" {
			t.Errorf("afterwards: got %q, want nothing", got)
		}
	})
}

func TestMirrorPollsTargetWhileIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, h, _ := startMirror(t)
		_ = h.heard()
		h.answers(athena.Told{Engine: "second"}, nil)
		time.Sleep(idlePollInterval + 4*time.Second)
		if got := h.heard(); got != everything || h.looks != 1 {
			t.Errorf("the restarted target got %q within %v, after %d polls; want the full state after 1", got, idlePollInterval, h.looks)
		}
		h.answers(athena.Told{}, errors.New("connection refused"))
		time.Sleep(idlePollInterval + 2*time.Second)
		if m.state().err == nil {
			t.Errorf("the outage is not detected after %v", idlePollInterval)
		}
	})
}

func TestMirrorLogsDifferencesWhenTheyChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, h, log := startMirror(t)
		_ = h.heard()
		h.answers(athena.Told{Engine: "first", Differences: []string{`physical "app01" is not listed here`}}, nil)
		m.push(t, "app01")
		time.Sleep(4 * time.Second)
		if got := h.heard(); got != "app01 | "+everything {
			t.Errorf("after a new difference: got %q, want app01 and then the full state", got)
		}
		// While the two configurations differ, the mirror resends its full state every 30 s, so
		// that it notices soon when the target's configuration is corrected.
		time.Sleep(100 * time.Second)
		if got := h.heard(); got != strings.Join([]string{everything, everything, everything}, " | ") {
			t.Errorf("while the configurations differ: got %q, want the full state three times", got)
		}
		if n := strings.Count(textOf(log), "configuration differs"); n != 1 || !strings.Contains(textOf(log), `physical \"app01\" is not listed here`) {
			t.Errorf("the difference was logged %d times, want once:\n%s", n, textOf(log))
		}
		h.answers(athena.Told{Engine: "first"}, nil)
		time.Sleep(time.Minute)
		if n := strings.Count(textOf(log), "now lists all of this agent's farms and physicals"); n != 1 || len(m.state().differences) != 0 {
			t.Errorf("the fix was logged %d times, want once:\n%s", n, textOf(log))
		}
	})
}
