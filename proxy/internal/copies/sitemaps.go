package copies

import (
	"errors"
	"io"
	"net/http"
	"net/url"
	"slices"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/copies/sitemap"
	"backhand/proxy/route"
)

// A sitemap is read every readInterval, or after rereadInterval if the application has failed.
const readInterval, rereadInterval = time.Hour, 10 * time.Minute

// source is the state of a Sitemap.
type source struct {
	route.Sitemap
	dueAt   time.Time
	reading *reading // nil between two
	listed  int      // entries
	problem Problem  // of the last reading; may be zero
}

// Problem says why a sitemap could not be used, or not all of it.
type Problem struct {
	Sitemap, Text string
	Since         time.Time
	IsTooLarge    bool // the memory is the cause
}

// reading is one pass over the files of a source.
type reading struct {
	*sitemap.Walk
	began       time.Time
	urls, pages int  // on the source's hosts; the latter may have copies
	isTooLarge  bool // a page was left out for lack of memory
}

// Renew sets the sitemaps, and starts the fetches that are due. Call it every second.
func (s *Store) Renew(sitemaps []route.Sitemap) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.opt.Now()
	s.setSources(sitemaps)
	s.update(now)
	for _, src := range s.sources {
		if src.reading == nil && !now.Before(src.dueAt) {
			src.reading = &reading{Walk: sitemap.NewWalk(src.Hosts, src.Path), began: now}
		}
	}
	if now.Sub(s.plannedAt) >= sweepInterval {
		s.planListed(now)
	}
	s.fetchNext()
}

func (s *Store) setSources(sitemaps []route.Sitemap) {
	if slices.EqualFunc(s.sources, sitemaps, (*source).Equal) {
		return
	}
	old := s.sources
	s.sources = nil
	for _, m := range sitemaps {
		src := &source{Sitemap: m}
		if i := slices.IndexFunc(old, func(o *source) bool { return o.Equal(m) }); i >= 0 {
			src = old[i]
			old = slices.Delete(old, i, i+1)
		}
		s.sources = append(s.sources, src)
	}
	for _, src := range old {
		src.reading = nil
	}
	for _, e := range s.entries {
		if slices.Contains(old, e.source) {
			e.setSource(nil)
			s.abandon(e)
		}
	}
}

// Problems returns the problems of the sitemaps.
func (s *Store) Problems() (all []Problem) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, src := range s.sources {
		if src.problem.Text != "" {
			all = append(all, src.problem)
		}
	}
	return all
}

// nextSitemap returns the fetch of the next file, or nil. It ends the readings that have none.
func (s *Store) nextSitemap(now time.Time) *Fetch {
	for _, src := range s.sources {
		r := src.reading
		if r == nil {
			continue
		}
		if r.File() == nil {
			s.endReading(src, now)
			continue
		}
		to := s.opt.Locate(r.File(), false)
		farm := s.farmOf(to.Key)
		s.observe(to.Key.Farm, farm, s.opt.Farm(to.Key.Farm), now)
		if to.Key.Farm != "" && !farm.acceptsFetches(now) {
			continue
		}
		file := &sitemapFile{store: s, source: src, reading: r, url: r.File(), began: now}
		r.Advance()
		return &Fetch{Key: to.Key, Client: AnonymousAddr, Local: to.Local, Head: RequestHead(to.Key.spelled(to.Spelling)), store: s, purpose: forSitemap, sitemap: file}
	}
	return nil
}

func (s *Store) endReading(src *source, now time.Time) {
	r := src.reading
	s.listHomePages(src, now)
	src.reading, src.dueAt = nil, now.Add(rereadInterval)
	if !r.IsIncomplete {
		s.unlistMissing(src, r.began)
	}
	took := now.Sub(r.began)
	if r.pages > 0 { // a reading that takes long is followed by an equal pause
		src.dueAt = now.Add(max(readInterval-took, took))
	}
	p := Problem{Sitemap: src.Name(), Text: r.Problem(r.urls, r.pages), Since: now}
	if p.Text == "" && r.isTooLarge {
		p.Text, p.IsTooLarge = "the memory for copies is too small for all of them", true
	}
	if p.Text != src.problem.Text {
		src.problem = p
	}
	s.planListed(now)
}

// sitemapFile receives the response for one file, and parses it as it arrives.
type sitemapFile struct {
	store   *Store
	source  *source
	reading *reading
	url     *url.URL
	began   time.Time

	location *url.URL       // of a redirect
	body     *io.PipeWriter // nil unless the status is 200
	parsed   chan error
}

var errNoSitemap = errors.New("the response has no sitemap")

func (f *sitemapFile) readHeader(res *h1.Response) error {
	if res.Status != http.StatusOK {
		f.location = findLocation(f.url, res)
		return errNoSitemap
	}
	r, w := io.Pipe()
	f.body, f.parsed = w, make(chan error, 1)
	go func() {
		err := sitemap.Read(f.url, r, f.add)
		if err == nil {
			_, _ = io.CopyN(io.Discard, r, MaxBody) // such as a final comment
		}
		r.CloseWithError(errNoSitemap)
		f.parsed <- err
	}()
	return nil
}

func (f *sitemapFile) write(p []byte) error {
	if f.body == nil {
		return errNoSitemap
	}
	_, err := f.body.Write(p)
	return err
}

func (f *sitemapFile) complete() error {
	if f.body == nil {
		return errNoSitemap
	}
	return f.body.Close()
}

// wait returns the result of parsing. It must not be called with the store's lock.
func (f *sitemapFile) wait() error {
	if f.body == nil {
		return errNoSitemap
	}
	f.body.CloseWithError(sitemap.ErrIncomplete) // without effect after complete
	return <-f.parsed
}

func (f *sitemapFile) add(item sitemap.Entry) {
	s, src, r := f.store, f.source, f.reading
	var to Destination
	if !item.IsSitemap && r.Skip(item.URL) == "" {
		to = s.opt.Locate(item.URL, true)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if src.reading != r || !r.Add(item) {
		return
	}
	r.urls++
	if to.Keep > 0 {
		r.pages++
		s.listPage(src, to, item.Modified, f.began)
	}
}

// end records the results of the fetch and of wait.
func (f *sitemapFile) end(result Result, err error) {
	if f.source.reading == f.reading {
		f.store.planListed(f.store.opt.Now())
		f.reading.End(f.url, result.Status, f.location, err)
	}
}
