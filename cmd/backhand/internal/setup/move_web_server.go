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

// Loopback is the address to which a web server is moved.
var Loopback = netip.AddrFrom4([4]byte{127, 0, 0, 1})

// WebServerMove moves a web server from port 80 to a loopback port and gives port 80 to the agent.
type WebServerMove struct {
	serverName string
	newAddr    netip.AddrPort
	server     webServer
	edits      []fileEdit
}

// The stages that the web server's configuration goes through, in order.
const (
	stageOriginal = iota
	stageBothPorts
	stageMoved
)

type fileEdit struct {
	file           string
	contentByStage [3]string
}

// PlanMove reads the configuration of program and plans its move to port. It changes nothing.
func PlanMove(ctx context.Context, program string, port uint16) (*WebServerMove, error) {
	server, known := webServers[program]
	if !known {
		return nil, errors.New("only nginx and Debian's apache2 can be moved, and only by root")
	}
	m := &WebServerMove{serverName: program, newAddr: netip.AddrPortFrom(Loopback, port), server: server}
	if other := PortOwner(m.newAddr); other != "" {
		return nil, fmt.Errorf("%s is using port %d: choose a free port in --origin", other, port)
	}
	listed, err := runCommand(ctx, server.listFilesCommand...)
	if err != nil {
		return nil, err
	}
	for _, found := range server.filePattern.FindAllStringSubmatch(listed, -1) {
		if err := m.planFileEdit(found[1]); err != nil {
			return nil, fmt.Errorf("%s: %w", found[1], err)
		}
	}
	if len(m.edits) == 0 {
		return nil, errors.New("none of its configuration files mentions port 80")
	}
	return m, nil
}

