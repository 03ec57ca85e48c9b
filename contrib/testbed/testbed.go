package main

import (
	"context"
	"encoding/gob"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"backhand/contrib/internal/repo"
	"backhand/contrib/testbed/load"
)

// testbed holds the state shared by all measurements of a run.
type testbed struct {
	opt        options
	progress   io.Writer
	executable string // path of this program
	dir        string // temporary directory for generated files
	binary     string
	commit     string
	net        *network
}

func newTestbed(ctx context.Context, opt options, measurements []measurement, progress io.Writer) (b *testbed, err error) {
	b = &testbed{opt: opt, progress: progress}
	b.executable, err = os.Executable()
	if err != nil {
		return nil, err
	}
	b.dir, err = os.MkdirTemp("", "backhand-testbed-")
	if err != nil {
		return nil, err
	}
	if err := b.prepare(ctx, measurements); err != nil {
		return nil, errors.Join(err, b.close())
	}
	return b, nil
}

func (tb *testbed) prepare(ctx context.Context, measurements []measurement) (err error) {
	if err := os.Chmod(tb.dir, 0o755); err != nil { // for servers that drop root
		return err
	}
	tb.binary, tb.commit, err = repo.EnsureBinary(ctx, tb.opt.binary, tb.dir, tb.progress)
	if err != nil {
		return err
	}
	if len(measurements) > 0 {
		tb.net, err = newNetwork(tb.opt.members, maxFronts(measurements))
	}
	return err
}

func (tb *testbed) close() error {
	var err error
	if tb.net != nil {
		err = tb.net.close()
	}
	if tb.opt.keepFiles {
		fmt.Fprintln(tb.progress, "files kept in", tb.dir)
		return err
	}
	return errors.Join(err, os.RemoveAll(tb.dir))
}

// measure starts all processes, runs one measurement and stops them again.
func (tb *testbed) measure(ctx context.Context, t measurement) (sample, error) {
	p := &processSet{dir: tb.dir}
	defer p.stop()
	spec := load.Spec{Trace: t.trace, Members: tb.originAddrs(), Warmup: tb.opt.warmup, Duration: tb.opt.duration}
	if err := tb.startOrigins(p, t); err != nil {
		return sample{}, err
	}
	if t.policy.kind != kindRival {
		if err := tb.startAgents(p, t); err != nil {
			return sample{}, err
		}
	}
	var err error
	switch t.policy.kind {
	case kindIdeal:
		spec.IdealControl = address(frontHost(0)) + controlPort
		spec.Fronts, err = tb.startIdeal(p, t)
	case kindAgent:
		spec.ExpectedMembers = tb.opt.members
		spec.Fronts, err = tb.startFronts(p, t)
	case kindRival:
		spec.Fronts, err = tb.startRivals(p, t)
	}
	if err != nil {
		return sample{}, err
	}
	var result load.Result
	if err := tb.runOnClient(ctx, p, loadCommand, spec, &result); err != nil {
		return sample{}, fmt.Errorf("%s: %w", t.name(), err)
	}
	return tb.newSample(t, result, p.cpuTimes()), nil
}

// runOnClient runs a subcommand of this program on the client host and decodes its result.
func (tb *testbed) runOnClient(ctx context.Context, p *processSet, command string, spec, result any) error {
	text, err := json.Marshal(spec)
	if err != nil {
		return err
	}
	cmd := tb.net.command(clientHost, tb.executable, command, string(text))
	out, err := os.Create(filepath.Join(tb.dir, "result"))
	if err != nil {
		return err
	}
	defer out.Close()
	cmd.Stdout = out
	x, err := p.start(command, roleLoad, cmd)
	if err != nil {
		return err
	}
	if err := tb.waitForExit(ctx, p, x); err != nil {
		return err
	}
	if !x.Cmd.ProcessState.Success() {
		return fmt.Errorf("%s", x.OutputTail())
	}
	if _, err := out.Seek(0, io.SeekStart); err != nil {
		return err
	}
	return gob.NewDecoder(out).Decode(result)
}

// waitForExit waits for x to exit. It fails if another process exits first.
func (tb *testbed) waitForExit(ctx context.Context, p *processSet, x *process) error {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		select {
		case <-x.Exited:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
		}
		if err := p.checkRunning(x); err != nil {
			return err
		}
	}
}
