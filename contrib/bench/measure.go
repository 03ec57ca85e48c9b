package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"backhand/contrib/bench/load"
)

// sample is one measurement.
type sample struct {
	Row        string  `json:"row"`
	Test       string  `json:"test"`
	Proxy      string  `json:"proxy"`
	Rep        int     `json:"rep"`
	Bad        int     `json:"bad"`
	Reason     string  `json:"why,omitempty"`
	OtherCores float64 `json:"other"` // cores used by unrelated processes
	// Values holds the metrics by name: CPU time in microseconds per request, latencies in
	// microseconds, memory in KiB, and log lines and system calls per request.
	Values map[string]float64 `json:"values"`
	Load   load.Result        `json:"load"`
	Calls  map[string]float64 `json:"calls,omitempty"` // system calls per request, by name
}

func (s *sample) recordFailures(n int, reason string) {
	s.Bad += n
	if s.Reason != "" {
		s.Reason += "; "
	}
	s.Reason += reason
}

// defaultWarmup is how long the load runs before each measurement.
const defaultWarmup = 500 * time.Millisecond

// measure starts the proxy and runs one test. An error ends the run; failures of the proxy are
// recorded in the sample instead.
func (b *bench) measure(ctx context.Context, r row, t test, sub subject) (s sample, err error) {
	s = sample{Row: r.key, Test: t.key, Proxy: sub.name, Values: map[string]float64{}}
	if err := b.origin.checkRunning(); err != nil {
		return s, err
	}
	srv, err := b.startSubject(ctx, sub)
	if err != nil {
		s.recordFailures(1, err.Error())
		return s, ctx.Err()
	}
	requests := 0
	if err := b.probe(srv, t.spec.Path); err != nil {
		s.recordFailures(1, err.Error())
	}
	switch t.kind {
	case kindLoad:
		requests, err = b.measureLoad(ctx, srv, t, &s)
	case kindIdleMemory:
		err = b.measureIdleMemory(ctx, srv, t, &s)
	case kindSyscalls:
		err = b.measureSyscalls(ctx, srv, t, &s)
	}
	if err == nil && s.Load.Bytes == 0 && t.kind != kindSyscalls {
		s.recordFailures(1, "no response")
	}
	if exitErr := srv.checkRunning(); exitErr != nil {
		s.recordFailures(1, exitErr.Error())
	}
	if srv != b.origin && !srv.stop() {
		b.addNote(fmt.Sprintf("%s did not exit within %v of SIGTERM and was killed", srv.name, stopTimeout))
	}
	if sub.countLogLines != nil && requests > 0 {
		s.Values["logged"] = float64(sub.countLogLines()) / float64(requests)
	}
	return s, err
}

// startSubject starts a proxy with an empty log. For direct, it returns the running origin.
func (b *bench) startSubject(ctx context.Context, sub subject) (*server, error) {
	if sub.commands == nil {
		return b.origin, nil
	}
	if sub.clearLog != nil {
		sub.clearLog()
	}
	return b.startServer(ctx, sub, b.proxyCore)
}

// measureLoad measures CPU time, throughput and latency. It returns the total request count.
func (b *bench) measureLoad(ctx context.Context, srv *server, t test, s *sample) (requests int, err error) {
	warm, err := b.runLoad(ctx, srv, t.spec, b.warmup, s)
	if err != nil {
		return 0, err
	}
	before, after, err := b.runMeteredLoad(ctx, srv, t, s)
	if err != nil || s.Load.Requests == 0 {
		return 0, err
	}
	n := float64(s.Load.Requests)
	// There are few large responses, so count partial ones by the bytes received.
	if t.spec.Length > 64<<10 {
		n = float64(s.Load.Bytes) / float64(t.spec.Length)
	}
	total, user := after.proxy.since(before.proxy)
	s.Values["cpu"] = total / n * 1e6
	if t.spec.Rate == 0 { // user time is sampled; a mostly idle core has too few samples
		s.Values["user"] = user / n * 1e6
	}
	s.Values["rate"] = n / s.Load.Secs
	s.Values["p50"], s.Values["p99"] = s.Load.P50, s.Load.P99
	s.OtherCores = max(0, after.otherSeconds()-before.otherSeconds()) / after.at.Sub(before.at).Seconds()
	return warm.Requests + s.Load.Requests + 1, nil
}

// runMeteredLoad runs the load between two CPU snapshots. It retries if there was neither data nor
// an error, which can happen on a very busy machine. A hung proxy fails every attempt.
func (b *bench) runMeteredLoad(ctx context.Context, srv *server, t test, s *sample) (before, after cpuSnapshot, err error) {
	const maxAttempts = 3
	for range maxAttempts {
		if before, err = b.snapshotCPU(srv); err != nil {
			return before, after, err
		}
		if s.Load, err = b.runLoad(ctx, srv, t.spec, b.opt.duration, s); err != nil {
			return before, after, err
		}
		if after, err = b.snapshotCPU(srv); err != nil || s.Load.Bytes > 0 || s.Load.Bad() > 0 {
			return before, after, err
		}
	}
	return before, after, nil
}

