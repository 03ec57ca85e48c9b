// Command bench compares backhand's cost per request with that of HAProxy and, optionally, nginx,
// Apache and Caddy, on the same machine and under the same load. See README.md.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"
)

func main() {
	// Catch SIGPIPE too, so that the servers are stopped if the reader of the output exits.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE)
	code := run(ctx, os.Args[1:], os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}

// errBadResponses means that the benchmark itself worked, but backhand misbehaved.
var errBadResponses = errors.New("backhand returned bad responses")

// run returns the exit code: 1 if backhand returned a bad response or exceeded its budget, and 2 if
// the run failed.
func run(ctx context.Context, args []string, out, progress io.Writer) int {
	err := dispatch(ctx, args, out, progress)
	switch {
	case err == nil || errors.Is(err, flag.ErrHelp):
		return 0
	case errors.Is(err, errBadResponses) || errors.Is(err, errOverBudget):
		fmt.Fprintln(progress, "bench:", err)
		return 1
	}
	fmt.Fprintln(progress, "bench:", err)
	return 2
}

func dispatch(ctx context.Context, args []string, out, progress io.Writer) error {
	if len(args) > 0 {
		switch args[0] {
		case launchCommand:
			return launch(args[1:])
		case generatorCommand:
			return runGenerator(args[1:])
		case instructionsCommand:
			return runInstructions(ctx, args[1:], out, progress)
		case quietCommand:
			return runQuiet(ctx, args[1:], out, progress)
		case pgoCommand:
			return runPGO(ctx, args[1:], progress)
		case mutexCommand:
			return runMutex(ctx, args[1:], out, progress)
		}
	}
	opt, file, err := parseFlags(args, progress)
	if err != nil {
		return err
	}
	b, err := newBench(opt, progress)
	if err != nil {
		return err
	}
	defer b.close()
	return b.finish(b.run(ctx), file, out, args)
}

// finish reports the samples collected so far, even if the run was interrupted.
func (b *bench) finish(failed error, file string, out io.Writer, args []string) error {
	if len(b.samples) > 0 {
		b.writeReport(out, args)
		if file != "" {
			failed = errors.Join(failed, b.saveJSON(file))
		}
	}
	if failed == nil && len(b.failures) > 0 {
		return errBadResponses
	}
	if failed == nil && b.opt.publish {
		return b.headline().publish()
	}
	return failed
}

// parseOnlyFlags parses args, and rejects arguments that are not flags.
func parseOnlyFlags(f *flag.FlagSet, args []string, progress io.Writer) error {
	f.SetOutput(progress)
	err := f.Parse(args)
	if err == nil && f.NArg() > 0 {
		err = fmt.Errorf("unexpected arguments %q", f.Args())
	}
	return err
}

func parseFlags(args []string, progress io.Writer) (opt options, file string, err error) {
	f := flag.NewFlagSet("bench", flag.ContinueOnError)
	rows := f.String("rows", "", "farm layouts to measure, or all (default: those that fit -tests)")
	tests := f.String("tests", "", "loads to run (default: all with -rows, otherwise "+siteTest+")")
	against := f.String("against", "haproxy", "proxies to compare with, from "+joinNames(allOtherProxies())+"; empty for none")
	secs := f.Float64("secs", 0.5, "seconds per measurement, 0.1 to 60")
	cpu := f.String("cpu", "auto", "source of CPU time: auto (cgroup v1 if available) or proc (/proc/PID/stat)")
	f.IntVar(&opt.reps, "reps", 12, "repetitions, 1 to 100")
	f.Float64Var(&opt.precision, "precision", 0, "keep repeating until the CPU ratio is known to within this fraction, such as 0.05")
	f.DurationVar(&opt.limit, "limit", time.Minute, "time for each row and test after which -precision gives up")
	f.StringVar(&opt.compare, "compare", "", "another backhand binary to compare with")
	f.StringVar(&opt.binary, "backhand", "", "a binary to measure, instead of one built from this clone")
	f.StringVar(&file, "json", "", "write every sample to this file")
	f.BoolVar(&opt.publish, "publish", false, "write the headline result to "+headlineFile+", the manual and its chart")
	if err := parseOnlyFlags(f, args, progress); err != nil {
		return opt, "", err
	}
	given := map[string]bool{}
	f.Visit(func(f *flag.Flag) { given[f.Name] = true })
	if !given["tests"] {
		*tests = siteTest
		if given["rows"] {
			*tests = joinNames(allTests())
		}
	}
	if !given["rows"] || *rows == "all" {
		*rows = joinNames(append(siteRows(), singleURLRows()...))
	}
	var errs [3]error
	opt.rows, errs[0] = selectByName("-rows", *rows, knownRows())
	opt.tests, errs[1] = selectByName("-tests", *tests, allTests())
	opt.against, errs[2] = selectByName("-against", *against, allOtherProxies())
	err = errors.Join(errs[:]...)
	if len(opt.rows) == 0 || len(opt.tests) == 0 {
		err = errors.Join(err, errors.New("-rows and -tests: want at least one each"))
	}
	if err == nil {
		opt.rows = slices.DeleteFunc(opt.rows, func(r row) bool {
			return !slices.ContainsFunc(opt.tests, func(t test) bool { return t.reps(r, 1) > 0 })
		})
		if len(opt.rows) == 0 {
			err = errors.New("-tests: no test applies to these -rows; the tls, http3 and site rows have their own tests")
		}
	}
	if opt.publish && (given["rows"] || given["tests"] || given["against"]) {
		err = errors.Join(err, errors.New("-publish needs the default run: remove -rows, -tests and -against"))
	}
	if opt.precision < 0 || opt.precision > 1 {
		err = errors.Join(err, fmt.Errorf("-precision is %v: want 0 to 1", opt.precision))
	}
	if opt.reps < 1 || opt.reps > 100 {
		err = errors.Join(err, fmt.Errorf("-reps is %d: want 1 to 100", opt.reps))
	}
	opt.duration = time.Duration(*secs * float64(time.Second))
	if *secs < .1 || *secs > 60 {
		err = errors.Join(err, fmt.Errorf("-secs is %v: want 0.1 to 60", *secs))
	}
	opt.useProcStat = *cpu == "proc"
	if !opt.useProcStat && *cpu != "auto" {
		err = errors.Join(err, fmt.Errorf("-cpu is %q: want auto or proc", *cpu))
	}
	return opt, file, err
}

// named is a row, a test or another proxy.
type named interface{ name() string }

func joinNames[T named](all []T) string {
	var s []string
	for _, v := range all {
		s = append(s, v.name())
	}
	return strings.Join(s, ",")
}

// selectByName returns the items named in a comma-separated list, without duplicates.
func selectByName[T named](flag, list string, all []T) (chosen []T, err error) {
	var known []string
	for w := range strings.SplitSeq(list, ",") {
		if w == "" || slices.Contains(known, w) {
			continue
		}
		known = append(known, w)
		i := slices.IndexFunc(all, func(v T) bool { return v.name() == w })
		if i < 0 {
			err = errors.Join(err, fmt.Errorf("%s: unknown name %q, want one of %s", flag, w, joinNames(all)))
			continue
		}
		chosen = append(chosen, all[i])
	}
	return chosen, err
}
