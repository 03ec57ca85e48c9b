package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"backhand/contrib/internal/proc"
	"backhand/contrib/internal/repo"
	"backhand/contrib/internal/stats"
	"backhand/contrib/internal/wait"
)

type options struct {
	rows        []row
	tests       []test
	against     []otherProxy
	reps        int           // the least number of repetitions
	precision   float64       // if not 0, repeat until each interval is within this fraction of its median
	limit       time.Duration // when to give up on precision, for each row and test
	duration    time.Duration // length of one measurement
	binary      string        // path of backhand; "" builds it
	compare     string        // path of another backhand binary, or ""
	useProcStat bool          // read CPU time from /proc even if a cgroup is available
	publish     bool          // write the headline result to the repository
}

// direct names the origin without a proxy. It shows the load core's maximum throughput and the
// generator's own latency.
const direct = "direct"

const busyCoresThreshold = 0.1 // warn if other processes use more cores than this

// bench holds the state of one run.
type bench struct {
	opt        options
	progress   io.Writer
	executable string // path of this program
	dir        string // temporary directory for generated files
	logDir     string // directory for access logs

	binary               string
	commit               string
	cores                []int // cores that this process may use
	loadCores            []int // run the generator, the origin and this program
	cpuacctDir           string
	warmup               time.Duration
	ports                portAllocator
	syslogs              []*syslog
	originCommand        func(*bench) (command, error)
	origin               *server
	smallFarm, largeFarm []string // addresses of the origin
	bodies               map[string][]byte

	samples  []sample
	versions map[string]string
	notes    []string
	failures []string // bad responses from backhand
}

// newBench does the setup that needs no external programs.
func newBench(opt options, progress io.Writer) (b *bench, err error) {
	b = &bench{opt: opt, progress: progress, originCommand: nginxOrigin, warmup: defaultWarmup, versions: map[string]string{}}
	b.executable, err = os.Executable()
	if err != nil {
		return nil, err
	}
	b.cores, err = allowedCores()
	if err != nil {
		return nil, err
	}
	b.loadCores = []int{b.cores[min(1, len(b.cores)-1)]}
	if len(b.cores) == 1 {
		b.addNote("only one core: proxy, generator and origin share it; throughput and latency are unreliable")
	}
	if n := raiseFileLimit(maxOpenFiles); n < 2*idleConns {
		b.addNote(fmt.Sprintf("only %d open files are allowed: idle connections may be lost", n))
	}
	if !opt.useProcStat {
		b.cpuacctDir = findCpuacctDir()
	}
	b.dir, err = os.MkdirTemp("", "backhand-bench-")
	if err != nil {
		return nil, err
	}
	if err := b.prepare(); err != nil {
		b.close()
		return nil, err
	}
	return b, nil
}

func (b *bench) prepare() (err error) {
	if err := os.Chmod(b.dir, 0o755); err != nil {
		return err
	}
	var location string
	b.logDir, location, err = makeLogDir(b.dir)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(b.opt.rows, func(r row) bool { return r.accessLog }) {
		b.addNote("access logs: HAProxy logs to a datagram socket, all others to " + location)
	}
	return b.prepareOrigin()
}

// close stops the servers and removes the temporary files.
func (b *bench) close() {
	if b.origin != nil {
		b.origin.stop()
	}
	for _, s := range b.syslogs {
		s.close()
	}
	_ = pinProcess(b.cores...) // restore the affinity for later tests
	os.RemoveAll(b.dir)
	if b.logDir != "" {
		os.RemoveAll(b.logDir)
	}
}

func (b *bench) addNote(text string) {
	if !slices.Contains(b.notes, text) {
		b.notes = append(b.notes, text)
		fmt.Fprintln(b.progress, "note:", text)
	}
}

func (b *bench) cpuTimeSource() string {
	if b.cpuacctDir != "" {
		return "cgroup v1 cpuacct"
	}
	return "/proc/PID/stat"
}

