package setup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/google/renameio/v2"
	"github.com/rogpeppe/go-internal/diff"
)

// Loopback is where a web server goes.
var Loopback = netip.AddrFrom4([4]byte{127, 0, 0, 1})

// Move takes a web server from port 80 to a port of loopback, and puts the agent in its place.
type Move struct {
	name   string
	to     netip.AddrPort
	server webServer
	edits  []edit
}

// The texts that a file of the web server has, one after the other.
const (
	before = iota
	between
	after
)

type edit struct {
	file  string
	texts [3]string
}

// PlanMove reads the files of the program that has port 80. It changes nothing.
func PlanMove(ctx context.Context, program string, port uint16) (*Move, error) {
	server, known := webServers[program]
	if !known {
		return nil, errors.New("only nginx and Debian's apache2 can be moved, and only by root")
	}
	m := &Move{name: program, to: netip.AddrPortFrom(Loopback, port), server: server}
	if other := Holder(m.to); other != "" {
		return nil, fmt.Errorf("%s is using port %d: choose a free port in --origin", other, port)
	}
	listed, err := command(ctx, server.list...)
	if err != nil {
		return nil, err
	}
	for _, found := range server.listed.FindAllStringSubmatch(listed, -1) {
		if err := m.plan(found[1]); err != nil {
			return nil, fmt.Errorf("%s: %w", found[1], err)
		}
	}
	if len(m.edits) == 0 {
		return nil, errors.New("none of its configuration files mentions port 80")
	}
	return m, nil
}

