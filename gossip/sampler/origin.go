package sampler

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"backhand/gossip/node"
)

// OriginConfig says which origin to watch, and how.
type OriginConfig struct {
	Farm string
	URL  *url.URL // http://, https:// or h2c://host:port; a path in it does not count. Required
	// Check is a path, with a query if need be, that must answer GET with a status that is Good. Default: a TCP
	// connection is enough and, for https, that TLS can be spoken over it.
	Check string
	// Host is that of Check, for a server with several sites. Default: that of URL.
	Host string
	// Hide takes secrets out of a path before it stands in a reason, which beats carry. It may be nil.
	Hide func(string) string
	// Good reports whether a status answers Check well. Default: those from 200 to 399 do.
	Good func(status int) bool
	TLS  *tls.Config // for https. Default: the system's authorities, and the host of URL
	// StatusURL is a page, by http, that tells how many workers are busy: mod_status (?auto), stub_status or php-fpm.
	// Default: none.
	StatusURL *url.URL

	Timeout time.Duration // of a probe as a whole. Default 1 s
	Fall    int           // failed checks in a row that make the origin down. Default 2
	Rise    int           // good checks in a row that bring it back. Default 2

	// Dial makes the connections. Default: a [net.Dialer] without options.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
}

// Origin watches one origin. Ready, Busy, StatusError and NoteConnectFailure may be called at the same time by any number
// of goroutines, the first three without a lock; Probe and Run by one.
type Origin struct {
	cfg      OriginConfig
	checkURL *url.URL // nil: a TCP connection is enough

	health       atomic.Pointer[health]
	workerStatus atomic.Pointer[workerStatus]

	mu       sync.Mutex // for what a check changes
	riseFall riseFallCounter
	onChange func() // while Run runs

	connectFailed chan struct{} // has one if a request could not connect, and the origin was up
}

// health is what Ready tells. It never changes once it is stored.
type health struct {
	ready  bool
	reason string // why it is not ready
}

// workerStatus is what Busy tells. It never changes once it is stored.
type workerStatus struct {
	workers workerCounts
	err     error
}

