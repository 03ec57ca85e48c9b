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
)

// Run moves the web server and starts the agent's service. file is the agent's new configuration
// file, written from config. On failure or cancellation, Run stops the agent and rolls back.
func (m *webServerMove) Run(ctx context.Context, w io.Writer, file string, config hostConfig) error {
	if runSystemctl(ctx, "is-active", "--quiet", "backhand.service") == nil {
		return errors.New("backhand.service is already running: stop it first; nothing was moved")
	}
	unlock, err := m.certbot.lock()
	if err != nil {
		return fmt.Errorf("%w; nothing was moved", err)
	}
	defer unlock()
	backupDir, err := m.backUpFiles(filepath.Dir(file))
	if err != nil {
		return fmt.Errorf("back up the configuration of %s: %w; nothing was moved", m.serverName, err)
	}
	fmt.Fprintf(w, "Backed up the configuration of %s to %s.\n", m.serverName, backupDir)
	for _, t := range m.trials {
		t.record(ctx)
	}
	err = m.runSteps(ctx, w, file, config)
	if err == nil {
		return nil
	}
	ctx = context.WithoutCancel(ctx)
	_ = runSystemctl(ctx, "disable", "--now", "backhand.service") // may fail if the unit is missing
	if rollbackErr := m.rollBack(ctx); rollbackErr != nil {
		return fmt.Errorf("%w\n"+
			"the rollback also failed: %w\n"+
			"restore the files from %s and restart %s", err, rollbackErr, backupDir, m.serverName)
	}
	_ = os.RemoveAll(backupDir)
	return fmt.Errorf("%w\nall changes were rolled back: %s listens as before", err, m.serverName)
}

func (m *webServerMove) runSteps(ctx context.Context, w io.Writer, file string, config hostConfig) error {
	trialConfig := config
	trial, err := temporaryEndpoint()
	if err != nil {
		return err
	}
	trialConfig.Trial = &trial
	// In the end other members may respond too, and their default sites may differ.
	finalProbes := append([]siteProbe{{defaultSiteURL + "backhand/live", siteResponse{status: http.StatusOK}}},
		m.probes[min(1, len(m.probes)-1):]...)
	type action = func() error
	expect := func(probes []siteProbe, at endpoint) action {
		return func() error { return waitForSites(ctx, probes, at) }
	}
	systemctl := func(words ...string) action { return func() error { return runSystemctl(ctx, words...) } }
	for i, step := range []struct {
		name    string
		actions []action
	}{
		{fmt.Sprintf("make %s also listen on loopback", m.serverName), []action{
			func() error { return m.applyStage(ctx, stageBothPorts) },
			expect(m.probes, m.NewEndpoint()),
			func() error { return m.runTrials(ctx, w) },
		}},
		{"start the agent", []action{
			func() error { return replaceFile(file, trialConfig.TOML()) },
			systemctl("enable", "--now", "backhand.service"),
			expect(m.probes, trial),
			func() error { return replaceFile(file, config.TOML()) },
		}},
		{"hand the public ports to the agent", []action{
			func() error { return m.applyStage(ctx, stageFinal) },
			func() error { return retryUntilSuccess(ctx, m.checkPortsReleased) },
			systemctl("reload", "backhand.service"),
			expect(finalProbes, standardEndpoint),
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

func (m *webServerMove) runTrials(ctx context.Context, w io.Writer) error {
	var sum trialResult
	for _, t := range m.trials {
		result := t.run(ctx)
		if len(result.faults) > 0 {
			return fmt.Errorf("%s fails the trial behind the agent:%s", m.serverName, result.describeFaults())
		}
		sum.tried += result.tried
		sum.total += result.total
	}
	if ctx.Err() == nil {
		fmt.Fprintln(w, "  ", sum.describePass())
	}
	return ctx.Err()
}

// temporaryEndpoint returns two free loopback addresses.
func temporaryEndpoint() (e endpoint, err error) {
	for _, address := range []*string{&e.HTTP, &e.HTTPS} {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return e, err
		}
		defer ln.Close()
		*address = ln.Addr().String()
	}
	return e, nil
}

// publicPorts returns the ports that pass from the web server to the agent.
func (m *webServerMove) publicPorts() []uint16 {
	if m.to.https == 0 {
		return []uint16{80}
	}
	return []uint16{80, 443}
}

func (m *webServerMove) checkPortsReleased() error {
	for _, port := range m.publicPorts() {
		ln, err := net.Listen("tcp", fmt.Sprint(":", port))
		if err != nil {
			return fmt.Errorf("%s is still using port %d: see its error log", m.serverName, port)
		}
		ln.Close()
	}
	return nil
}

func (m *webServerMove) backUpFiles(in string) (string, error) {
	if err := m.checkUnchanged(); err != nil {
		return "", err
	}
	dir, err := os.MkdirTemp(in, m.serverName+"-before-")
	if err != nil {
		return "", err
	}
	for _, e := range m.edits {
		name := filepath.Join(dir, e.file)
		if e.newFileMode == 0 {
			err = errors.Join(err, os.MkdirAll(filepath.Dir(name), 0o700), createFile(name, e.contentByStage[stageOriginal], 0o600))
		}
	}
	if err != nil {
		_ = os.RemoveAll(dir)
	}
	return dir, err
}

// applyStage writes and tests the web server's configuration for a stage, and reloads the server.
func (m *webServerMove) applyStage(ctx context.Context, stage int) error {
	if err := m.writeStage(ctx, stage); err != nil {
		return err
	}
	// Apache exits if it cannot bind a port.
	return runSystemctl(ctx, "reload-or-restart", m.serverName+".service")
}

func (m *webServerMove) rollBack(ctx context.Context) error {
	var applied time.Time
	err := retryUntilSuccess(ctx, func() error {
		if time.Since(applied) > 3*time.Second { // a reloading server may miss the signal
			if err := m.applyStage(ctx, stageOriginal); err != nil {
				return err
			}
			applied = time.Now()
		}
		isClosed := func(port uint16) bool { return findPortOwner(netip.AddrPortFrom(loopback, port)) != m.serverName }
		if slices.ContainsFunc(m.publicPorts(), isClosed) {
			return fmt.Errorf("%s has not reopened its ports", m.serverName)
		}
		return nil
	})
	for file := range m.Certificates {
		_ = syscall.Rmdir(filepath.Dir(file)) // only if it is empty
	}
	return err
}

// retryUntilSuccess calls try until it succeeds, ctx is canceled or 20 seconds have passed.
func retryUntilSuccess(ctx context.Context, try func() error) error {
	for end := time.Now().Add(20 * time.Second); ; time.Sleep(25 * time.Millisecond) {
		if err := try(); err == nil || ctx.Err() != nil || time.Now().After(end) {
			return err
		}
	}
}
