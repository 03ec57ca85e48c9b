package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"backhand/agent"
	"backhand/agent/config"
	"backhand/agent/control"
	"backhand/candidacy"
	"backhand/cmd/backhand/internal/apply"
	"backhand/cmd/backhand/internal/remote"
	"backhand/gossip/gossiptest/lab"
)

// testFronts is a network of running agents in this process, which it names by their indexes.
type testFronts struct {
	t          *testing.T
	origin     string
	roots      []string
	ports      []string
	assistants sync.WaitGroup
	hangUp     []func() // ends the connections, as a lost network would
}

func startFronts(t *testing.T, n int) *testFronts {
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/missing") {
			http.NotFound(w, r)
		}
	}))
	t.Cleanup(origin.Close)
	f := &testFronts{t: t, origin: origin.URL}
	for i := range n {
		root, err := os.MkdirTemp("", "front") // short enough for a socket
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { os.RemoveAll(root) })
		f.roots, f.ports = append(f.roots, root), append(f.ports, freePort(t))
		f.write(i, "backhand.toml", fmt.Sprintf("cluster = 'c'\ninclude = ['conf.d/*.toml']\n"+
			"[node]\nname = 'front%d'\nspeed = 100\nstate_dir = '%s/state'\n", i, root))
		f.write(i, "conf.d/local.toml", "[[listen]]\naddress = '127.0.0.1:"+f.ports[i]+"'\n")
		f.writeSite(i, "/", "")
		load := func() (*config.Config, error) {
			return config.Load(f.path(i, "backhand.toml"), candidacy.Builtin(), config.ForRun())
		}
		cfg, err := load()
		if err != nil {
			t.Fatal(err)
		}
		a, err := agent.New(cfg, agent.Options{Load: load, Log: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		var running sync.WaitGroup
		running.Go(func() { _ = a.Run(t.Context()) })
		t.Cleanup(running.Wait)
	}
	for i := range n {
		lab.Eventually(t, time.Minute, func() error {
			_, err := control.NewClient(f.roots[i] + "/state").Hosts(t.Context())
			if f.status(i) != http.StatusOK {
				return errors.New("the site is not served")
			}
			return err
		})
	}
	return f
}

func (f *testFronts) path(i int, name string) string {
	return filepath.Join(f.roots[i], "backhand", name)
}

func (f *testFronts) write(i int, name, text string) {
	path := f.path(i, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o644), os.Chmod(path, 0o644)); err != nil {
		f.t.Fatal(err)
	}
}

func (f *testFronts) read(i int, name string) string {
	text, _ := os.ReadFile(f.path(i, name))
	return string(text)
}

func (f *testFronts) writeSite(i int, target, more string) {
	f.write(i, "conf.d/site.toml", fmt.Sprintf("[[route]]\nhost = 'shop.example'\nto = '%s%s'\n%s", f.origin, target, more))
}

func (f *testFronts) status(i int) int {
	req, _ := http.NewRequest(http.MethodGet, "http://127.0.0.1:"+f.ports[i], nil)
	req.Host, req.Close = "shop.example", true
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0
	}
	res.Body.Close()
	return res.StatusCode
}

func (f *testFronts) wantStatus(want int) {
	f.t.Helper()
	for i := range f.roots {
		if got := f.status(i); got != want {
			f.t.Errorf("front%d answers with %d, want %d", i, got, want)
		}
	}
}

func (f *testFronts) Local() (*remote.Conn, error) { return f.Dial("0", false) }

func (f *testFronts) Dial(destination string, _ bool) (*remote.Conn, error) {
	i := int(destination[0] - '0')
	requests, in := io.Pipe()
	out, answers := io.Pipe()
	f.hangUp = append(f.hangUp, func() { _, _ = in.Close(), out.Close() })
	f.assistants.Go(func() {
		defer answers.Close()
		if err := assist(f.t.Context(), f.path(i, "backhand.toml"), f.roots[i]+"/state", noSystem{}, requests, answers); err != nil {
			f.t.Error(err)
		}
	})
	return remote.Open(in, out)
}

// noSystem is a host without systemd and without a web server.
type noSystem struct{}

func (noSystem) OwnDirs() []string                                 { return nil }
func (noSystem) PrepareOrigin(context.Context, config.Serve) error { return nil }
func (noSystem) Enable(context.Context, string) error              { return errors.ErrUnsupported }
func (noSystem) Disable(context.Context, string) error             { return errors.ErrUnsupported }