// NewOrigin checks the configuration. The origin is not ready until its first check succeeded; nothing is checked before
// Probe or Run.
func NewOrigin(cfg OriginConfig) (*Origin, error) {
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
	if cfg.Check != "" {
		var err error
		if o.checkURL, err = buildCheckURL(cfg.URL, cfg.Check); err != nil {
			return nil, err
		}
	}
	o.health.Store(&health{reason: NotChecked})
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

// buildCheckURL returns the URL of a path at the origin.
func buildCheckURL(origin *url.URL, path string) (*url.URL, error) {
	p, err := url.ParseRequestURI(path)
	if err != nil || path[0] != '/' {
		return nil, fmt.Errorf("check %q: want a path such as /health", path)
	}
	u := *origin
	u.Path, u.RawPath, u.RawQuery, u.Fragment = p.Path, p.RawPath, p.RawQuery, ""
	return &u, nil
}

// Farm returns the name of the farm that the origin serves.
func (o *Origin) Farm() string { return o.cfg.Farm }

// NotChecked is why an origin is not ready before its first check.
const NotChecked = "not checked yet"

// Ready reports whether the origin is up, and if not, why, in at most node.MaxWhy bytes.
func (o *Origin) Ready() (ready bool, reason string) {
	h := o.health.Load()
	return h.ready, h.reason
}

// Busy returns how many workers the status page of the origin counts as busy, of how many (0 if it does not say); ok is
// false if there is no such page, or the last probe got none that can be read.
func (o *Origin) Busy() (busy, workers int, ok bool) {
	s := o.workerStatus.Load()
	if s == nil || s.err != nil {
		return 0, 0, false
	}
	return s.workers.busy, s.workers.total, true
}

// StatusError returns why the last probe could not read the status page; nil if it could, or did not ask.
func (o *Origin) StatusError() error {
	if s := o.workerStatus.Load(); s != nil {
		return s.err
	}
	return nil
}

// minProbeInterval is the shortest time between two probes, so that a slip is no flood.
const minProbeInterval = 100 * time.Millisecond

// SoonAgain is how soon an origin is asked again that gives no answer: that costs it nothing, and it is missed.
const SoonAgain = 200 * time.Millisecond

// Run probes the origin at once, and then every interval, but at least 100 ms apart, until ctx ends; more often while it is down
// and gives no answer. A probe that takes
// longer than the interval puts off the next one. Whenever Ready turns over, changed is called; it must not block, and may
// come from Run or from NoteConnectFailure, once more even after Run has returned if that was under way.
func (o *Origin) Run(ctx context.Context, interval time.Duration, changed func()) {
	o.setOnChange(changed)
	defer o.setOnChange(nil)
	tick := time.NewTicker(max(interval, minProbeInterval))
	defer tick.Stop()
	for {
		o.Probe(ctx)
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
	}
}

func (o *Origin) setOnChange(f func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.onChange = f
}

// Probe makes one check, and reads the status page if there is one and the check is good; both together take at most
// Timeout. A check that the end of ctx cut short does not count, nor one for which this host had no file left.
func (o *Origin) Probe(ctx context.Context) {
	probeCtx, cancel := context.WithTimeout(ctx, o.cfg.Timeout)
	defer cancel()
	reason := o.checkOnce(probeCtx)
	if ctx.Err() != nil || strings.Contains(reason, syscall.EMFILE.Error()) { // as that of ENFILE begins
		return
	}
	o.recordCheck(reason)
	if reason != "" || o.cfg.StatusURL == nil {
		o.workerStatus.Store(nil)
		return
	}
	w, err := o.readStatus(probeCtx)
	if ctx.Err() == nil {
		o.workerStatus.Store(&workerStatus{workers: w, err: err})
	}
}

// NoteConnectFailure tells that a request could not connect to the origin just now. It is down at once, and takes Rise
// good checks to come back: until then requests go elsewhere instead of failing one by one.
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
	}, reasonConnect+"failed for a request")
}

// recordCheck counts a check, which failed unless why is "".
func (o *Origin) recordCheck(reason string) {
	o.updateHealth(func() bool { return o.riseFall.recordCheck(reason == "") }, reason)
}

// updateHealth applies a change to the tally, and publishes what comes of it.
func (o *Origin) updateHealth(change func() (flipped bool), reason string) {
	o.mu.Lock()
	flipped := change()
	switch {
	case o.riseFall.isUp && flipped:
		o.health.Store(&health{ready: true})
	case !o.riseFall.isUp && reason != "":
		o.health.Store(&health{reason: reason})
	}
	changed := o.onChange
	o.mu.Unlock()
	if flipped && changed != nil {
		changed()
	}
}

// riseFallCounter makes up or down of single checks: so many in a row against what it holds turn it over. Its zero value is down,
// and until a first check has succeeded, one success suffices: whoever starts has waited long enough.
type riseFallCounter struct {
	fall, rise int // failures that make it down, successes that make it up

	isUp      bool
	wasEverUp bool // up at least once
	streak    int  // checks in a row that speak against up
}

// recordCheck counts a check and reports whether it turned the tally over.
func (t *riseFallCounter) recordCheck(good bool) (flipped bool) {
	if good == t.isUp {
		t.streak = 0
		return false
	}
	t.streak++
	if t.streak < t.threshold() {
		return false
	}
	t.isUp, t.wasEverUp, t.streak = good, t.wasEverUp || good, 0
	return true
}

// threshold returns how many checks in a row turn the tally over.
func (t *riseFallCounter) threshold() int {
	switch {
	case t.isUp:
		return t.fall
	case t.wasEverUp:
		return t.rise
	}
	return 1
}

// forceDown makes it down at once, and reports whether it was up.
func (t *riseFallCounter) forceDown() (flipped bool) {
	flipped = t.isUp
	t.isUp, t.streak = false, 0
	return flipped
}
