package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"backhand/gossip/node"
	"backhand/gossip/pace"
	"backhand/gossip/sampler"
	"backhand/gossip/text/human"
)

// The limits of --every, and how long CPU usage is measured before the first push.
const (
	minSendInterval   = time.Second
	maxSendInterval   = time.Hour
	cpuSampleDuration = 500 * time.Millisecond
)

func sendCommand() *cli.Command {
	return &cli.Command{
		Name:      "send",
		Usage:     "push statistics to an engine from a host without an agent",
		ArgsUsage: "[NAME=VALUE...]",
		Description: "Measures this host's load1, cpu (CPU utilization, 0 to 1) and mem_used " +
			"(fraction of memory in use, 0 to 1), and pushes them as statistics of the static " +
			"server with this host's name. With --every, it can run as a service.\n\n" +
			"Add custom statistics as NAME=VALUE arguments, or with a --command that prints one " +
			"per line: 'queue=3' or 'queue 3'. Values are non-negative numbers. A chain uses " +
			"them as in byStat stat.queue. Arguments override the command's output, which " +
			"overrides the measured values.\n\n" +
			"The command runs in a shell. If it fails or exceeds --timeout, nothing is pushed, " +
			"and the engine detects the missing update (expect_update).",
		Flags: athenaFlags(
			&cli.StringFlag{
				Name:  "name",
				Usage: "this host's `NAME` in the engine's configuration", DefaultText: "the host name",
			},
			&cli.DurationFlag{
				Name:        "every",
				Usage:       "push every `DURATION`, from 1s to 1h; a repeated error is reported once",
				DefaultText: "push once",
			},
			&cli.StringFlag{Name: "command", Usage: "a shell `COMMAND` that prints custom statistics"},
			&cli.BoolFlag{Name: "only", Usage: "push only custom statistics, if any, and measure nothing"},
			&cli.BoolFlag{Name: "verbose", Aliases: []string{"v"}, Usage: "print the pushed statistics"},
		),
		Action: withArgs(0, maxStats, runSend),
	}
}

// statsSender collects this host's statistics and pushes them to the Athena API.
type statsSender struct {
	name           string
	argStats       map[string]float64 // from NAME=VALUE arguments
	sampler        sampler.Sampler    // nil with --only
	command        string             // optional shell command that prints statistics
	commandTimeout time.Duration
	verboseOut     io.Writer // receives the pushed statistics; may be nil
	errOut         io.Writer
	push           func(ctx context.Context, name string, stats map[string]float64) error
}

func runSend(c *cli.Context) error {
	interval := c.Duration("every")
	if c.IsSet("every") && (interval < minSendInterval || interval > maxSendInterval) {
		return usagef("send: --every is %v, want a duration from 1s to 1h", human.FormatDuration(interval))
	}
	s, err := newStatsSender(c)
	if err != nil {
		return err
	}
	return runInterruptible(c.Context, func(ctx context.Context) error { return s.send(ctx, interval) })
}

// send pushes once if interval is zero, and otherwise periodically until ctx is canceled.
func (s *statsSender) send(ctx context.Context, interval time.Duration) error {
	err := s.primeSampler(ctx)
	if err == nil {
		if interval == 0 {
			return s.pushOnce(ctx)
		}
		s.pushLoop(ctx, interval)
	}
	if interval > 0 && ctx.Err() != nil {
		return nil // cancellation is the normal way to stop
	}
	return err
}

func newStatsSender(c *cli.Context) (*statsSender, error) {
	s := &statsSender{
		name: c.String("name"), command: c.String("command"), commandTimeout: c.Duration("timeout"), errOut: c.App.ErrWriter,
		argStats: map[string]float64{},
	}
	if c.Bool("verbose") {
		s.verboseOut = c.App.Writer
	}
	for _, arg := range c.Args().Slice() {
		name, value, err := parseStat(arg)
		if err != nil {
			return nil, usagef("send: %q: %v", arg, err)
		}
		s.argStats[name] = value
	}
	e, err := athenaClientFromFlags(c)
	if err != nil {
		return nil, err
	}
	s.push = e.pushStats
	if s.name == "" {
		s.name, err = os.Hostname()
		if err != nil {
			return nil, fmt.Errorf("get the host name: %w (set one with --name)", err)
		}
	}
	if !c.Bool("only") {
		s.sampler, err = sampler.NewHost(sampler.ProcRoot, sampler.CgroupRoot)
		if err != nil {
			return nil, err
		}
	}
	return s, nil
}

// pushStats sends the statistics of the named physical (static server).
func (c *athenaClient) pushStats(ctx context.Context, name string, stats map[string]float64) error {
	_, err := c.post(ctx, "update/phys", struct {
		Name  string             `json:"h"`
		Stats map[string]float64 `json:"stats"`
	}{name, stats})
	return err
}

// primeSampler takes a first sample and waits, because CPU usage is measured between two samples.
func (s *statsSender) primeSampler(ctx context.Context) error {
	if s.sampler == nil {
		return nil
	}
	if _, err := s.sampler.Sample(time.Now()); err != nil {
		return err
	}
	pace.Sleep(ctx, cpuSampleDuration)
	return ctx.Err()
}

