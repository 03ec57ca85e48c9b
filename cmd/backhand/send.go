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
	"backhand/gossip/sampler"
)

// How often figures are sent, and for how long the use of the CPUs is measured before the first.
const (
	leastEvery = time.Second
	mostEvery  = time.Hour
	cpuPeriod  = 500 * time.Millisecond
)

func sendCommand() *cli.Command {
	return &cli.Command{
		Name:      "send",
		Usage:     "push statistics to an engine from a host without an agent",
		ArgsUsage: "[NAME=VALUE...]",
		Description: "Measures this host's load1, cpu (CPU utilization, 0 to 1) and mem_used " +
			"(fraction of memory in use, 0 to 1), and pushes them as statistics of the physical " +
			"(static server) with this host's name. It pushes once or, with --every, until it " +
			"gets a signal, so it can run as a service.\n\n" +
			"Add custom statistics as NAME=VALUE arguments, or with a --command that prints one " +
			"per line: 'queue=3' or 'queue 3'. Values are non-negative numbers. A chain uses " +
			"them as in byStat stat.queue. Arguments override the command's output, which " +
			"overrides the measured values.\n\n" +
			"The command runs in a shell. If it fails or exceeds --timeout, nothing is pushed, " +
			"and the engine detects the missing update (expect_update).",
		Flags: engineFlags(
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
		Action: withArgs(0, maxFigures, send),
	}
}

// sender measures and pushes.
type sender struct {
	name    string
	given   map[string]float64 // on the command line
	host    sampler.Sampler    // nil: nothing is measured
	command string             // "": none
	timeout time.Duration      // of the command
	tell    io.Writer          // what was pushed; nil: nobody
	warn    io.Writer          // what went wrong
	push    func(ctx context.Context, name string, stats map[string]float64) error
}

func send(c *cli.Context) error {
	every := c.Duration("every")
	if c.IsSet("every") && (every < leastEvery || every > mostEvery) {
		return usagef("send: --every is %v, want a duration from 1s to 1h", shortTime(every))
	}
	s, err := newSender(c)
	if err != nil {
		return err
	}
	return interruptible(c.Context, func(ctx context.Context) error { return s.send(ctx, every) })
}

// send pushes once or, with a time, until the context ends.
func (s *sender) send(ctx context.Context, every time.Duration) error {
	err := s.begin(ctx)
	if err == nil {
		if every == 0 {
			return s.once(ctx)
		}
		s.run(ctx, every)
	}
	if every > 0 && ctx.Err() != nil {
		return nil // which is how it ends
	}
	return err
}

// newSender reads the command line.
func newSender(c *cli.Context) (*sender, error) {
	s := &sender{
		name: c.String("name"), command: c.String("command"), timeout: c.Duration("timeout"), warn: c.App.ErrWriter,
		given: map[string]float64{},
	}
	if c.Bool("verbose") {
		s.tell = c.App.Writer
	}
	for _, arg := range c.Args().Slice() {
		name, value, err := parseFigure(arg)
		if err != nil {
			return nil, usagef("send: %q: %v", arg, err)
		}
		s.given[name] = value
	}
	e, err := engineOf(c)
	if err != nil {
		return nil, err
	}
	s.push = e.push
	if s.name == "" {
		if s.name, err = os.Hostname(); err != nil {
			return nil, fmt.Errorf("get the host name: %w (set one with --name)", err)
		}
	}
	if !c.Bool("only") {
		if s.host, err = sampler.NewHost(sampler.ProcRoot, sampler.CgroupRoot); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// push sends statistics of a physical.
func (e *engine) push(ctx context.Context, name string, stats map[string]float64) error {
	_, err := e.post(ctx, "update/phys", struct {
		Name  string             `json:"h"`
		Stats map[string]float64 `json:"stats"`
	}{name, stats})
	return err
}

// begin takes the first look at the host, so that there is a time of which the use of the CPUs can be told.
func (s *sender) begin(ctx context.Context) error {
	if s.host == nil {
		return nil
	}
	if _, err := s.host.Sample(time.Now()); err != nil {
		return err
	}
	return pause(ctx, cpuPeriod)
}

// pause waits; with an error if the context ended before.
func pause(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-t.C:
		return nil
	}
}

// run pushes again and again until the context ends. What goes wrong is said when it begins, and when it ends.
func (s *sender) run(ctx context.Context, every time.Duration) {
	tick := time.NewTicker(every)
	defer tick.Stop()
	trouble := ""
	for {
		err := s.once(ctx)
		switch {
		case ctx.Err() != nil:
			return
		case err != nil && err.Error() != trouble:
			trouble = err.Error()
			fmt.Fprintf(s.warn, "backhand: %s; retrying\n", trouble)
		case err == nil && trouble != "":
			trouble = ""
			fmt.Fprintln(s.warn, "backhand: pushing statistics works again")
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// once measures and pushes.
func (s *sender) once(ctx context.Context) error {
	stats := map[string]float64{}
	if s.host != nil {
		measured, err := s.host.Sample(time.Now())
		if err != nil {
			return err
		}
		maps.Copy(stats, hostFigures(&measured))
	}
	if s.command != "" {
		own, err := commandFigures(ctx, s.command, s.timeout, s.warn)
		if err != nil {
			return err
		}
		maps.Copy(stats, own)
	}
	maps.Copy(stats, s.given)
	if err := s.push(ctx, s.name, stats); err != nil {
		return err
	}
	if s.tell != nil {
		fmt.Fprintln(s.tell, figuresLine(s.name, stats))
	}
	return nil
}

// figuresLine writes figures for people.
func figuresLine(name string, stats map[string]float64) string {
	words := []string{node.Printable(name) + ":"}
	for _, n := range slices.Sorted(maps.Keys(stats)) {
		words = append(words, fmt.Sprintf("%s=%v", n, stats[n]))
	}
	return strings.Join(words, " ")
}

// Bounds of what a command may print.
const (
	maxFigures       = node.MaxStats
	maxCommandOutput = 64 << 10
	commandLinger    = time.Second // for which what it left running may keep its output open
)

// hostFigures returns what is pushed of a host, under the names that mod_athena's own examples have for such figures, or else
// those that nodes have.
func hostFigures(s *node.Stats) map[string]float64 {
	out := map[string]float64{"load1": s.Load1, "cpu": 1 - s.CPUIdle}
	if used := s.MemUsed(); !math.IsNaN(used) {
		out["mem_used"] = used
	}
	for name, v := range out {
		out[name] = math.Round(v*1e4) / 1e4 // more than that is chance
	}
	return out
}

// commandFigures runs a command and reads what it prints. What it says on standard error goes to warn.
func commandFigures(ctx context.Context, command string, timeout time.Duration, warn io.Writer) (map[string]float64, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", command)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // what it starts ends with it
	cmd.Cancel = func() error {
		if err := syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL); !errors.Is(err, syscall.ESRCH) {
			return err
		}
		return os.ErrProcessDone
	}
	cmd.WaitDelay = commandLinger
	out := &boundedBuffer{most: maxCommandOutput}
	cmd.Stdout, cmd.Stderr = out, warn
	err := cmd.Run()
	switch {
	case out.full:
		err = fmt.Errorf("output exceeds %d bytes", maxCommandOutput)
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		err = fmt.Errorf("timed out after %v and was killed (increase --timeout)", timeout)
	case errors.Is(err, exec.ErrWaitDelay):
		err = errors.New("a background process keeps its output open")
	}
	var figures map[string]float64
	if err == nil {
		figures, err = parseFigures(string(node.PlainText(out.b.Bytes())))
	}
	if err != nil {
		return nil, fmt.Errorf("command %q: %w", command, err)
	}
	return figures, nil
}

// boundedBuffer keeps so many bytes. More are an error to who writes them.
type boundedBuffer struct {
	b    bytes.Buffer
	most int
	full bool
}

var errFull = errors.New("too much output")

// Write implements [io.Writer].
func (b *boundedBuffer) Write(p []byte) (int, error) {
	if b.b.Len()+len(p) > b.most {
		b.full = true
		return 0, errFull
	}
	return b.b.Write(p)
}

// parseFigures reads lines of name=value, or of name and value with blanks between them. Empty ones, and such as begin with #, are
// none.
func parseFigures(text string) (map[string]float64, error) {
	out := map[string]float64{}
	number := 0
	for line := range strings.Lines(text) {
		number++
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		name, value, err := parseFigure(line)
		if err != nil {
			return nil, fmt.Errorf("line %d, %.40q: %w", number, line, err)
		}
		if _, twice := out[name]; twice {
			return nil, fmt.Errorf("line %d: %s is given twice", number, name)
		}
		if out[name] = value; len(out) > maxFigures {
			return nil, fmt.Errorf("line %d: want at most %d statistics", number, maxFigures)
		}
	}
	return out, nil
}

// parseFigure reads name=value, or name and value with blanks between them.
func parseFigure(s string) (name string, value float64, err error) {
	name, text, ok := strings.Cut(s, "=")
	if !ok {
		name, text, _ = strings.Cut(strings.ReplaceAll(s, "\t", " "), " ")
	}
	name, text = strings.TrimSuffix(strings.TrimSpace(name), ":"), strings.TrimSpace(text)
	if strings.Contains(text, ",") {
		return "", 0, fmt.Errorf(
			"%w, with a decimal point instead of a comma: run the command with LC_ALL=C", errNoNumber)
	}
	if len(name) < 2 || !node.ValidStatName(name) {
		return "", 0, fmt.Errorf("want name=value, where name starts with a letter and has 2 to "+
			"%d letters, digits, dots, hyphens or underscores",
			node.MaxStatName)
	}
	if text == "" || strings.Trim(text, "0123456789.eE+-") != "" { // ParseFloat reads inf, nan and hexadecimal numbers as well
		return "", 0, errNoNumber
	}
	value, err = strconv.ParseFloat(text, 64)
	if err != nil || value < 0 {
		return "", 0, errNoNumber
	}
	return name, math.Abs(value), nil // -0 is 0
}

var errNoNumber = errors.New("want a non-negative number as the value, as in queue=17")