// watchedOutput calls a function for each line.
type watchedOutput struct {
	strings.Builder
	onLine func(string)
}

func (w *watchedOutput) Write(p []byte) (int, error) {
	if w.onLine != nil {
		w.onLine(string(p))
	}
	return w.Builder.Write(p)
}

// apply runs the command on the first front, and requires an error with problem unless that is "".
func (f *testFronts) apply(ctx context.Context, o apply.Options, problem string, onLine func(string)) {
	f.t.Helper()
	out := &watchedOutput{onLine: onLine}
	o.Network, o.Out, o.Named = f, out, []string{"1", "2"}[:len(f.roots)-1]
	cmd := &apply.Command{Options: o}
	err := cmd.Connect()
	if err == nil {
		err = cmd.Run(ctx)
	}
	cmd.Close()
	f.assistants.Wait()
	if (err == nil) != (problem == "") || (err != nil && !strings.Contains(err.Error(), problem)) {
		f.t.Fatalf("got %v, want %q, after:\n%s", err, problem, out.String())
	}
}

func TestApplyGoesBackEverywhere(t *testing.T) {
	t.Parallel()
	f := startFronts(t, 3)
	site := f.read(1, "conf.d/site.toml")
	wantUnchanged := func() {
		t.Helper()
		f.wantStatus(http.StatusOK)
		if f.read(1, "conf.d/site.toml") != site || f.read(2, "conf.d/site.toml") != site {
			t.Error("the files have changed")
		}
	}
	f.writeSite(0, "/missing", "")
	f.apply(t.Context(), apply.Options{DryRun: true}, "", nil)
	wantUnchanged()
	f.apply(t.Context(), apply.Options{}, "has stopped working: 404", nil)
	wantUnchanged()

	f.write(0, "conf.d/site.toml", site+"[[route]]\nhost = 'shop.example'\nwhen = 'true'\nredirect = 'http://shop.example:"+f.ports[1]+"/'\n")
	f.apply(t.Context(), apply.Options{}, "it redirects to itself", nil)
	wantUnchanged()

	// The file is valid, and fails only on the second front.
	f.writeSite(0, "/", "allow = ['192.0.2.1']\n[log]\nlevel = 'warn'\n")
	own := f.read(2, "conf.d/local.toml")
	f.write(2, "conf.d/local.toml", own+"[log]\nlevel = 'error'\n")
	f.apply(t.Context(), apply.Options{}, "nothing was changed", nil)
	f.write(2, "conf.d/local.toml", own)
	wantUnchanged()

	// The operator is lost, or interrupts, when all fronts have the files.
	for _, problem := range []string{"connection was lost", "canceled"} {
		ctx, cancel := context.WithCancel(t.Context())
		reloads := 0
		f.apply(ctx, apply.Options{}, problem, func(line string) {
			reloads += strings.Count(line, ": reloaded")
			if reloads == 3 && problem == "canceled" {
				cancel()
			} else if reloads == 3 {
				for _, hangUp := range f.hangUp {
					hangUp()
				}
			}
		})
		cancel()
		wantUnchanged()
	}

	f.apply(t.Context(), apply.Options{}, "", nil) // an access rule is no failure
	f.wantStatus(http.StatusForbidden)
	if got := f.read(1, "../.backhand.old/conf.d/site.toml"); got != site {
		t.Errorf("the backup has %q", got)
	}
}

func TestApplyOverwritesNothingInSilence(t *testing.T) {
	t.Parallel()
	f := startFronts(t, 2)
	f.write(0, "old.html", "old")
	f.apply(t.Context(), apply.Options{}, "", nil)
	if err := os.Remove(f.path(0, "old.html")); err != nil {
		t.Fatal(err)
	}
	f.write(1, "users", "bob")
	f.apply(t.Context(), apply.Options{}, "it has changes that front0 lacks, in users:", nil)
	f.apply(t.Context(), apply.Options{Force: true}, "", nil)
	if f.read(1, "users")+f.read(1, "old.html") != "" || !strings.Contains(f.read(1, "backhand.toml"), "front1") {
		t.Error("a deleted file remains, or the name is lost")
	}
	f.write(1, "conf.d/site.toml", "# No routes.\n")
	f.apply(t.Context(), apply.Options{Force: true}, "never turns a member into a front", nil)
}