func (b *bench) run(ctx context.Context) error {
	if err := b.ensureBinary(ctx); err != nil {
		return err
	}
	if err := b.warnIfBusy(ctx); err != nil {
		return err
	}
	if err := pinProcess(b.loadCores...); err != nil {
		return err
	}
	if err := b.startOrigin(ctx); err != nil {
		return err
	}
	b.dropMissingProxies()
	subjects, err := b.prepareSubjects(ctx)
	if err != nil {
		return err
	}
	for _, r := range b.opt.rows {
		for _, t := range b.opt.tests {
			if err := b.compareSubjects(ctx, r, t, subjects[r.key]); err != nil {
				return err
			}
		}
	}
	b.addSummaryNotes()
	return nil
}

// ensureBinary builds backhand with the flags for go build, unless -backhand was given.
func (b *bench) ensureBinary(ctx context.Context, flags ...string) error {
	var err error
	b.binary, b.commit, err = repo.EnsureBinary(ctx, b.opt.binary, b.dir, b.progress, flags...)
	return err
}

func (b *bench) warnIfBusy(ctx context.Context) error {
	const window = 500 * time.Millisecond
	before, err := proc.ReadBusySeconds()
	if err != nil {
		return err
	}
	if wait.Sleep(ctx, window) != nil {
		return ctx.Err()
	}
	after, err := proc.ReadBusySeconds()
	if used := (after - before) / window.Seconds(); used > busyCoresThreshold {
		b.addNote(fmt.Sprintf("%.2f cores were busy before the run: expect noisy results", used))
	}
	return err
}

// dropMissingProxies skips the proxies that are not installed.
func (b *bench) dropMissingProxies() {
	b.opt.against = slices.DeleteFunc(b.opt.against, func(p otherProxy) bool {
		err := p.checkInstalled()
		if err != nil {
			b.addNote(fmt.Sprintf("skipping %s: %v", p.key, err))
			return true
		}
		b.versions[p.key] = p.readVersion()
		return false
	})
}

// prepareSubjects configures each row's proxies and probes every path before measuring starts.
// Another proxy that fails is skipped; a failure of backhand ends the run.
func (b *bench) prepareSubjects(ctx context.Context) (map[string][]subject, error) {
	subjects := map[string][]subject{}
	for _, r := range b.opt.rows {
		mine, err := b.backhandSubjects(r)
		if err != nil {
			return nil, err
		}
		if err := b.verifySubject(ctx, mine[0]); err != nil {
			return nil, fmt.Errorf("%w: row %s: %w", errBadResponses, r.key, err)
		}
		subjects[r.key] = mine
		for _, p := range b.opt.against {
			if r.site && !p.supportsTLS(r) {
				b.addNote(fmt.Sprintf("skipping %s in the site rows: choose others with -rows", p.key))
			}
			if (r.member != "" && !r.site) || r.routes > 0 || (r.tls && !p.supportsTLS(r)) {
				continue
			}
			s, err := b.otherProxySubject(r, p)
			if err != nil {
				return nil, err
			}
			err = b.verifySubject(ctx, s)
			if ctx.Err() != nil {
				return nil, ctx.Err()
			} else if err != nil {
				b.addNote(fmt.Sprintf("skipping %s in row %s: %v", p.key, r.key, err))
				continue
			}
			subjects[r.key] = append(subjects[r.key], s)
		}
	}
	return subjects, nil
}

func (b *bench) verifySubject(ctx context.Context, sub subject) error {
	srv, err := b.startProxy(ctx, sub)
	if err != nil {
		return err
	}
	if sub.clustered {
		defer srv.kill()
	} else {
		defer srv.stop()
	}
	var all error
	for _, path := range slices.Sorted(maps.Keys(b.bodies)) {
		all = errors.Join(all, b.probe(srv, path))
	}
	return all
}

// repsPerStart is how often a process is measured. Identical processes differ by up to 5%, so an
// interval needs several of them.
const repsPerStart = 4

