package health

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"iter"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"backhand/agent/config"
	"backhand/agent/healthcheck"
	"backhand/gossip/text/human"
	"backhand/proxy"
)

const (
	// minPageTimeout is the wait after which a visitor's page counts as hanging too.
	minPageTimeout = 10 * time.Second
	// maxCheckedSites limits the host names of a farm whose home page is requested.
	maxCheckedSites = 8
	maxRedirects    = 5
	maxLabelBytes   = 100
	// Of a body, so much is read for a page and for a sitemap.
	maxPageBytes, maxSitemapBytes = 4 << 10, 1 << 20
)

// Page is an entry of serve.check_pages on one site.
type Page struct {
	Host   string // "" uses the host of the origin's URL
	Target string
	Label  string // the request without secrets
}

// ListPages returns the pages to request from an origin: the targets on the farm's first site and,
// if they include it, the home page of the others.
func ListPages(cfg *config.Config, s config.Serve, targets []string) (all []Page) {
	redact := newPathRedactor(cfg.Hide)
	for i, host := range listCheckedHosts(cfg, s) {
		for _, target := range targets {
			if i == 0 || target == "/" {
				all = append(all, Page{Host: host, Target: target, Label: "GET " + redact(target)})
			}
		}
	}
	return all
}

// RequestPages requests pages anonymously, one at a time, until ctx ends. While a request is
// overdue, even that of another caller, it yields a ReasonHang for that page after each timeout.
// The request stays open if the caller then stops. A 429 ends the round.
//
// While the health check hangs, a page of its site would only take another worker. It is skipped,
// or has the check's result if that is for the same URL. This does not apply directly after an
// answer, because a worker that has become free may serve the page just before the check.
//
// If isPatient is set, no page counts as hung before [Origins.MinTimeout].
func (s *Origin) RequestPages(ctx context.Context, pages []Page, isPatient bool) iter.Seq[PageResult] {
	timeout := max(s.Config.CheckTimeout, minPageTimeout)
	return func(yield func(PageResult) bool) {
		isAnswered := false
		for rest := pages; len(rest) > 0 && ctx.Err() == nil; {
			p, result := rest[0], new(PageResult)
			if p.Host == s.site && !isAnswered && s.CheckHangs() {
				rest = rest[1:]
				if p.Target == s.Config.Check && !yield(PageResult{Page: p, Reason: ReasonHang}) {
					return
				}
				continue
			}
			r, isOwn := s.pages.start(p, timeout, func(ctx context.Context) int {
				*result = s.followPage(ctx, p, pages)
				return result.Status
			})
			for !await(ctx, r.ended, timeout) {
				isHung := !isPatient || time.Since(r.began) >= s.minTimeout()
				if ctx.Err() != nil || (isHung && !yield(PageResult{Page: r.page, Reason: ReasonHang})) {
					return
				}
			}
			if isOwn {
				rest = rest[1:]
			}
			isAnswered = !r.isGivenUp
			if isOwn && isAnswered && (!yield(*result) || result.Status == http.StatusTooManyRequests) {
				return
			}
			await(ctx, r.left, maxHold)
		}
	}
}

// TryPages requests pages that have no past from an origin without an agent, and interprets them.
func TryPages(ctx context.Context, origin healthcheck.Config, targets []string) (all []PageResult) {
	s := &Origin{Config: config.Serve{Origin: origin.URL}, pageCheck: origin}
	for _, target := range targets {
		p := Page{Host: origin.Host, Target: target}
		all = append(all, s.followPage(ctx, p, []Page{p}))
	}
	Interpret(all, func(Page) Past { return 0 })
	return all
}

// await reports whether done is closed before the timeout, and before ctx ends.
func await(ctx context.Context, done <-chan struct{}, timeout time.Duration) bool {
	select {
	case <-done:
		return true
	case <-time.After(timeout):
	case <-ctx.Done():
	}
	return false
}

