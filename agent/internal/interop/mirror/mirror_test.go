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

	"backhand/agent/athena"
	"backhand/agent/config"
	"backhand/agent/internal/interop/farmstore"
	"backhand/agent/internal/process/component/componenttest"
	"backhand/gossip/node"
)

// fakeTarget is a mirror target that records what it receives.
type fakeTarget struct {
	mu      sync.Mutex
	updates []string // the names in each update
	polls   int      // the number of idle polls
	reply   athena.MirrorResult
	err     error
}

func (h *fakeTarget) Send(_ context.Context, said []node.MirroredState) (athena.MirrorResult, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(said) == 0 {
		h.polls++
		return h.reply, h.err
	}
	var names []string
	for _, v := range said {
		names = append(names, v.Name)
	}
	h.updates = append(h.updates, strings.Join(names, " "))
	return h.reply, h.err
}

// takeUpdates returns the updates received since its last call, separated by " | ".
func (h *fakeTarget) takeUpdates() string {
	synctest.Wait()
	h.mu.Lock()
	defer h.mu.Unlock()
	all := strings.Join(h.updates, " | ")
	h.updates = nil
	return all
}

func (h *fakeTarget) setReply(reply athena.MirrorResult, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.reply, h.err = reply, err
}

// startMirror mirrors to a recording target every 2 s until the test ends.
func startMirror(t *testing.T) (*mirror, *fakeTarget, *componenttest.Buffer) {
	t.Helper()
	log := &componenttest.Buffer{}
	store, err := farmstore.New(farmstore.Config{Self: node.NewID(), Log: slog.New(slog.DiscardHandler), Start: time.Now(), Layout: farmstore.Layout{
		Farms: []farmstore.FarmEntry{{Name: "jobs", Members: []farmstore.MemberEntry{{Name: "app01"}, {Name: "app02"}}}},
	}})
	if err != nil {
		t.Fatal(err)
	}
	h := &fakeTarget{reply: athena.MirrorResult{Engine: "first"}}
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

// logText returns the log so far.
func logText(l *componenttest.Buffer) string {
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

const allNames = "jobs app01 app02"

func TestMirrorSendsFullStateThenChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, h, _ := startMirror(t)
		if got := h.takeUpdates(); got != allNames {
			t.Errorf("first update: got %q, want the full state", got)
		}
		m.push(t, "app02")
		time.Sleep(time.Second)
		if got := h.takeUpdates(); got != "" {
			t.Errorf("before the interval has passed: got %q, want nothing", got)
		}
		time.Sleep(2 * time.Second)
		if got := h.takeUpdates(); got != "app02" {
			t.Errorf("after a change: got %q, want app02", got)
		}
		time.Sleep(4 * time.Minute)
		if got := h.takeUpdates(); got != "" {
			t.Errorf("without changes: got %q, want nothing", got)
		}
		time.Sleep(time.Minute)
		if got := h.takeUpdates(); got != allNames {
			t.Errorf("after five minutes: got %q, want the full state", got)
		}
		m.requestFullSync() // as a reload does
		time.Sleep(2 * time.Second)
		if got := h.takeUpdates(); got != allNames {
			t.Errorf("after a reload: got %q, want the full state", got)
		}
	})
}

func TestMirrorToleratesTargetOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, h, log := startMirror(t)
		_ = h.takeUpdates()
		h.setReply(athena.MirrorResult{}, errors.New("connection refused"))
		m.push(t, "app01")
		time.Sleep(5 * time.Minute)
		times := strings.Split(h.takeUpdates(), " | ")
		if n := len(times); n < 58 || n > 63 || times[0] != "app01" || times[1] != allNames {
			t.Errorf("got %d attempts in 5 minutes, starting with %q; want about 60, with app01 and then the full state", n, times[:2])
		}
		if s := m.state(); s.err == nil || s.failures != uint64(len(times)) {
			t.Errorf("got %d failures and error %v, want one failure per attempt", s.failures, s.err)
		}
		h.setReply(athena.MirrorResult{}, errors.New("403: mirroring is not enabled"))
		time.Sleep(2 * time.Minute)
		_ = h.takeUpdates()
		h.setReply(athena.MirrorResult{Engine: "first"}, nil)
		time.Sleep(10 * time.Second)
		if got := h.takeUpdates(); got != allNames {
			t.Errorf("after the outage: got %q, want the full state", got)
		}
		m.push(t, "app01")
		time.Sleep(2 * time.Second)
		if got := h.takeUpdates(); got != "app01" || m.state().err != nil {
			t.Errorf("next update: got %q, %v, want app01", got, m.state().err)
		}
		text := logText(log)
		if strings.Count(text, "cannot send updates") != 2 || !strings.Contains(text, "connection refused") || !strings.Contains(text, "not enabled") || strings.Count(text, "level=WARN") != 2 || strings.Count(text, "mirroring works again") != 1 {
			t.Errorf("want two warnings and one recovery message, got:\n%s", text)
		}
	})
}