// cpuSnapshot holds the CPU counters that are read before and after a load.
type cpuSnapshot struct {
	at            time.Time
	machine, own  float64 // CPU seconds of the machine, and of bench with its generator
	proxy, origin cpuUsage
}

// otherSeconds returns the CPU time used by unrelated processes.
func (r cpuSnapshot) otherSeconds() float64 {
	return r.machine - r.own - r.proxy.total - r.origin.total
}

func (b *bench) snapshotCPU(srv *server) (r cpuSnapshot, err error) {
	r.at = time.Now()
	if r.proxy, err = srv.account.usage(); err != nil {
		return r, err
	}
	if srv != b.origin {
		if r.origin, err = b.origin.account.usage(); err != nil {
			return r, err
		}
	}
	for _, scope := range []int{syscall.RUSAGE_SELF, syscall.RUSAGE_CHILDREN} {
		var u syscall.Rusage
		if err := syscall.Getrusage(scope, &u); err != nil {
			return r, err
		}
		r.own += time.Duration(u.Utime.Nano() + u.Stime.Nano()).Seconds()
	}
	r.machine, err = readBusySeconds()
	return r, err
}

func (b *bench) measureIdleMemory(ctx context.Context, srv *server, t test, s *sample) error {
	if !sleepOrStop(700*time.Millisecond, ctx.Done()) {
		return ctx.Err()
	}
	pids, err := srv.account.pids()
	if err != nil {
		return err
	}
	_, before := readMemory(pids)
	measured := make(chan [2]int, 1)
	timer := time.AfterFunc(idleMemoryDelay, func() {
		pids, _ := srv.account.pids() // exited processes correctly count as 0
		rss, pss := readMemory(pids)
		measured <- [2]int{rss, pss}
	})
	defer timer.Stop()
	s.Load, err = b.runLoad(ctx, srv, t.spec, idleDuration, s)
	if err != nil {
		return err
	}
	if lost := t.spec.Conns - s.Load.Open; lost > 0 {
		s.recordFailures(lost, fmt.Sprintf("%d idle connections lost", lost))
	}
	now := <-measured
	rss, pss := now[0], now[1]
	s.Values["rss"], s.Values["pss"] = float64(rss), float64(pss)
	s.Values["memory"] = float64(max(0, pss-before)) / float64(t.spec.Conns)
	return nil
}

// runLoad runs the generator as a subprocess on the load core, and records its failures in s.
func (b *bench) runLoad(ctx context.Context, srv *server, spec load.Spec, secs time.Duration, s *sample) (r load.Result, err error) {
	spec.Addr, spec.Duration = srv.addr, secs
	text, err := json.Marshal(spec)
	if err != nil {
		return r, err
	}
	ctx, cancel := context.WithTimeout(ctx, secs+30*time.Second)
	defer cancel()
	c := exec.CommandContext(ctx, b.executable, launchCommand, fmt.Sprint(b.loadCore), "", b.executable, generatorCommand, string(text))
	c.Env = append(os.Environ(), "GOMAXPROCS=1", "GOGC=off", "GODEBUG=asyncpreemptoff=1")
	if spec.TLS {
		c.Env = append(c.Env, "GOGC=400") // crypto/tls allocates
	}
	out, err := c.Output()
	if err := context.Cause(ctx); errors.Is(err, context.Canceled) {
		return r, err
	}
	if err != nil {
		if e, is := errors.AsType[*exec.ExitError](err); is {
			err = fmt.Errorf("%w: %s", err, strings.TrimSpace(string(e.Stderr)))
		}
		return r, fmt.Errorf("the load generator: %w", err)
	}
	if err := json.Unmarshal(out, &r); err != nil {
		return r, fmt.Errorf("invalid load generator output %q: %w", out, err)
	}
	if r.Bad() > 0 {
		s.recordFailures(r.Bad(), r.FailureSummary())
	}
	return r, nil
}

// generatorCommand is the subcommand that runs the generator. Its argument is a JSON load.Spec.
const generatorCommand = "load"

func runGenerator(args []string) error {
	if len(args) != 1 {
		return fmt.Errorf("%s: want a load spec in JSON", generatorCommand)
	}
	var spec load.Spec
	if err := json.Unmarshal([]byte(args[0]), &spec); err != nil {
		return err
	}
	r, err := load.Run(spec)
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(r)
}