// compareSubjects measures a row's subjects under one test, as often as the options ask.
func (b *bench) compareSubjects(ctx context.Context, r row, t test, subjects []subject) error {
	least, end := t.reps(r, b.opt.reps), time.Now().Add(b.opt.limit)
	if least == 0 {
		return nil
	}
	if r.key == b.opt.rows[0].key && !r.tls && t.kind == kindLoad {
		if err := b.record(ctx, r, t, 0, 1, subject{name: direct}); err != nil {
			return err
		}
	}
	for done := 0; ; {
		reps := min(repsPerStart, least-done)
		if reps <= 0 {
			if t.kind != kindLoad || b.isPrecise(r, t, subjects[1:]) {
				return nil
			}
			if time.Now().After(end) {
				b.addNote(fmt.Sprintf("%s, %s: -limit ended the repetitions before -precision was reached", r.key, t.key))
				return nil
			}
			reps = repsPerStart
		}
		if t.kind != kindLoad { // these need a fresh process
			reps = 1
		}
		if err := b.record(ctx, r, t, done, reps, subjects...); err != nil {
			return err
		}
		done += reps
	}
}

// isPrecise reports whether backhand's CPU ratio to each peer has the precision of the options.
func (b *bench) isPrecise(r row, t test, peers []subject) bool {
	return b.opt.precision == 0 || !slices.ContainsFunc(peers, func(p subject) bool {
		return !b.ratioTo(p.name, r, t, "cpu").IsWithin(b.opt.precision)
	})
}

// record measures the subjects and stores their samples, numbered from the repetition first.
func (b *bench) record(ctx context.Context, r row, t test, first, reps int, subjects ...subject) error {
	samples, err := b.measure(ctx, r, t, reps, subjects...)
	if err != nil {
		return err
	}
	for _, s := range samples {
		s.Rep += first
		b.samples = append(b.samples, s)
		fmt.Fprintf(b.progress, "%s %s %s %d: %s\n", r.key, t.key, s.Proxy, s.Rep+1, s.summary())
		switch {
		case s.Bad > 0 && (s.Proxy == backhandName || s.Proxy == r.baseline):
			b.failures = append(b.failures, fmt.Sprintf("%s, %s, repetition %d: %d bad: %s", r.key, t.key, s.Rep+1, s.Bad, s.Reason))
		case s.Bad > 0:
			b.addNote(fmt.Sprintf("%s returned bad responses in %s, %s; those measurements are discarded: %s", s.Proxy, r.key, t.key, s.Reason))
		}
	}
	return nil
}

// summary formats the sample for the progress output.
func (s sample) summary() string {
	var words []string
	for _, k := range slices.Sorted(maps.Keys(s.Values)) {
		words = append(words, k+"="+stats.FormatNumber(s.Values[k]))
	}
	if s.OtherCores > busyCoresThreshold {
		words = append(words, "other="+stats.FormatNumber(s.OtherCores))
	}
	if s.Bad > 0 {
		words = append(words, fmt.Sprintf("BAD %d: %s", s.Bad, s.Reason))
	}
	return strings.Join(words, " ")
}

// addSummaryNotes adds warnings that depend on all samples.
func (b *bench) addSummaryNotes() {
	var other []float64
	logged := map[string][]float64{}
	for _, s := range b.samples {
		if s.Values["cpu"] > 0 {
			other = append(other, s.OtherCores)
		}
		if l, ok := s.Values["logged"]; ok && s.Bad == 0 {
			logged[s.Proxy] = append(logged[s.Proxy], l)
		}
	}
	if o := stats.SpreadOf(other); o.Median > busyCoresThreshold {
		b.addNote(fmt.Sprintf("other processes used %.2f cores (median; maximum %.2f)", o.Median, o.Max))
	}
	for _, name := range slices.Sorted(maps.Keys(logged)) {
		if l := stats.SpreadOf(logged[name]); l.Min < .99 {
			b.addNote(fmt.Sprintf("%s wrote %.0f %% of its log lines (median; at least %.0f %%)", name, 100*l.Median, 100*l.Min))
		}
	}
}
