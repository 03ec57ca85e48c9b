package healthcheck

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"backhand/gossip/node"
)

// Config configures the health checks of an origin.
type Config struct {
	Farm string
	URL  *url.URL // http://, https:// or h2c://host:port; the path is ignored. Required.
	// Check is the path and optional query of an HTTP health check; see Good. If it is empty, the
	// check only connects and, for https, completes a TLS handshake.
	Check string
	// Host is the Host header for Check, for virtual hosts. Default: the host of URL.
	Host string
	// FallbackHost is tried if Host is empty and the origin refuses the host of URL. Once it has
	// passed, it replaces that host.
	FallbackHost string
	// Hide, if not nil, redacts secrets from a path in a failure reason, which is sent in beats.
	Hide func(string) string
	// Good reports whether a response status passes the check. Default: 200 to 399. If 429
	// passes, Run pauses for 15 s after it.
	Good func(status int) bool
	TLS  *tls.Config // for https. Default: the system's CAs and the host of URL
	// StatusURL is the optional http URL of a page that reports busy workers: mod_status (?auto),
	// stub_status or php-fpm.
	StatusURL *url.URL

	Timeout time.Duration // for a whole probe. Default: 1 s
	Fall    int           // consecutive failed checks that mark the origin down. Default: 2
	Rise    int           // consecutive good checks that mark it up again. Default: 2

	// MinTimeout, if not nil, returns a duration that replaces Timeout while it is longer.
	MinTimeout func() time.Duration

	// OnResponse, if not nil, sees the status, Location, Content-Type and body of each response to
	// Check.
	OnResponse func(*http.Response)

	// IdleInterval, if it is longer, replaces the interval of Run while the checks pass, unless
	// CheckSoon is called. The status page is still read at the shorter one.
	IdleInterval time.Duration
	// OnDoubt, if not nil, is called by Run when a check fails or outlasts the interval, and the
	// origin is still up.
	OnDoubt func()

	// IsServing, if not nil, reports whether the origin has lately completed requests. A check that
	// has timed out is then awaited for up to five more Timeouts, and fails again with each,
	// before the next one is sent. It requires Run.
	IsServing func() bool
	// Schedule, if not nil, replaces IsServing. It decides when each HTTP check runs, and reports
	// whether it has run it. If not, that counts as a timeout. A check that has timed out itself
	// returns its connection, which Schedule must close.
	Schedule func(ctx context.Context, check func() (unanswered net.Conn)) (hasRun bool)

	// Dial opens connections. Default: a zero [net.Dialer].
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
}

// Origin monitors the health of one origin. Probe and Run need a single caller. The other methods
// are safe for concurrent use, and Ready, Busy and StatusError take no lock.
type Origin struct {
	cfg      Config
	checkURL *url.URL // nil for a connect-only check

	usesFallbackHost atomic.Bool
	hasPassed        atomic.Bool

	isThrottled atomic.Bool // the last check has passed with 429

	unanswered atomic.Pointer[unansweredCheck]
	checkTime  checkTimer

	health       atomic.Pointer[health]
	workerStatus atomic.Pointer[workerStatus]

	mu       sync.Mutex // guards riseFall and onChange
	riseFall riseFallCounter
	onChange func() // set while Run is running

	connectFailed chan struct{} // signaled when NoteConnectFailure marks the origin down
	checkWanted   chan struct{} // signaled by CheckSoon
}

// health is the immutable result returned by Ready.
type health struct {
	ready       bool
	checkResult // why the origin is not ready
}

// workerStatus is the immutable result returned by Busy.
type workerStatus struct {
	workers workerCounts
	err     error
}

// New validates cfg and returns an Origin, which is not ready until a check succeeds. No
// checks run until Probe or Run is called.
func New(cfg Config) (*Origin, error) {
	if err := validateURL("origin", cfg.URL, "http", "https", "h2c"); err != nil {
		return nil, err
	}
	if cfg.StatusURL != nil {
		if err := validateURL("status_url", cfg.StatusURL, "http"); err != nil {
			return nil, err
		}
	}
	if cfg.Timeout < 0 || cfg.Fall < 0 || cfg.Rise < 0 {
		return nil, fmt.Errorf("origin %q: timeout %v, fall %d and rise %d must not be negative",
			cfg.URL.Redacted(), cfg.Timeout, cfg.Fall, cfg.Rise)
	}
	cfg.Timeout = cmp.Or(cfg.Timeout, time.Second)
	cfg.Fall, cfg.Rise = cmp.Or(cfg.Fall, 2), cmp.Or(cfg.Rise, 2)
	if cfg.Dial == nil {
		cfg.Dial = new(net.Dialer).DialContext
	}
	if cfg.Good == nil {
		cfg.Good = func(status int) bool { return 200 <= status && status <= 399 }
	}
	o := &Origin{cfg: cfg, riseFall: riseFallCounter{fall: cfg.Fall, rise: cfg.Rise}, connectFailed: make(chan struct{}, 1)}
	o.checkWanted = make(chan struct{}, 1)
	if cfg.Check != "" {
		var err error
		o.checkURL, err = buildCheckURL(cfg.URL, cfg.Check)
		if err != nil {
			return nil, err
		}
	}
	o.health.Store(&health{reason: node.NotChecked})
	return o, nil
}

