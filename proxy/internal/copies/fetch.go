package copies

import (
	"context"
	"errors"
	"net/http"
	"net/netip"
	"time"

	"backhand/proxy/h1"
)

// AnonymousAddr is the address of the agent's own requests. It belongs to nobody (RFC 7526). Some
// libraries call it reserved, but more take the addresses for documentation for private ones.
var AnonymousAddr = netip.MustParseAddr("192.88.99.1")

// UserAgent ends the User-Agent of the agent's own requests.
const UserAgent = "backhand-copy"

// fetchTimeout limits a fetch, including its wait in a queue.
const fetchTimeout = 30 * time.Second

// purpose is the reason for a fetch.
type purpose uint8

const (
	forOutage  purpose = iota // makes a copy, as the schedule allows
	forSitemap                // reads a sitemap, likewise
	forCrowd                  // makes a copy at once
	forError                  // likewise, for clients that have got an error
	forDoubt                  // renews or discards a doubted copy
	asCheck                   // compares a visitor's page with the copy
	asProbe                   // shows whether the farm answers at all
)

// Fetch is a request of the agent itself. The proxy passes its response to Header, Write and
// Complete, until one fails, and then calls End.
type Fetch struct {
	Key     Key
	Client  netip.Addr
	Local   netip.AddrPort
	Head    []byte // in HTTP/1.1
	Context context.Context
	// Member is the key of the member that should answer, if balancing may choose it. It may be empty.
	Member string

	store        *Store
	entry        *entry // nil with forSitemap
	sitemap      *sitemapFile
	purpose      purpose
	epoch        int           // of entry, at the start
	confirmation *confirmation // with forError
	check        check
	// settlesDoubt is set if it has begun after a check differed; see crowd.isDoubted.
	settlesDoubt bool

	cancel   context.CancelFunc
	began    time.Time
	recorder recorder
	copy     *Copy
	forward  *forward
	err      error
}

// RequestHead returns an anonymous request for the key.
func RequestHead(k Key) []byte {
	accept := "*/*"
	if k.IsPage {
		accept = "text/html,application/xhtml+xml,*/*;q=0.8"
	}
	b := h1.AppendField(appendRequestStart(k), "User-Agent", UserAgent)
	return h1.AppendEnd(h1.AppendField(b, "Accept", accept))
}

func appendRequestStart(k Key) []byte {
	return h1.AppendField(h1.AppendRequestLine(nil, http.MethodGet, k.Target, ""), "Host", k.Host)
}

func (s *Store) newFetch(e *entry, p purpose) *Fetch {
	e.isFetching = e.isFetching || p == forOutage || p == forCrowd
	return &Fetch{Key: e.key, Client: AnonymousAddr, Local: e.local, Head: RequestHead(e.key.spelled(e.spelling)), store: s, entry: e, purpose: p}
}

// IsAwaited reports whether clients wait for the result, so that the request must not be held.
func (f *Fetch) IsAwaited() bool { return f.purpose == forError }

// begin returns f, ready to run.
func (f *Fetch) begin() *Fetch {
	s := f.store
	s.stats.Fetches++
	f.began = s.opt.Now()
	if f.entry != nil {
		f.epoch = f.entry.epoch
	}
	f.Context, f.cancel = context.WithTimeout(s.ctx, fetchTimeout)
	return f
}

// CancelFetches ends the fetches that are running or waiting.
func (s *Store) CancelFetches() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.clearSchedule()
	for _, e := range s.entries {
		s.stopWaiting(e)
	}
	s.cancel()
	s.ctx, s.cancel = context.WithCancel(context.Background())
}

var (
	errNoEncoder = errors.New("no memory was left to compress it")
	errBlank     = errors.New("the page was blank") // which is how PHP often fails
)

