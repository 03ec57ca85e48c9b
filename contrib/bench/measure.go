package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"backhand/contrib/bench/load"
	"backhand/contrib/internal/proc"
	"backhand/contrib/internal/wait"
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
	// microseconds, memory in KiB, log lines, system calls and body bytes per request, and refusals
	// and shares per 100 requests.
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

// defaultWarmup is how long the load runs before the first measurement of a process.
const defaultWarmup = 300 * time.Millisecond

// session is a subject from its start to its stop.
type session struct {
	subject
	srv      *server // nil if it did not start
	requests int
	samples  []sample // by repetition
}

// measure starts all subjects, runs the test on them in a new random order for each repetition, and
// stops them. An error ends the run; failures of a proxy are recorded in its samples instead.
func (b *bench) measure(ctx context.Context, r row, t test, reps int, subjects ...subject) (samples []sample, err error) {
	if err := b.origin.checkRunning(); err != nil {
		return nil, err
	}
	sessions := make([]session, len(subjects))
	for i, sub := range subjects {
		sessions[i].subject = sub
		for rep := range reps {
			sessions[i].samples = append(sessions[i].samples, sample{Row: r.key, Test: t.key, Proxy: sub.name, Rep: rep, Values: map[string]float64{}})
		}
	}
	err = b.runSessions(ctx, t, reps, sessions)
	for i := range sessions {
		b.stopSession(&sessions[i])
		samples = append(samples, sessions[i].samples...)
	}
	return samples, err
}

func (b *bench) runSessions(ctx context.Context, t test, reps int, sessions []session) error {
	for _, i := range rand.Perm(len(sessions)) {
		if err := b.startSession(ctx, t, &sessions[i]); err != nil {
			return err
		}
	}
	for rep := range reps {
		for _, i := range rand.Perm(len(sessions)) {
			if s := &sessions[i]; s.srv != nil {
				if err := b.takeSample(ctx, s.srv, t, &s.samples[rep]); err != nil {
					return err
				}
				s.requests += s.samples[rep].Load.Requests
			}
		}
	}
	return nil
}

// startSession starts a proxy with an empty log, checks one response and warms the proxy up.
func (b *bench) startSession(ctx context.Context, t test, s *session) (err error) {
	if s.clearLog != nil {
		s.clearLog()
	}
	if s.name == direct {
		s.srv = b.origin
	} else {
		s.srv, err = b.startProxy(ctx, s.subject)
		if err != nil {
			s.failAll(err)
			return ctx.Err()
		}
	}
	if err := b.probe(s.srv, t.spec.Path); err != nil {
		s.failAll(err)
	}
	if t.kind != kindLoad {
		return nil
	}
	warmup := b.warmup
	if t.spec.Site && s.clustered {
		warmup *= 10 // balancing depends on the members' beats
	}
	warm, err := b.runLoad(ctx, s.srv, t.spec, warmup, &s.samples[0])
	s.requests = warm.Requests + 1
	return err
}

func (s *session) failAll(err error) {
	for i := range s.samples {
		s.samples[i].recordFailures(1, err.Error())
	}
}

func (b *bench) stopSession(s *session) {
	if s.srv == nil || s.srv == b.origin {
		return
	}
	if err := s.srv.checkRunning(); err != nil {
		s.failAll(err)
	}
	if s.clustered { // a graceful shutdown would wait for the peers
		s.srv.kill()
	} else if !s.srv.stop() {
		b.addNote(fmt.Sprintf("%s did not exit within %v of SIGTERM and was killed", s.name, stopTimeout))
	}
	if s.countLogLines != nil && s.requests > 0 {
		s.samples[0].Values["logged"] = float64(s.countLogLines()) / float64(s.requests)
	}
}

// startProxy starts a subject on the proxy's core, or on all cores if it has several threads.
func (b *bench) startProxy(ctx context.Context, sub subject) (*server, error) {
	if sub.threads > 1 {
		return b.startServer(ctx, sub, b.cores)
	}
	return b.startServer(ctx, sub, b.cores[:1])
}