func validateURL(name string, u *url.URL, schemes ...string) error {
	if u == nil {
		return fmt.Errorf("%s is missing, want http://host:port", name)
	}
	if !slices.Contains(schemes, u.Scheme) || u.Hostname() == "" {
		return fmt.Errorf("%s %q: want %s://host:port", name, u.Redacted(), strings.Join(schemes, " or "))
	}
	return nil
}

func buildCheckURL(origin *url.URL, path string) (*url.URL, error) {
	p, err := url.ParseRequestURI(path)
	if err != nil || path[0] != '/' {
		return nil, fmt.Errorf("check %q: want a path such as /health", path)
	}
	u := *origin
	u.Path = p.Path
	u.RawPath = p.RawPath
	u.RawQuery = p.RawQuery
	u.Fragment = ""
	return &u, nil
}

// Timeout returns the present timeout of a probe.
func (o *Origin) Timeout() time.Duration {
	if o.cfg.MinTimeout == nil {
		return o.cfg.Timeout
	}
	return max(o.cfg.Timeout, o.cfg.MinTimeout())
}

// AssumeReady makes the origin ready until its first check ends, unless that has happened.
func (o *Origin) AssumeReady() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.health.Load().reason == node.NotChecked {
		o.health.Store(&health{ready: true})
	}
}

// Ready reports whether the origin is up and, if not, a reason of at most node.MaxWhy bytes.
func (o *Origin) Ready() (ready bool, reason string) {
	h := o.health.Load()
	return h.ready, h.reason
}

// Failure describes the check that gave Ready its reason. status is 0 without a response, and
// hasConnected reports whether an HTTP request could be sent.
func (o *Origin) Failure() (status int, hasConnected bool) {
	h := o.health.Load()
	return h.status, h.hasConnected
}

// Busy returns the busy and total worker counts from the origin's status page; the total is 0 if
// unknown. ok is false if there is no status page or the last probe could not read it.
func (o *Origin) Busy() (busy, workers int, ok bool) {
	s := o.workerStatus.Load()
	if s == nil || s.err != nil {
		return 0, 0, false
	}
	return s.workers.busy, s.workers.total, true
}

// StatusError returns the last probe's error in reading the status page, if any.
func (o *Origin) StatusError() error {
	if s := o.workerStatus.Load(); s != nil {
		return s.err
	}
	return nil
}

// minProbeInterval keeps a misconfigured interval from flooding the origin.
const minProbeInterval = 100 * time.Millisecond

// SoonAgain is the retry delay for an unresponsive origin. Such probes cost the origin nothing.
const SoonAgain = 200 * time.Millisecond

// Run probes the origin immediately and then every interval (at least 100 ms) until ctx ends, or
// more often while the origin is unresponsive. A slow probe delays the next one. Run and
// NoteConnectFailure call changed whenever readiness changes. It must not block, and a call that is
// already in flight may arrive after Run has returned.
func (o *Origin) Run(ctx context.Context, interval time.Duration, changed func()) {
	o.setOnChange(changed)
	defer o.setOnChange(nil)
	defer o.setUnanswered(nil)
	interval = max(interval, minProbeInterval)
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		began := time.Now()
		o.probeAndWarn(ctx, interval)
		if o.isThrottled.Load() && !o.awaitRateLimit(ctx) {
			return
		}
		var retry <-chan time.Time
		if ready, reason := o.Ready(); !ready && node.NoAnswer(reason) {
			retry = time.After(SoonAgain)
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-retry:
		case <-o.connectFailed:
		}
		if o.cfg.IdleInterval > interval && o.isPassing() {
			if !o.awaitDoubt(ctx, tick.C, began.Add(o.cfg.IdleInterval)) {
				return
			}
			tick.Reset(interval)
		}
	}
}

func (o *Origin) setOnChange(f func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.onChange = f
}