// Header receives the response's headers.
func (f *Fetch) Header(res *h1.Response) error {
	if f.sitemap != nil {
		return f.sitemap.readHeader(res)
	}
	f.forward = f.readForward(res)
	f.recorder.copy.at, f.recorder.copy.took = f.began, f.store.opt.Now().Sub(f.began)
	f.err = f.recorder.readHeader(res)
	storesBody := f.purpose != asCheck && f.purpose != asProbe
	if f.err == nil && storesBody && !f.recorder.keepBody(&f.store.opt.Memory.Encoders, res.Length) {
		f.err = errNoEncoder
	}
	return f.err
}

// Write receives a part of the body.
func (f *Fetch) Write(p []byte) error {
	if f.sitemap != nil {
		return f.sitemap.write(p)
	}
	if f.err == nil {
		f.err = f.recorder.write(p)
	}
	return f.err
}

// Complete receives the end of the body.
func (f *Fetch) Complete() error {
	if f.sitemap != nil {
		return f.sitemap.complete()
	}
	if f.err == nil && f.recorder.copy.isHTML() && !f.recorder.hasText {
		f.err = errBlank
	}
	if f.err == nil {
		f.copy, f.err = f.recorder.finish()
	}
	if f.err == nil && f.recorder.encoder != nil {
		f.copy.findEmbeds(f.Key)
	}
	return f.err
}

// Result is the proxy's account of a fetch.
type Result struct {
	Status int    // 0 without a response
	Member string // the key of the last one that was asked
	// IsRoutedAlike says that the request was admitted, and routed as the key describes.
	IsRoutedAlike bool
	IsFromFarm    bool // the response is the application's, and not an agent's or a fallback's
	MetQueue      bool
}

func (r Result) isAnswer() bool { return r.Status != 0 && r.Status < http.StatusInternalServerError }

// classify returns the response's copy, or a refusal, or another error if a later fetch may
// succeed.
func (f *Fetch) classify(r Result) (*Copy, error) {
	isFailure := !r.isAnswer() || r.Status == http.StatusTooManyRequests
	switch {
	case isFailure, r.IsRoutedAlike && !r.IsFromFarm:
		return nil, errors.New("the last request for it has failed")
	case !r.IsRoutedAlike && r.Status < http.StatusMultipleChoices:
		return nil, refusal("an anonymous request takes another route, or another side of a split")
	case f.err != nil:
		return nil, f.err
	case f.copy == nil:
		return nil, errors.New("its last response was incomplete")
	}
	return f.copy, nil
}

// End records the result.
func (f *Fetch) End(r Result) {
	f.cancel()
	if f.sitemap != nil {
		f.endSitemap(r)
		return
	}
	f.recorder.release()
	c, err := f.classify(r)
	s, e := f.store, f.entry
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.opt.Now()
	farm := s.farmOf(f.Key)
	switch {
	case !r.isAnswer() && e.copy != nil && f.purpose != asCheck:
		farm.isFailing = true
	case r.isAnswer() && f.Key.IsPage && r.IsFromFarm:
		farm.isFailing = false
		if took := f.recorder.copy.took; f.purpose != forOutage || took >= maxCheapWait {
			farm.recordAnswer(now, took)
		}
	}
	switch f.purpose {
	case asProbe:
		isQuickError := r.IsFromFarm && r.Status == http.StatusInternalServerError && now.Sub(f.began) < minWait
		farm.endProbe(now, isQuickError)
		return
	case asCheck:
		isCurrent := e.element != nil && e.epoch == f.epoch
		e.crowd.endCheck(f, c, e.copy, isCurrent)
		s.resize(e)
		return
	case forError:
		f.confirmation.end(r.isAnswer(), now)
	case forDoubt:
		s.pauseSettling(farm, now.Sub(f.began))
	default:
		e.isFetching = false
	}
	s.recordFetch(f, c, r, err, now)
	s.resize(e)
	if f.purpose == forOutage {
		s.payFor(f, r, now)
	}
}

func (f *Fetch) endSitemap(r Result) {
	s, err := f.store, f.sitemap.wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	f.sitemap.end(r, err)
	s.payFor(f, r, s.opt.Now())
}