func TestFirstErrorDoesNotHideTheNext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, target, log := startMirror(t)
		for _, text := range []string{"handshake timeout", "unknown authority", "connection reset"} {
			target.setReply(athena.MirrorResult{}, errors.New(text))
			m.push(t, "app01")
			time.Sleep(2 * maxRetryDelay)
		}
		if got := logText(log); !strings.Contains(got, "unknown authority") || strings.Contains(got, "reset") {
			t.Errorf("the log must have the first two errors only:\n%s", got)
		}
	})
}

func TestMirrorResyncsRestartedTarget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, h, _ := startMirror(t)
		_ = h.takeUpdates()
		h.setReply(athena.MirrorResult{Engine: "second"}, nil)
		m.push(t, "app01")
		time.Sleep(4 * time.Second)
		if got := h.takeUpdates(); got != "app01 | "+allNames {
			t.Errorf("got %q, want app01 and then the full state", got)
		}
		time.Sleep(time.Minute)
		if got := h.takeUpdates(); got != "" {
			t.Errorf("afterwards: got %q, want nothing", got)
		}
	})
}

func TestMirrorPollsTargetWhileIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, h, _ := startMirror(t)
		_ = h.takeUpdates()
		h.setReply(athena.MirrorResult{Engine: "second"}, nil)
		time.Sleep(idlePollInterval + 4*time.Second)
		if got := h.takeUpdates(); got != allNames || h.polls != 1 {
			t.Errorf("the restarted target got %q within %v, after %d polls; want the full state after 1", got, idlePollInterval, h.polls)
		}
		h.setReply(athena.MirrorResult{}, errors.New("connection refused"))
		time.Sleep(idlePollInterval + 2*time.Second)
		if m.state().err == nil {
			t.Errorf("the outage is not detected after %v", idlePollInterval)
		}
	})
}

func TestMirrorLogsDifferencesWhenTheyChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, h, log := startMirror(t)
		_ = h.takeUpdates()
		h.setReply(athena.MirrorResult{Engine: "first", Differences: []string{`physical "app01" is not listed here`}}, nil)
		m.push(t, "app01")
		time.Sleep(4 * time.Second)
		if got := h.takeUpdates(); got != "app01 | "+allNames {
			t.Errorf("after a new difference: got %q, want app01 and then the full state", got)
		}
		// While the two configurations differ, the mirror resends its full state every 30 s, so
		// that it notices soon when the target's configuration is corrected.
		time.Sleep(100 * time.Second)
		if got := h.takeUpdates(); got != strings.Join([]string{allNames, allNames, allNames}, " | ") {
			t.Errorf("while the configurations differ: got %q, want the full state three times", got)
		}
		if n := strings.Count(logText(log), "configuration differs"); n != 1 || !strings.Contains(logText(log), `physical \"app01\" is not listed here`) {
			t.Errorf("the difference was logged %d times, want once:\n%s", n, logText(log))
		}
		h.setReply(athena.MirrorResult{Engine: "first"}, nil)
		time.Sleep(time.Minute)
		if n := strings.Count(logText(log), "now lists all of this agent's farms and physicals"); n != 1 || len(m.state().differences) != 0 {
			t.Errorf("the fix was logged %d times, want once:\n%s", n, logText(log))
		}
	})
}