func (b *bench) takeSample(ctx context.Context, srv *server, t test, s *sample) (err error) {
	switch t.kind {
	case kindLoad:
		if t.spec.Site && srv.clustered {
			err = b.measureBalancing(ctx, srv, t, s)
		} else {
			err = b.measureLoad(ctx, srv, t, s)
		}
	case kindIdleMemory:
		err = b.measureIdleMemory(ctx, srv, t, s)
	case kindSyscalls:
		return b.measureSyscalls(ctx, srv, t, s)
	}
	if err == nil && s.Load.Bytes == 0 {
		s.recordFailures(1, "no response")
	}
	return err
}

// measureLoad measures CPU time, throughput and latency.
func (b *bench) measureLoad(ctx context.Context, srv *server, t test, s *sample) error {
	before, after, err := b.runMeteredLoad(ctx, srv, t, s)
	if err != nil || s.Load.Requests == 0 {
		return err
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
	if t.spec.Site {
		s.Values["front"] = (after.front - before.front) / n * 1e6
		s.Values["body"] = float64(s.Load.BodyBytes) / n
	}
	s.Values["rate"] = n / s.Load.Secs
	s.Values["p50"], s.Values["p99"] = s.Load.P50, s.Load.P99
	s.OtherCores = max(0, after.otherSeconds()-before.otherSeconds()) / after.at.Sub(before.at).Seconds()
	return nil
}

// runMeteredLoad runs the load between two CPU snapshots. It retries if there was neither data nor
// an error, which can happen on a very busy machine. A hung proxy fails every attempt.
func (b *bench) runMeteredLoad(ctx context.Context, srv *server, t test, s *sample) (before, after cpuSnapshot, err error) {
	const maxAttempts = 3
	for range maxAttempts {
		before, err = b.snapshotCPU(srv)
		if err != nil {
			return before, after, err
		}
		s.Load, err = b.runLoad(ctx, srv, t.spec, b.opt.duration, s)
		if err != nil {
			return before, after, err
		}
		after, err = b.snapshotCPU(srv)
		if err != nil || s.Load.Bytes > 0 || s.Load.Bad() > 0 {
			return before, after, err
		}
	}
	return before, after, nil
}

// cpuSnapshot holds the CPU counters that are read before and after a load.
type cpuSnapshot struct {
	at            time.Time
	machine, own  float64 // CPU seconds of the machine, and of bench with its generator
	front         float64 // CPU seconds of the proxy's process that accepts the clients
	proxy, origin cpuUsage
}

// otherSeconds returns the CPU time used by unrelated processes.
func (s cpuSnapshot) otherSeconds() float64 {
	return s.machine - s.own - s.proxy.total - s.origin.total
}

func (b *bench) snapshotCPU(srv *server) (r cpuSnapshot, err error) {
	r.at = time.Now()
	r.proxy, err = srv.account.usage()
	if err != nil {
		return r, err
	}
	r.front = readProcessCPU(srv.sessionLeaders[len(srv.sessionLeaders)-1])
	if srv != b.origin {
		r.origin, err = b.origin.account.usage()
		if err != nil {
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
	r.machine, err = proc.ReadBusySeconds()
	return r, err
}

func (b *bench) measureIdleMemory(ctx context.Context, srv *server, t test, s *sample) error {
	if wait.Sleep(ctx, 700*time.Millisecond) != nil {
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
	spec.Addr = srv.addr
	spec.Duration = secs
	spec.Compressed = srv.compress
	if n := srv.hosts; n > 0 { // each gets the same number of connections
		spec.Hosts, spec.Conns = n, (spec.Conns+n-1)/n*n
	}
	text, err := json.Marshal(spec)
	if err != nil {
		return r, err
	}
	ctx, cancel := context.WithTimeout(ctx, secs+30*time.Second)
	defer cancel()
	c := exec.CommandContext(ctx, b.executable, launchArgs(b.loadCores, "", b.executable, generatorCommand, string(text))...)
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