func (m *Move) plan(name string) error {
	file, err := filepath.EvalSymlinks(name) // a link in sites-enabled stays one
	if err != nil || slices.ContainsFunc(m.edits, func(e edit) bool { return e.file == file }) {
		return err
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	e := edit{file, [3]string{before: string(text)}}
	for _, stage := range []int{between, after} {
		if e.texts[stage], err = m.server.rewrite(e.texts[before], m.to.Port(), stage == between); err != nil {
			return err
		}
	}
	if e.texts[after] != e.texts[before] {
		m.edits = append(m.edits, e)
	}
	return nil
}

// Show writes the changes as a diff.
func (m *Move) Show(w io.Writer) {
	for _, e := range m.edits {
		fmt.Fprintf(w, "%s", diff.Diff(e.file, []byte(e.texts[before]), e.file, []byte(e.texts[after])))
	}
}

// Do moves the web server, and starts the agent's service, whose file has just been written with that text. If a step fails, or the
// context ends, the agent is stopped and the web server is as it was.
func (m *Move) Do(ctx context.Context, w io.Writer, file, text string) error {
	if Systemctl(ctx, "is-active", "--quiet", "backhand.service") == nil {
		return errors.New("backhand.service is already running: stop it first; nothing was moved")
	}
	copies, err := m.keepCopies(filepath.Dir(file))
	if err != nil {
		return fmt.Errorf("back up the configuration of %s: %w; nothing was moved", m.name, err)
	}
	fmt.Fprintf(w, "Backed up the configuration of %s to %s.\n", m.name, copies)
	if err = m.steps(ctx, w, file, text); err == nil {
		return nil
	}
	ctx = context.WithoutCancel(ctx)
	_ = Systemctl(ctx, "disable", "--now", "backhand.service") // that there is no such unit may be what has failed
	if failed := m.restore(ctx); failed != nil {
		return fmt.Errorf("%w\n"+
			"the rollback also failed: %w\n"+
			"restore the files from %s and restart %s", err, failed, copies, m.name)
	}
	_ = os.RemoveAll(copies)
	return fmt.Errorf("%w\nall changes were rolled back: %s listens on port 80 as before", err, m.name)
}

const site = "http://127.0.0.1:80/"

func (m *Move) steps(ctx context.Context, w io.Writer, file, text string) error {
	usual, err := Status(ctx, site)
	if err != nil {
		return fmt.Errorf("cannot verify the move, because %s does not respond: %w", site, err)
	}
	// An agent needs one port to start: until port 80 is free, it gets one for the trial.
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	trial := ln.Addr().String()
	ln.Close()
	type action = func() error
	answers := func(url string, status int) action { return func() error { return awaitStatus(ctx, url, status) } }
	systemctl := func(words ...string) action { return func() error { return Systemctl(ctx, words...) } }
	for i, step := range []struct {
		what    string
		actions []action
	}{
		{fmt.Sprintf("make %s also listen on %v", m.name, m.to), []action{
			func() error { return m.apply(ctx, between) },
			answers("http://"+m.to.String(), usual),
		}},
		{"start the agent", []action{
			func() error { return replace(file, text+fmt.Sprintf("\n[[listen]]\naddress = %q\n", trial)) },
			systemctl("enable", "--now", "backhand.service"),
			answers("http://"+trial, usual),
			func() error { return replace(file, text) },
		}},
		{"hand port 80 to the agent", []action{
			func() error { return m.apply(ctx, after) },
			func() error { return await(ctx, m.hasLetGo) },
			systemctl("reload", "backhand.service"),
			answers(site+"backhand/live", http.StatusOK),
			answers(site, usual),
		}},
	} {
		fmt.Fprintf(w, "%d. %s\n", i+1, step.what)
		for _, do := range step.actions {
			if err := do(); err != nil {
				return fmt.Errorf("step %d: %w", i+1, err)
			}
		}
	}
	return nil
}

// hasLetGo says whether port 80 is free, or the agent has taken it by itself.
func (m *Move) hasLetGo() error {
	if ln, err := net.Listen("tcp", ":80"); err == nil {
		return ln.Close()
	}
	if Holder(netip.AddrPortFrom(Loopback, 80)) == "backhand" {
		return nil
	}
	return fmt.Errorf("%s is still using port 80: see its error log", m.name)
}

func (m *Move) keepCopies(in string) (string, error) {
	dir, err := os.MkdirTemp(in, m.name+"-before-")
	if err != nil {
		return "", err
	}
	for _, e := range m.edits {
		if now, _ := os.ReadFile(e.file); string(now) != e.texts[before] {
			err = errors.Join(err, fmt.Errorf("%s changed while setup was running", e.file))
		}
		name := filepath.Join(dir, e.file)
		err = errors.Join(err, os.MkdirAll(filepath.Dir(name), 0o700), Create(name, e.texts[before], 0o600))
	}
	if err != nil {
		_ = os.RemoveAll(dir)
	}
	return dir, err
}

// apply has the web server run by the texts of a stage.
func (m *Move) apply(ctx context.Context, stage int) (err error) {
	for _, e := range m.edits {
		err = errors.Join(err, replace(e.file, e.texts[stage]))
	}
	if err == nil {
		_, err = command(ctx, m.server.test...)
	}
	if err != nil {
		return err
	}
	return Systemctl(ctx, "reload-or-restart", m.name+".service") // Apache ends when it cannot open a port
}

func (m *Move) restore(ctx context.Context) error {
	var applied time.Time
	return await(ctx, func() error {
		if time.Since(applied) > 3*time.Second { // again: a web server that is still reloading may miss the signal
			if err := m.apply(ctx, before); err != nil {
				return err
			}
			applied = time.Now()
		}
		c, err := net.DialTimeout("tcp", "127.0.0.1:80", time.Second)
		if err != nil {
			return err
		}
		return c.Close()
	})
}

// replace gives a file another text, whole or not at all. It keeps its owner and mode.
func replace(file, text string) error {
	was, err := os.Stat(file)
	if now, _ := os.ReadFile(file); err != nil || string(now) == text {
		return err
	}
	if err := renameio.WriteFile(file, []byte(text), was.Mode().Perm(), renameio.WithTempDir(filepath.Dir(file))); err != nil {
		return err
	}
	owner := was.Sys().(*syscall.Stat_t)
	return os.Chown(file, int(owner.Uid), int(owner.Gid))
}

func awaitStatus(ctx context.Context, url string, want int) error {
	return await(ctx, func() error {
		status, err := Status(ctx, url)
		if err == nil && status != want {
			err = fmt.Errorf("%s responds with %d, want %d", url, status, want)
		}
		return err
	})
}

// await tries for 20 s.
func await(ctx context.Context, holds func() error) error {
	for end := time.Now().Add(20 * time.Second); ; time.Sleep(25 * time.Millisecond) {
		if err := holds(); err == nil || ctx.Err() != nil || time.Now().After(end) {
			return err
		}
	}
}