// followPage requests p, and follows its redirects to the host names of all pages. If no host name
// is known, it also follows a redirect to the same path on another host, and keeps using that name.
func (s *Origin) followPage(ctx context.Context, p Page, all []Page) PageResult {
	r, host, target := PageResult{Page: p}, cmp.Or(p.Host, s.Config.Origin.Host), p.Target
	var moved PageResult // by such a redirect
	for range maxRedirects + 1 {
		res, body, reason := s.get(ctx, host, target, maxPageBytes)
		r.Status, r.Reason = res.StatusCode, reason
		if r.Status/100 != 3 {
			r.IsBlank = isBlank(res, body)
			return r
		}
		from, _ := url.Parse("http://" + host + target)
		to, err := cmp.Or(from, new(url.URL)).Parse(res.Header.Get("Location"))
		if err != nil {
			return r
		}
		r.MovedTo = to.Host + to.RequestURI()
		if p.Host == "" {
			r.MovedTo = strings.TrimPrefix(r.MovedTo, s.Config.Origin.Host)
		}
		isSite := func(p Page) bool { return IsSameSite(to.Host, cmp.Or(p.Host, host)) }
		switch isSamePage := to.RequestURI() == target; {
		case isSamePage && to.Host == host && r.MovedTo == moved.MovedTo: // the site has left this server
			return moved
		case slices.ContainsFunc(all, isSite):
		case isSamePage && p.Host == "" && moved.MovedTo == "":
			moved = r
			r.MovedTo = ""
		default:
			return r
		}
		host, target = to.Host, to.RequestURI()
	}
	r.IsLoop = true
	return r
}

func isBlank(res *http.Response, body []byte) bool {
	return res.StatusCode == http.StatusOK && isHTML(res) && len(bytes.TrimSpace(body)) == 0
}

func isHTML(res *http.Response) bool {
	return strings.HasPrefix(strings.ToLower(res.Header.Get("Content-Type")), "text/html")
}

// IsSameSite reports whether two Host headers differ at most in "www." and the port.
func IsSameSite(a, b string) bool {
	name := func(host string) string {
		return strings.TrimPrefix(strings.ToLower((&url.URL{Host: host}).Hostname()), "www.")
	}
	return name(a) == name(b)
}

// describeURL returns a host and target without the query, which may hold a token.
func describeURL(hostAndTarget string) string {
	text, _, _ := strings.Cut(hostAndTarget, "?")
	return human.Truncate(text, maxLabelBytes)
}

// get sends one request in the way of a health check. Without a response, the status is 0, and
// reason is that of a PageResult. body has up to limit bytes, unless it is a stream.
func (s *Origin) get(ctx context.Context, host, target string, limit int64) (res *http.Response, body []byte, reason string) {
	probeCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	check := s.pageCheck
	check.Check, check.Host, check.Timeout = target, host, maxHold
	check.Good = func(int) bool { return true }
	res = new(http.Response)
	check.OnResponse = func(got *http.Response) {
		res = got
		if res.StatusCode/100 == 3 { // the check repeats it if it asks for HTTPS
			return
		}
		defer cancel()
		if isHTML(res) || limit > maxPageBytes {
			body, _ = io.ReadAll(io.LimitReader(res.Body, limit))
		}
	}
	origin, err := healthcheck.New(check)
	if err != nil {
		return res, nil, "closed"
	}
	origin.Probe(probeCtx)
	switch _, hasConnected := origin.Failure(); {
	case res.StatusCode != 0:
		return res, body, ""
	case hasConnected:
		return res, nil, "closed"
	}
	return res, nil, "connect"
}

// SamplePages reads some of the sitemap of a site, in the slot of the pages. It returns nil if
// there is none, or not within the timeout of a page.
func (s *Origin) SamplePages(ctx context.Context, host string) proxy.PageSample {
	var sample proxy.PageSample
	r, isOwn := s.pages.start(Page{host, "/robots.txt", "GET the sitemap"}, minPageTimeout, func(held context.Context) (status int) {
		deadline := time.Now().Add(minPageTimeout)
		sample = proxy.SamplePages(func(file *url.URL) (*http.Response, error) {
			if time.Now().After(deadline) {
				return nil, errors.New("the time is up")
			}
			res, body, _ := s.get(held, host, file.RequestURI(), maxSitemapBytes)
			res.Body, status = io.NopCloser(bytes.NewReader(body)), res.StatusCode
			return res, nil
		})
		return status
	})
	if !isOwn || !await(ctx, r.left, minPageTimeout) {
		return nil
	}
	return sample
}
