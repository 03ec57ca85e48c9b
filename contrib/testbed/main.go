// Command testbed measures the quality of backhand's balancing. It runs real agents in network
// namespaces, in front of origins that simulate work by sleeping, and compares them with HAProxy,
// nginx, Apache and an ideal balancer under the same load. See README.md.
package main

import (
	"context"
	"encoding/gob"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"backhand/contrib/testbed/ideal"
	"backhand/contrib/testbed/load"
	"backhand/contrib/testbed/origin"
	"backhand/contrib/testbed/watch"
)

func main() {
	// Catch SIGPIPE too, so that the servers are stopped if the reader of the output exits.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE)
	err := dispatch(ctx, os.Args[1:], os.Stdout, os.Stderr)
	stop()
	if err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "testbed:", err)
		os.Exit(1)
	}
}

// Subcommands with which this program re-executes itself on a host. Each takes a JSON spec.
const (
	originCommand = "origin"
	idealCommand  = "ideal"
	loadCommand   = "load"
	watchCommand  = "watch"
)

func dispatch(ctx context.Context, args []string, out, progress io.Writer) error {
	if len(args) == 2 {
		switch spec := []byte(args[1]); args[0] {
		case originCommand:
			var s origin.Spec
			if err := json.Unmarshal(spec, &s); err != nil {
				return err
			}
			return origin.Run(ctx, s)
		case idealCommand:
			var s ideal.Spec
			if err := json.Unmarshal(spec, &s); err != nil {
				return err
			}
			return ideal.Run(ctx, s)
		case loadCommand:
			return runSubcommand(ctx, spec, out, load.Run)
		case watchCommand:
			return runSubcommand(ctx, spec, out, watch.Run)
		}
	}
	opt, err := parseFlags(args, progress)
	if err != nil {
		return err
	}
	return run(ctx, opt, args, out, progress)
}

// runSubcommand decodes the JSON spec, calls do, and writes the result as gob for the parent.
func runSubcommand[S, R any](ctx context.Context, spec []byte, out io.Writer, do func(context.Context, S) (R, error)) error {
	var s S
	if err := json.Unmarshal(spec, &s); err != nil {
		return err
	}
	r, err := do(ctx, s)
	if err != nil {
		return err
	}
	return gob.NewEncoder(out).Encode(r)
}

// run performs the measurements and reports the results so far, even if it was interrupted.
func run(ctx context.Context, opt options, args []string, out, progress io.Writer) error {
	if err := checkRequirements(requiredPrograms(opt)); err != nil {
		return err
	}
	measurements := planMeasurements(opt)
	if len(measurements) > 0 { // the loss scenario is light and coarse, so it needs no lock
		held, err := acquireMachineLock(ctx, progress)
		if err != nil {
			return err
		}
		defer held.Close()
	}
	b, err := newTestbed(ctx, opt, measurements, progress)
	if err != nil {
		return err
	}
	fmt.Fprintf(progress, "%d measurements, about %v\n", opt.countMeasurements(measurements), opt.estimateDuration(measurements).Round(10*time.Second))
	r := newReport(opt, args, b.commit)
	var failed error
	for i, t := range measurements {
		s, err := b.measure(ctx, t)
		if err != nil {
			failed = err
			break
		}
		fmt.Fprintf(progress, "%d/%d %s\n", i+1, len(measurements), s.summary())
		r.Samples = append(r.Samples, s)
	}
	if opt.includesLoss() && failed == nil {
		r.Loss, failed = b.measurePacketLoss(ctx)
	}
	if opt.simulate && failed == nil {
		r.Simulated, failed = b.runSimulator(ctx, measurements)
	}
	failed = errors.Join(failed, b.close())
	if len(r.Samples) > 0 || len(r.Loss) > 0 {
		r.Targets = append(balancingTargets(opt, r.Samples), lossTargets(r.Loss)...)
		r.write(out)
		failed = errors.Join(failed, r.saveJSON(opt.jsonFile))
	}
	return failed
}