// pushLoop pushes until ctx is canceled. It reports each new error once, and reports recovery.
func (s *statsSender) pushLoop(ctx context.Context, interval time.Duration) {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	lastErr := ""
	for {
		err := s.pushOnce(ctx)
		switch {
		case ctx.Err() != nil:
			return
		case err != nil && err.Error() != lastErr:
			lastErr = err.Error()
			fmt.Fprintf(s.errOut, "backhand: %s; retrying\n", lastErr)
		case err == nil && lastErr != "":
			lastErr = ""
			fmt.Fprintln(s.errOut, "backhand: pushing statistics works again")
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

func (s *statsSender) pushOnce(ctx context.Context) error {
	stats := map[string]float64{}
	if s.sampler != nil {
		measured, err := s.sampler.Sample(time.Now())
		if err != nil {
			return err
		}
		maps.Copy(stats, hostStats(&measured))
	}
	if s.command != "" {
		custom, err := runStatsCommand(ctx, s.command, s.commandTimeout, s.errOut)
		if err != nil {
			return err
		}
		maps.Copy(stats, custom)
	}
	maps.Copy(stats, s.argStats)
	if err := s.push(ctx, s.name, stats); err != nil {
		return err
	}
	if s.verboseOut != nil {
		fmt.Fprintln(s.verboseOut, formatStats(s.name, stats))
	}
	return nil
}

func formatStats(name string, stats map[string]float64) string {
	words := []string{human.Printable(name) + ":"}
	for _, n := range slices.Sorted(maps.Keys(stats)) {
		words = append(words, fmt.Sprintf("%s=%v", n, stats[n]))
	}
	return strings.Join(words, " ")
}

const (
	maxStats              = node.MaxStats
	maxCommandOutputBytes = 64 << 10
	commandWaitDelay      = time.Second // how long background children may keep the output open
)

// hostStats returns the measured statistics. Their names follow mod_athena's examples where those
// have one, and otherwise the statistics of nodes.
func hostStats(s *node.Stats) map[string]float64 {
	out := map[string]float64{"load1": s.Load1, "cpu": 1 - s.CPUIdle}
	if used := s.MemUsed(); !math.IsNaN(used) {
		out["mem_used"] = used
	}
	for name, v := range out {
		out[name] = math.Round(v*1e4) / 1e4 // further digits are noise
	}
	return out
}

// runStatsCommand runs a shell command and parses its standard output.
func runStatsCommand(ctx context.Context, command string, timeout time.Duration, stderr io.Writer) (map[string]float64, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", command)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // so that Cancel also kills its children
	cmd.Cancel = func() error {
		if err := syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL); !errors.Is(err, syscall.ESRCH) {
			return err
		}
		return os.ErrProcessDone
	}
	cmd.WaitDelay = commandWaitDelay
	out := &boundedBuffer{limit: maxCommandOutputBytes}
	cmd.Stdout, cmd.Stderr = out, stderr
	err := cmd.Run()
	switch {
	case out.overflowed:
		err = fmt.Errorf("output exceeds %d bytes", maxCommandOutputBytes)
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		err = fmt.Errorf("timed out after %v and was killed (increase --timeout)", timeout)
	case errors.Is(err, exec.ErrWaitDelay):
		err = errors.New("a background process keeps its output open")
	}
	var stats map[string]float64
	if err == nil {
		stats, err = parseStats(string(human.Decode(out.buf.Bytes())))
	}
	if err != nil {
		return nil, fmt.Errorf("command %q: %w", command, err)
	}
	return stats, nil
}

// boundedBuffer is a buffer whose Write fails if it would exceed limit bytes.
type boundedBuffer struct {
	buf        bytes.Buffer
	limit      int
	overflowed bool
}

var errTooMuchOutput = errors.New("too much output")

// Write implements [io.Writer].
func (b *boundedBuffer) Write(p []byte) (int, error) {
	if b.buf.Len()+len(p) > b.limit {
		b.overflowed = true
		return 0, errTooMuchOutput
	}
	return b.buf.Write(p)
}

// parseStats parses one statistic per line. It skips empty lines and lines that begin with #.
func parseStats(text string) (map[string]float64, error) {
	out := map[string]float64{}
	number := 0
	for line := range strings.Lines(text) {
		number++
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		name, value, err := parseStat(line)
		if err != nil {
			return nil, fmt.Errorf("line %d, %.40q: %w", number, line, err)
		}
		if _, twice := out[name]; twice {
			return nil, fmt.Errorf("line %d: %s is given twice", number, name)
		}
		out[name] = value
		if len(out) > maxStats {
			return nil, fmt.Errorf("line %d: want at most %d statistics", number, maxStats)
		}
	}
	return out, nil
}

// parseStat parses "name=value" or "name value".
func parseStat(s string) (name string, value float64, err error) {
	name, text, ok := strings.Cut(s, "=")
	if !ok {
		name, text, _ = strings.Cut(strings.ReplaceAll(s, "\t", " "), " ")
	}
	name, text = strings.TrimSuffix(strings.TrimSpace(name), ":"), strings.TrimSpace(text)
	if strings.Contains(text, ",") {
		return "", 0, fmt.Errorf(
			"%w, with a decimal point instead of a comma: run the command with LC_ALL=C", errInvalidStatValue)
	}
	if len(name) < 2 || !node.ValidStatName(name) {
		return "", 0, fmt.Errorf("want name=value, where name starts with a letter and has 2 to "+
			"%d letters, digits, dots, hyphens or underscores",
			node.MaxStatName)
	}
	// ParseFloat would accept inf, nan and hex.
	if text == "" || strings.Trim(text, "0123456789.eE+-") != "" {
		return "", 0, errInvalidStatValue
	}
	value, err = strconv.ParseFloat(text, 64)
	if err != nil || value < 0 {
		return "", 0, errInvalidStatValue
	}
	return name, math.Abs(value), nil // turn -0 into 0
}

var errInvalidStatValue = errors.New("want a non-negative number as the value, as in queue=17")
