package main

import (
	"context"
	_ "embed"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"backhand/contrib/internal/stats"
)

// instructionsCommand is the subcommand that counts instructions per request with callgrind.
const instructionsCommand = "instructions"

//go:embed budget.txt
var budgetText string

var errOverBudget = errors.New("over the instruction budget: find the cause with -keep and callgrind_annotate. " +
	"Raising contrib/bench/budget.txt needs a reason in the commit message")

// The result is the cheapest of several windows, because a timer that is due only adds work.
const (
	warmupRounds = 48
	windowRounds = 16
	windowCount  = 8
)

// instructionCount is the result for one agent.
type instructionCount struct {
	role       string
	perRequest stats.Spread // over the windows
	file       string       // callgrind's output for the cheapest window
}

func runInstructions(ctx context.Context, args []string, out, progress io.Writer) error {
	f := flag.NewFlagSet(instructionsCommand, flag.ContinueOnError)
	binary := f.String("backhand", "", "a binary to measure, instead of one built from this clone")
	keep := f.String("keep", "", "write a callgrind file for each agent to this directory")
	if err := parseOnlyFlags(f, args, progress); err != nil {
		return err
	}
	if _, err := exec.LookPath("valgrind"); err != nil {
		return errors.New("valgrind is not installed: install the Debian package valgrind")
	}
	b, err := newBench(options{binary: *binary, useProcStat: true}, progress)
	if err != nil {
		return err
	}
	defer b.close()
	if err := b.ensureBinary(ctx); err != nil {
		return err
	}
	b.loadCores = b.cores
	if err := b.startOrigin(ctx); err != nil {
		return err
	}
	original := b.binary
	b.binary = filepath.Join(b.dir, "counted")
	if err := copyWithCPUClock(original, b.binary, b.origin.sessionLeaders[0]); err != nil {
		return err
	}
	one, err := b.countInstructions(ctx, row{key: "one"}, "agent")
	if err != nil {
		return err
	}
	two, err := b.countInstructions(ctx, row{key: "two", member: "run", keys: true}, "member", "front")
	if err != nil {
		return err
	}
	counts := []instructionCount{one[0], two[1], two[0]}
	if *keep != "" {
		if err := keepCallgrindFiles(counts, *keep); err != nil {
			return err
		}
		fmt.Fprintf(progress, "each file in %s covers %d requests\n", *keep, windowRounds*lockstepConns)
	}
	return checkBudget(out, counts, budgetText)
}

// countInstructions runs the agents of a row under callgrind. The roles name them, in the order of
// the row's commands.
func (b *bench) countInstructions(ctx context.Context, r row, roles ...string) ([]instructionCount, error) {
	sub, err := b.backhandSubject(r, backhandName, b.binary)
	if err != nil {
		return nil, err
	}
	sub.slow = true
	vgdbPrefix := "--vgdb-prefix=" + filepath.Join(b.dir, "vgdb")
	for i, role := range roles {
		c := &sub.commands[i]
		// The toggle excludes the runtime's monitor thread, whose work depends on elapsed time.
		c.argv = append([]string{
			"valgrind", "-q", "--tool=callgrind", vgdbPrefix, "--callgrind-out-file=" + filepath.Join(b.dir, role),
			"--toggle-collect=runtime.sysmon", "--collect-atstart=yes", "--compress-pos=no",
		}, c.argv...)
		// Callgrind cannot follow Go's preemption signals.
		c.env = []string{"GOGC=off", "GODEBUG=asyncpreemptoff=1"}
	}
	srv, err := b.startWithRunningClock(ctx, sub)
	if err != nil {
		return nil, err
	}
	defer srv.kill()
	pids := slices.Concat(b.origin.sessionLeaders, srv.sessionLeaders)
	slices.Reverse(pids)
	l, err := newLockstep(srv.addr, pids)
	if err != nil {
		return nil, err
	}
	defer l.close()
	// Dump 1 has the startup and the warmup. Each later dump has one window.
	for _, rounds := range append([]int{warmupRounds}, slices.Repeat([]int{windowRounds}, windowCount)...) {
		if err := l.run(ctx, rounds); err != nil {
			return nil, fmt.Errorf("%w: %s", err, srv.outputTail())
		}
		for _, pid := range srv.sessionLeaders {
			if err := dumpCounts(ctx, vgdbPrefix, pid); err != nil {
				return nil, err
			}
		}
	}
	counts := make([]instructionCount, len(roles))
	for i, role := range roles {
		counts[i], err = readWindows(b.dir, role)
		if err != nil {
			return nil, err
		}
	}
	return counts, nil
}

// dumpCounts makes callgrind write its counters to the next file and reset them.
func dumpCounts(ctx context.Context, vgdbPrefix string, pid int) error {
	ctx, cancel := context.WithTimeout(ctx, slowTimeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, "vgdb", vgdbPrefix, fmt.Sprint("--pid=", pid), "--max-invoke-ms=10", "dump").CombinedOutput()
	if err != nil {
		return fmt.Errorf("vgdb dump: %w: %s", err, out)
	}
	return nil
}

func readWindows(dir, role string) (c instructionCount, err error) {
	var values []float64
	files := map[float64]string{}
	for i := range windowCount {
		file := filepath.Join(dir, fmt.Sprint(role, ".", i+2))
		text, err := os.ReadFile(file)
		if err != nil {
			return c, err
		}
		total, err := findNumber(string(text), "totals:")
		if err != nil {
			return c, fmt.Errorf("%s: %w", file, err)
		}
		v := float64(total) / (windowRounds * lockstepConns)
		values, files[v] = append(values, v), file
	}
	s := stats.SpreadOf(values)
	return instructionCount{role, s, files[s.Min]}, nil
}

// findNumber returns the positive number on the first line of the form "key number".
func findNumber(text, key string) (int, error) {
	for line := range strings.Lines(text) {
		if f := strings.Fields(line); len(f) == 2 && f[0] == key {
			if n, err := strconv.Atoi(f[1]); err == nil && n > 0 {
				return n, nil
			}
		}
	}
	return 0, fmt.Errorf("no line with %q and a positive number", key)
}

// unfinishedCall matches a call that began before the window. callgrind_annotate would report its
// inclusive cost as the caller's own.
var unfinishedCall = regexp.MustCompile(`(?m)^calls=0 .*\n.*\n`)

func keepCallgrindFiles(counts []instructionCount, dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	for _, c := range counts {
		text, err := os.ReadFile(c.file)
		if err != nil {
			return err
		}
		text = unfinishedCall.ReplaceAll(text, nil)
		if err := os.WriteFile(filepath.Join(dir, "callgrind."+c.role), text, 0o644); err != nil {
			return err
		}
	}
	return nil
}

// checkBudget prints the counts, and returns errOverBudget if one exceeds its budget.
func checkBudget(out io.Writer, counts []instructionCount, budgets string) (result error) {
	fmt.Fprint(out, "| role | instructions per request | budget | most expensive window |\n|---|---|---|---|\n")
	for _, c := range counts {
		budget, err := findNumber(budgets, c.role)
		if err != nil {
			return fmt.Errorf("budget.txt: %w", err)
		}
		verdict := ""
		if c.perRequest.Min > float64(budget) {
			verdict, result = ", exceeded", errOverBudget
		}
		fmt.Fprintf(out, "| %s | %.0f | %d%s | %.0f |\n", c.role, c.perRequest.Min, budget, verdict, c.perRequest.Max)
	}
	return result
}

// slowTimeout limits each wait for a process under callgrind.
const slowTimeout = 2 * time.Minute