func parseFlags(args []string, progress io.Writer) (o options, err error) {
	f := flag.NewFlagSet("testbed", flag.ContinueOnError)
	f.SetOutput(progress)
	scenarios := f.String("scenarios", joinNames(defaultScenarios()), "scenarios to run, from "+joinNames(allScenarios()))
	policies := f.String("policies", "", "policies to compare, from "+joinNames(builtinPolicies())+" (default: all)")
	fronts := f.String("fronts", "1,4,12,24", "numbers of load balancers in the main scenario")
	secs := f.Float64("secs", 0, "seconds per measurement, 1 to 600 (default 100, or 600 for loss)")
	warm := f.Float64("warm", 15, "seconds of warm-up before each measurement, 0.5 to 120")
	mean := f.Duration("mean", 50*time.Millisecond, "mean work per request, 5ms to 1s; doubling it halves the request rate")
	seed := f.Uint("seed", 1, "random seed of the traces, incremented for each repetition")
	f.IntVar(&o.reps, "reps", 1, "repetitions, 1 to 100")
	f.Float64Var(&o.load, "load", .85, "request rate as a fraction of capacity, 0.01 to 1.5")
	f.IntVar(&o.members, "members", 24, "members, 2 to 99")
	f.IntVar(&o.slowMembers, "slow", 5, "number of members that are three times slower")
	f.Float64Var(&o.maxCPUShare, "void", .6, "share of the machine's CPU time above which a measurement is void")
	f.StringVar(&o.binary, "backhand", "", "a binary to measure, instead of one built from this clone")
	f.BoolVar(&o.untuned, "untuned", false, "leave the members' capacity and connections unset")
	f.BoolVar(&o.keepFiles, "keep", false, "keep the generated files and the programs' output")
	f.BoolVar(&o.simulate, "simulate", true, "also replay the main and gossip traces in the simulator")
	f.StringVar(&o.jsonFile, "json", "", "write every measurement to this file")
	var own []policy
	f.Func("chain", "NAME=STEP;STEP: also measure this chain", func(text string) error {
		p, err := parseCustomChain(text)
		own = append(own, p)
		return err
	})
	if err := f.Parse(args); err != nil {
		return o, err
	}
	o.lossDuration = defaultLossDuration
	if isFlagSet(f, "secs") {
		o.lossDuration = time.Duration(*secs * 1e9)
	} else {
		*secs = defaultSeconds
	}
	o.duration = time.Duration(*secs * 1e9)
	o.warmup = time.Duration(*warm * 1e9)
	o.meanWork = *mean
	o.seed = uint64(*seed)
	var errs [3]error
	o.scenarios, errs[0] = selectByName("-scenarios", *scenarios, allScenarios())
	o.policies, errs[1] = selectByName("-policies", *policies, builtinPolicies())
	if *policies == "" {
		o.policies = builtinPolicies()
	}
	o.policies = append(o.policies, own...)
	o.fronts, errs[2] = parseHostCounts("-fronts", *fronts)
	if f.NArg() > 0 {
		err = fmt.Errorf("unexpected arguments %q", f.Args())
	}
	return o, errors.Join(errs[0], errs[1], errs[2], err, o.validate(*secs, *warm))
}

func isFlagSet(f *flag.FlagSet, name string) (given bool) {
	f.Visit(func(one *flag.Flag) { given = given || one.Name == name })
	return given
}

func (o options) validate(secs, warm float64) error {
	var errs []error
	within := func(name string, v, low, high float64) {
		if !(v >= low && v <= high) {
			errs = append(errs, fmt.Errorf("%s is %v: want %v to %v", name, v, low, high))
		}
	}
	within("-secs", secs, 1, 600)
	within("-warm", warm, .5, 120)
	within("-mean in ms", ms(o.meanWork), 5, 1000)
	within("-reps", float64(o.reps), 1, 100)
	within("-load", o.load, .01, 1.5)
	within("-members", float64(o.members), 2, maxHosts)
	within("-slow", float64(o.slowMembers), 0, float64(o.members-1))
	within("-void", o.maxCPUShare, .01, 1)
	known := map[string]bool{}
	for _, p := range o.policies {
		if known[p.key] {
			errs = append(errs, fmt.Errorf("duplicate policy %q", p.key))
		}
		known[p.key] = true
	}
	return errors.Join(errs...)
}

// named is a scenario or a policy.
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

func parseHostCounts(flag, list string) (chosen []int, err error) {
	for w := range strings.SplitSeq(list, ",") {
		n, e := strconv.Atoi(w)
		if e != nil || n < 1 || n > maxHosts {
			err = errors.Join(err, fmt.Errorf("%s: %q is not a number from 1 to %d", flag, w, maxHosts))
		}
		if !slices.Contains(chosen, n) {
			chosen = append(chosen, n)
		}
	}
	return chosen, err
}