func (m *WebServerMove) planFileEdit(name string) error {
	file, err := filepath.EvalSymlinks(name) // preserve the symlinks in sites-enabled
	if err != nil || slices.ContainsFunc(m.edits, func(e fileEdit) bool { return e.file == file }) {
		return err
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	e := fileEdit{file, [3]string{stageOriginal: string(text)}}
	for _, stage := range []int{stageBothPorts, stageMoved} {
		if e.contentByStage[stage], err = m.server.rewrite(e.contentByStage[stageOriginal], m.newAddr.Port(), stage == stageBothPorts); err != nil {
			return err
		}
	}
	if e.contentByStage[stageMoved] != e.contentByStage[stageOriginal] {
		m.edits = append(m.edits, e)
	}
	return nil
}

func (m *WebServerMove) WriteDiff(w io.Writer) {
	for _, e := range m.edits {
		fmt.Fprintf(w, "%s", diff.Diff(e.file, []byte(e.contentByStage[stageOriginal]), e.file, []byte(e.contentByStage[stageMoved])))
	}
}

// Run moves the web server and starts the agent's service. file is the agent's new configuration
// file and text its contents. On failure or cancellation, Run stops the agent and rolls back.
func (m *WebServerMove) Run(ctx context.Context, w io.Writer, file, text string) error {
	if Systemctl(ctx, "is-active", "--quiet", "backhand.service") == nil {
		return errors.New("backhand.service is already running: stop it first; nothing was moved")
	}
	backupDir, err := m.backUpFiles(filepath.Dir(file))
	if err != nil {
		return fmt.Errorf("back up the configuration of %s: %w; nothing was moved", m.serverName, err)
	}
	fmt.Fprintf(w, "Backed up the configuration of %s to %s.\n", m.serverName, backupDir)
	if err = m.runSteps(ctx, w, file, text); err == nil {
		return nil
	}
	ctx = context.WithoutCancel(ctx)
	_ = Systemctl(ctx, "disable", "--now", "backhand.service") // may fail if the unit is missing
	if rollbackErr := m.rollBack(ctx); rollbackErr != nil {
		return fmt.Errorf("%w\n"+
			"the rollback also failed: %w\n"+
			"restore the files from %s and restart %s", err, rollbackErr, backupDir, m.serverName)
	}
	_ = os.RemoveAll(backupDir)
	return fmt.Errorf("%w\nall changes were rolled back: %s listens on port 80 as before", err, m.serverName)
}

const localSiteURL = "http://127.0.0.1:80/"

func (m *WebServerMove) runSteps(ctx context.Context, w io.Writer, file, text string) error {
	wantStatus, err := HTTPStatus(ctx, localSiteURL)
	if err != nil {
		return fmt.Errorf("cannot verify the move, because %s does not respond: %w", localSiteURL, err)
	}
	// The agent needs a listener to start, so it gets a temporary port until port 80 is free.
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	trialAddr := ln.Addr().String()
	ln.Close()
	type action = func() error
	expectStatus := func(url string, status int) action { return func() error { return waitForStatus(ctx, url, status) } }
	systemctl := func(words ...string) action { return func() error { return Systemctl(ctx, words...) } }
	for i, step := range []struct {
		name    string
		actions []action
	}{
		{fmt.Sprintf("make %s also listen on %v", m.serverName, m.newAddr), []action{
			func() error { return m.applyStage(ctx, stageBothPorts) },
			expectStatus("http://"+m.newAddr.String(), wantStatus),
		}},
		{"start the agent", []action{
			func() error { return replaceFile(file, text+fmt.Sprintf("\n[[listen]]\naddress = %q\n", trialAddr)) },
			systemctl("enable", "--now", "backhand.service"),
			expectStatus("http://"+trialAddr, wantStatus),
			func() error { return replaceFile(file, text) },
		}},
		{"hand port 80 to the agent", []action{
			func() error { return m.applyStage(ctx, stageMoved) },
			func() error { return retryUntilSuccess(ctx, m.checkPortReleased) },
			systemctl("reload", "backhand.service"),
			expectStatus(localSiteURL+"backhand/live", http.StatusOK),
			expectStatus(localSiteURL, wantStatus),
		}},
	} {
		fmt.Fprintf(w, "%d. %s\n", i+1, step.name)
		for _, do := range step.actions {
			if err := do(); err != nil {
				return fmt.Errorf("step %d: %w", i+1, err)
			}
		}
	}
	return nil
}

// checkPortReleased returns nil if port 80 is free or the agent has already bound it.
func (m *WebServerMove) checkPortReleased() error {
	if ln, err := net.Listen("tcp", ":80"); err == nil {
		return ln.Close()
	}
	if PortOwner(netip.AddrPortFrom(Loopback, 80)) == "backhand" {
		return nil
	}
	return fmt.Errorf("%s is still using port 80: see its error log", m.serverName)
}

func (m *WebServerMove) backUpFiles(in string) (string, error) {
	dir, err := os.MkdirTemp(in, m.serverName+"-before-")
	if err != nil {
		return "", err
	}
	for _, e := range m.edits {
		if now, _ := os.ReadFile(e.file); string(now) != e.contentByStage[stageOriginal] {
			err = errors.Join(err, fmt.Errorf("%s changed while setup was running", e.file))
		}
		name := filepath.Join(dir, e.file)
		err = errors.Join(err, os.MkdirAll(filepath.Dir(name), 0o700), CreateFile(name, e.contentByStage[stageOriginal], 0o600))
	}
	if err != nil {
		_ = os.RemoveAll(dir)
	}
	return dir, err
}

// applyStage writes and tests the web server's configuration for a stage, and reloads the server.
func (m *WebServerMove) applyStage(ctx context.Context, stage int) (err error) {
	for _, e := range m.edits {
		err = errors.Join(err, replaceFile(e.file, e.contentByStage[stage]))
	}
	if err == nil {
		_, err = runCommand(ctx, m.server.configTestCommand...)
	}
	if err != nil {
		return err
	}
	// Apache exits if it cannot bind a port.
	return Systemctl(ctx, "reload-or-restart", m.serverName+".service")
}

func (m *WebServerMove) rollBack(ctx context.Context) error {
	var applied time.Time
	return retryUntilSuccess(ctx, func() error {
		if time.Since(applied) > 3*time.Second { // a reloading server may miss the signal
			if err := m.applyStage(ctx, stageOriginal); err != nil {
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

// replaceFile atomically replaces the contents of a file, and preserves its owner and mode.
func replaceFile(file, text string) error {
	info, err := os.Stat(file)
	if now, _ := os.ReadFile(file); err != nil || string(now) == text {
		return err
	}
	if err := renameio.WriteFile(file, []byte(text), info.Mode().Perm(), renameio.WithTempDir(filepath.Dir(file))); err != nil {
		return err
	}
	owner := info.Sys().(*syscall.Stat_t)
	return os.Chown(file, int(owner.Uid), int(owner.Gid))
}

func waitForStatus(ctx context.Context, url string, want int) error {
	return retryUntilSuccess(ctx, func() error {
		status, err := HTTPStatus(ctx, url)
		if err == nil && status != want {
			err = fmt.Errorf("%s responds with %d, want %d", url, status, want)
		}
		return err
	})
}

// retryUntilSuccess calls try until it succeeds, ctx is canceled or 20 seconds have passed.
func retryUntilSuccess(ctx context.Context, try func() error) error {
	for end := time.Now().Add(20 * time.Second); ; time.Sleep(25 * time.Millisecond) {
		if err := try(); err == nil || ctx.Err() != nil || time.Now().After(end) {
			return err
		}
	}
}
