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

// hearer is another engine that notes what it is told.
type hearer struct {
	mu    sync.Mutex
	told  []string // names, of each time
	looks int      // how often it was only looked at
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

// heard returns what it was told since the last time, with bars between the times.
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

// startMirror runs a mirror to an engine that notes what it is told, every 2 s, until the test ends.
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

// textOf returns what was logged until now.
func textOf(l *componenttest.Buffer) string {
	synctest.Wait()
	return l.String()
}

// push has a program push a statistic of a physical.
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
			t.Errorf("at first it tells %q", got)
		}
		m.push(t, "app02")
		time.Sleep(time.Second)
		if got := h.heard(); got != "" {
			t.Errorf("before it is time, it tells %q", got)
		}
		time.Sleep(2 * time.Second)
		if got := h.heard(); got != "app02" {
			t.Errorf("of what is new it tells %q", got)
		}
		time.Sleep(4 * time.Minute)
		if got := h.heard(); got != "" {
			t.Errorf("while nobody says anything it tells %q", got)
		}
		time.Sleep(time.Minute)
		if got := h.heard(); got != everything {
			t.Errorf("after five minutes it tells %q", got)
		}
		m.requestFullSync() // as a reload does
		time.Sleep(2 * time.Second)
		if got := h.heard(); got != everything {
			t.Errorf("after a reload it tells %q", got)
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
			t.Errorf("it tries %d times in 5 minutes, and tells %q", n, times[:2])
		}
		if s := m.state(); s.err == nil || s.failures != uint64(len(times)) {
			t.Errorf("it says that %d went wrong: %v", s.failures, s.err)
		}
		h.answers(athena.Told{}, errors.New("403: mirroring is not enabled"))
		time.Sleep(2 * time.Minute)
		_ = h.heard()
		h.answers(athena.Told{Engine: "first"}, nil)
		time.Sleep(10 * time.Second)
		if got := h.heard(); got != everything {
			t.Errorf("when it is back, it is told %q", got)
		}
		m.push(t, "app01")
		time.Sleep(2 * time.Second)
		if got := h.heard(); got != "app01" || m.state().err != nil {
			t.Errorf("then it is told %q, %v", got, m.state().err)
		}
		text := textOf(log)
		if strings.Count(text, "cannot send updates") != 2 || !strings.Contains(text, "connection refused") || !strings.Contains(text, "not enabled") || strings.Count(text, "level=WARN") != 2 || strings.Count(text, "mirroring works again") != 1 {
			t.Errorf("of all that it logs\n%s", text)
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
			t.Errorf("it is told %q", got)
		}
		time.Sleep(time.Minute)
		if got := h.heard(); got != "" {
			t.Errorf("and then %q", got)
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
			t.Errorf("started anew, it is told %q within %v, after %d looks", got, idlePollInterval, h.looks)
		}
		h.answers(athena.Told{}, errors.New("connection refused"))
		time.Sleep(idlePollInterval + 2*time.Second)
		if m.state().err == nil {
			t.Errorf("that it is gone is not seen after %v", idlePollInterval)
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
			t.Errorf("after a difference that is new it is told %q", got)
		}
		time.Sleep(100 * time.Second) // it is told everything every 30 s, so that it is soon known that somebody has mended it
		if got := h.heard(); got != strings.Join([]string{everything, everything, everything}, " | ") {
			t.Errorf("while they differ, it is told %q", got)
		}
		if n := strings.Count(textOf(log), "configuration differs"); n != 1 || !strings.Contains(textOf(log), `physical \"app01\" is not listed here`) {
			t.Errorf("it is logged %d times:\n%s", n, textOf(log))
		}
		h.answers(athena.Told{Engine: "first"}, nil)
		time.Sleep(time.Minute)
		if n := strings.Count(textOf(log), "now lists all of this agent's farms and physicals"); n != 1 || len(m.state().differences) != 0 {
			t.Errorf("that it is over is logged %d times:\n%s", n, textOf(log))
		}
	})
}