// Probe runs one health check and, if it passes, reads the status page, all within Timeout. The
// result is ignored if ctx ends or this host is out of file descriptors.
//
// A check that is redirected to its own URL over HTTPS is repeated with "X-Forwarded-Proto: https"
// and a new Timeout.
func (o *Origin) Probe(ctx context.Context) {
	if reason := o.awaitUnanswered(ctx); reason != "" {
		o.recordCheck(checkResult{reason: reason, hasConnected: true})
		return
	}
	if o.cfg.Schedule == nil || o.checkURL == nil {
		o.probe(ctx)
		return
	}
	hasRun := o.cfg.Schedule(ctx, func() net.Conn {
		o.probe(ctx)
		return cmp.Or(o.unanswered.Swap(nil), new(unansweredCheck)).conn
	})
	if !hasRun && ctx.Err() == nil {
		o.recordCheck(checkResult{reason: o.formatGetFailure(o.checkURL, o.describeError(context.DeadlineExceeded))})
	}
}

func (o *Origin) probe(ctx context.Context) {
	o.checkTime.start(time.Now())
	defer func() { o.checkTime.stop(time.Now()) }()
	probeCtx, cancel := context.WithTimeout(ctx, o.Timeout())
	defer cancel()
	result := o.checkOnce(probeCtx, "")
	if o.mayNeedFallbackHost(result) {
		probeCtx, cancel = context.WithTimeout(ctx, o.Timeout())
		defer cancel()
		result = o.repeatWithFallbackHost(probeCtx, result)
	}
	if result.reason == "" {
		o.hasPassed.Store(true)
	}
	if result.wantsHTTPS {
		probeCtx, cancel = context.WithTimeout(ctx, o.Timeout())
		defer cancel()
		result = o.repeatAsHTTPS(probeCtx, result)
	}
	reason := result.reason
	o.isThrottled.Store(reason == "" && result.status == http.StatusTooManyRequests)
	// EMFILE's text is a prefix of ENFILE's, so this matches both.
	if ctx.Err() != nil || strings.Contains(reason, syscall.EMFILE.Error()) {
		return
	}
	o.recordCheck(result)
	if reason != "" || o.cfg.StatusURL == nil {
		o.workerStatus.Store(nil)
		return
	}
	o.updateWorkerStatus(ctx, probeCtx)
}

// updateWorkerStatus reads the status page within probeCtx, and stores the result unless ctx ends.
func (o *Origin) updateWorkerStatus(ctx, probeCtx context.Context) {
	w, err := o.readStatus(probeCtx)
	if ctx.Err() == nil {
		o.workerStatus.Store(&workerStatus{workers: w, err: err})
	}
}

// NoteConnectFailure records that a request could not connect to the origin. It marks the origin
// down at once, so that requests go to other members until Rise checks have succeeded.
func (o *Origin) NoteConnectFailure() {
	o.updateHealth(func() bool {
		flipped := o.riseFall.forceDown()
		if flipped {
			select {
			case o.connectFailed <- struct{}{}:
			default:
			}
		}
		return flipped
	}, checkResult{reason: reasonConnect + "not accepting connections"})
}

// recordCheck records the result of a check. An empty reason means success.
func (o *Origin) recordCheck(r checkResult) {
	o.updateHealth(func() bool { return o.riseFall.recordCheck(r.reason == "") }, r)
}

// updateHealth applies change to the counter under the lock and publishes the resulting state.
func (o *Origin) updateHealth(change func() (flipped bool), r checkResult) {
	o.mu.Lock()
	wasReady, flipped := o.health.Load().ready, change()
	switch {
	case o.riseFall.isUp && flipped:
		o.health.Store(&health{ready: true})
	case !o.riseFall.isUp && r.reason != "":
		o.health.Store(&health{checkResult: r})
	}
	changed, isReady := o.onChange, o.health.Load().ready
	o.mu.Unlock()
	if isReady != wasReady && changed != nil {
		changed()
	}
}

// riseFallCounter derives an up or down state from consecutive check results. It starts down, and
// the first success marks it up regardless of rise, so that startup is not delayed.
type riseFallCounter struct {
	fall, rise int // consecutive failures to go down, and successes to go up

	isUp      bool
	wasEverUp bool
	streak    int // consecutive results that contradict isUp
}

// recordCheck counts a result and reports whether the state changed.
func (t *riseFallCounter) recordCheck(good bool) (flipped bool) {
	if good == t.isUp {
		t.streak = 0
		return false
	}
	t.streak++
	if t.streak < t.threshold() {
		return false
	}
	t.isUp = good
	t.wasEverUp = t.wasEverUp || good
	t.streak = 0
	return true
}

// threshold returns the number of consecutive results needed to change the state.
func (t *riseFallCounter) threshold() int {
	switch {
	case t.isUp:
		return t.fall
	case t.wasEverUp:
		return t.rise
	}
	return 1
}

// forceDown sets the state to down and reports whether it was up.
func (t *riseFallCounter) forceDown() (flipped bool) {
	flipped = t.isUp
	t.isUp, t.streak = false, 0
	return flipped
}
