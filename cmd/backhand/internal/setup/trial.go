package setup

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"backhand/agent/healthcheck"
	"backhand/gossip/text/human"
)

// This file judges a web server by its responses to visitors. It compares only their kinds, such as
// served or refused, and never their contents. A difference counts only if it is steady.

const (
	trialWorkers   = 4
	trialTimeout   = 30 * time.Second // after which no further page is begun; one in progress gets as long again
	maxTrialFaults = 3
	maxListedPages = 5
)

// strangerAddr is a visitor that no rule names (RFC 7526). It is not the address of the agent's own
// requests, in case the application bans it.
var strangerAddr = netip.MustParseAddr("192.88.99.77")

// visitorTrial tests the pages of a local web server, before and after an edit or as it is.
type visitorTrial struct {
	server  webServer
	origin  healthcheck.Config
	schemes []string // that visitors use
	pages   []*trialPage

	// movedFrom is the server's address before a move, where visitors reach it without an agent.
	movedFrom *url.URL
	// isUnedited is set if the server's files lack some of setup's lines.
	isUnedited bool

	visitor  netip.Addr
	sources  []netip.Addr // from which this host can connect without counting as local
	proxies  []netip.Addr // one from each network that the agent trusts
	insiders []insider
}

// insider is an address from a network that the server's files name.
type insider struct {
	addr       netip.Addr
	mayBeProxy bool
}

// trialPage is a URL without its scheme, and what the trial has found there.
type trialPage struct {
	host, path string // path may have a query
	source     string // the file and line that name it, or ""
	isHome     bool   // its site is closed without it
	isRouted   bool   // the agent gets requests for its host
	hasAllow   bool   // see sitePath

	before map[string]sample // by scheme; nil without an edit
	// outsider, if set, is an address that does not get the page, and takes the visitor's place.
	outsider netip.Addr

	isTried  bool
	isOpen   bool // a visitor gets it
	isClosed bool // it is a home page that only this host gets
	isLocal  bool // visitors have lost it to a rule on addresses
	fault    *trialFault
}

// sample holds a page's response before the edit.
type sample struct {
	response
	isFlaky bool // it has also failed
}

type trialFault struct{ text, remedy string }

const (
	ruleRemedy   = "change that rule on the scheme or port by hand"
	gainRemedy   = ruleRemedy + ", or let the server read the visitor's address; see applications.md in the manual"
	localRemedy  = "keep the rules of private pages; for a public one, remove its rule on addresses"
	closedRemedy = "if that site is meant to be public, replace the rule that admits only this host by listening only on loopback"
)

// record requests each page before the edit. It does so twice, to recognize a flaky page.
func (t *visitorTrial) record(ctx context.Context) {
	t.forEachPage(ctx, func(ctx context.Context, p *trialPage) {
		p.before = map[string]sample{}
		if t.movedFrom == nil { // before a move, the server sees the visitor's address
			t.findOutsider(ctx, p)
		}
		for _, scheme := range t.schemes {
			v := t.asVisitor(p, scheme, t.visitor)
			if t.movedFrom != nil {
				v.server.URL, v.source = t.movedFrom, t.visitor
			} else if p.outsider.IsValid() {
				v = t.asOtherHost(p, scheme, p.outsider)
			}
			a := v.send(ctx)
			if a.kind == unknown {
				continue
			}
			switch b := v.send(ctx); {
			case a.kind == b.kind:
				p.before[scheme] = sample{a, false}
			case b.kind <= failed:
				p.before[scheme] = sample{a, true}
			case a.kind == failed:
				p.before[scheme] = sample{b, true}
			}
		}
	})
}

// findOutsider sets p.outsider if the server keeps the page, but not its site, from another host.
// The page is then never requested as this host, since it may be a script that only cron should run.
func (t *visitorTrial) findOutsider(ctx context.Context, p *trialPage) {
	for i := 0; i < len(t.sources) && !p.isHome && !p.outsider.IsValid(); i++ {
		request := func(p *trialPage) responseKind { return t.asOtherHost(p, t.schemes[0], t.sources[i]).send(ctx).kind }
		if kind := request(p); kind >= refused && kind <= locked && request(&trialPage{host: p.host, path: "/"}) > locked {
			p.outsider, p.isLocal = t.sources[i], p.hasAllow
		}
	}
}

// trialResult is what visitors get from a web server.
type trialResult struct {
	faults       []trialFault
	local        []string // the pages that only this host gets, as far as the trial has noticed
	tried, total int
}

// run requests each page, and compares it with the record if there is one.
func (t *visitorTrial) run(ctx context.Context) (r trialResult) {
	t.forEachPage(ctx, func(ctx context.Context, p *trialPage) {
		if p.before == nil {
			t.findOutsider(ctx, p)
		}
		for _, scheme := range t.schemes {
			if p.fault == nil {
				p.fault = t.judge(ctx, p, scheme)
			}
		}
	})
	r.total = len(t.pages)
	isAnyOpen := slices.ContainsFunc(t.pages, func(p *trialPage) bool { return p.isOpen })
	for _, p := range t.pages {
		if p.isTried {
			r.tried++
		}
		switch isMadeUp := strings.HasSuffix(p.path, missingPath); {
		case isMadeUp && len(r.faults) > 0: // it would repeat its directory's
		case p.fault != nil:
			r.faults = append(r.faults, *p.fault)
		case p.isClosed && !isAnyOpen && t.movedFrom == nil && len(r.faults) == 0:
			r.faults = append(r.faults, *p.faultf(closedRemedy, "only this host gets %s, or any other page", p.url(t.schemes[0])))
		case (p.isClosed || p.isLocal) && !isMadeUp:
			r.local = append(r.local, p.host+p.target())
		}
	}
	r.faults = r.faults[:min(len(r.faults), maxTrialFaults)]
	return r
}

// forEachPage calls f for the pages in their order, until it has enough faults or no more time.
func (t *visitorTrial) forEachPage(ctx context.Context, f func(context.Context, *trialPage)) {
	ctx, cancel := context.WithTimeout(ctx, 2*trialTimeout)
	defer cancel()
	var (
		workers      sync.WaitGroup
		mu           sync.Mutex
		next, faults int
		end          = time.Now().Add(trialTimeout)
	)
	takeAfter := func(done *trialPage) *trialPage {
		mu.Lock()
		defer mu.Unlock()
		if done != nil && done.fault != nil {
			faults++
		}
		if next == len(t.pages) || faults >= maxTrialFaults || time.Now().After(end) || ctx.Err() != nil {
			return nil
		}
		next++
		return t.pages[next-1]
	}
	for range trialWorkers {
		workers.Go(func() {
			for p := takeAfter(nil); p != nil; p = takeAfter(p) {
				f(ctx, p)
			}
		})
	}
	workers.Wait()
}

func (t *visitorTrial) judge(ctx context.Context, p *trialPage, scheme string) *trialFault {
	v := t.asVisitor(p, scheme, cmp.Or(p.outsider, t.visitor))
	now := v.send(ctx)
	if now.kind == unknown {
		return nil
	}
	p.isTried = true
	p.isOpen = p.isOpen || now.kind == served || now.kind == locked
	before := p.before[scheme]
	switch {
	case now.kind == looping && p.isRouted && v.isSteady(ctx, now):
		return p.faultf(t.server.loopRemedy, "it redirects %s to HTTPS, which would never end behind a front", p.url("http"))
	case before.kind != redirected && now.exceeds(before.response) && v.isSteady(ctx, now):
		return p.faultf(gainRemedy, "visitors gain %s, which gives %v instead of %v", p.url(scheme), now, before)
	case now.kind == failed && p.before == nil && scheme != t.schemes[0]:
		if plain := t.asVisitor(p, t.schemes[0], t.visitor); plain.showsMore(ctx, v, isLoss) {
			return p.faultf(ruleRemedy, "%s gives %v, but works over HTTP", p.url(scheme), now)
		}
	}
	if fault := t.judgeLoss(ctx, v, before, now); fault != nil {
		return fault
	}
	return t.findLeak(ctx, v)
}

// judgeLoss accepts that a rule on addresses now closes a page, because that is the purpose of the
// edit. But a home page that no visitor gets shows a rule that was meant to admit only a proxy.
func (t *visitorTrial) judgeLoss(ctx context.Context, v visit, before sample, now response) *trialFault {
	p, local := v.page, v
	local.forwardedFor = ""
	isLost := isLoss(before.response, now) && !(now.kind == failed && before.isFlaky)
	switch {
	case t.movedFrom != nil: // its rules have always seen the visitor's address
	case p.isHome && now.kind != locked && now.kind != served && local.send(ctx).exceeds(now):
		switch isNew := before.exceeds(now); {
		case t.admitsInsider(ctx, v, now, isNew):
			p.isOpen, p.isLocal = true, isLost
		case !local.showsMore(ctx, v, response.exceeds):
		case isNew:
			return p.faultf(closedRemedy, "visitors lose %s, which gives %v to all but this host", p.url(v.scheme), now)
		default:
			p.isClosed = true
		}
		return nil
	case isLost && now.kind != failed && local.send(ctx).exceeds(now):
		p.isLocal = true
		return nil
	}
	if isLost && v.isSteady(ctx, now) {
		return p.faultf(ruleRemedy, "visitors lose %s, which gives %v instead of %v", p.url(v.scheme), now, before)
	}
	return nil
}

// admitsInsider reports whether a private site has visitors. If the edit closes it, a network that
// may only have proxies does not count.
func (t *visitorTrial) admitsInsider(ctx context.Context, stranger visit, got response, isNew bool) bool {
	return slices.ContainsFunc(t.insiders, func(i insider) bool {
		return !(isNew && i.mayBeProxy) && t.asVisitor(stranger.page, stranger.scheme, i.addr).send(ctx).exceeds(got)
	})
}

// findLeak looks for a page that a visitor gets through the agent but not from the server itself, or
// only through a proxy in front of the agent.
func (t *visitorTrial) findLeak(ctx context.Context, v visit) *trialFault {
	p := v.page
	for _, proxy := range t.proxies {
		proxied := v
		proxied.forwardedFor += ", " + proxy.String()
		if proxied.showsMore(ctx, v, response.exceeds) {
			return p.faultf(`let it trust that proxy; see "With a CDN" in applications.md in the manual`,
				"it takes the visitors of the proxy %v for that proxy, and shows them %s", proxy, p.url(v.scheme))
		}
	}
	if v.scheme != t.schemes[0] { // only the agent can claim another scheme
		return nil
	}
	for _, source := range t.sources {
		if p.outsider.IsValid() && source != p.outsider {
			continue
		}
		leaks := func(p *trialPage) bool {
			return t.asVisitor(p, v.scheme, source).showsMore(ctx, t.asOtherHost(p, v.scheme, source), response.exceeds)
		}
		// A whole site may refuse connections that bypass the agent.
		if leaks(p) && (t.isUnedited || !leaks(&trialPage{host: p.host, path: "/"})) {
			return p.faultf(`let it read the visitor's address; see applications.md in the manual`,
				"it shows visitors %s, which it refuses to other hosts", p.url(v.scheme))
		}
	}
	return nil
}

func (t *visitorTrial) asVisitor(p *trialPage, scheme string, visitor netip.Addr) visit {
	return visit{server: t.origin, page: p, scheme: scheme, forwardedFor: visitor.String()}
}

// asOtherHost returns a visit that comes from the visitor's own address, and not from the agent's.
func (t *visitorTrial) asOtherHost(p *trialPage, scheme string, visitor netip.Addr) visit {
	v := t.asVisitor(p, scheme, visitor)
	v.source = visitor
	return v
}

func (p *trialPage) requestURL() *url.URL {
	path, query, _ := strings.Cut(p.path, "?")
	return &url.URL{Path: path, RawQuery: (&url.URL{Path: query}).EscapedPath()}
}

func (p *trialPage) target() string { return p.requestURL().RequestURI() }

func (p *trialPage) url(scheme string) string { return scheme + "://" + p.host + p.target() }

func (p *trialPage) faultf(remedy, format string, args ...any) *trialFault {
	text := fmt.Sprintf(format, args...)
	if p.source != "" {
		text += " (" + human.Printable(p.source) + ")"
	}
	return &trialFault{text, remedy}
}

// describeFaults returns the faults on indented lines, each remedy after its last fault.
func (r trialResult) describeFaults() (text string) {
	for i, f := range r.faults {
		text += "\n  " + f.text
		if i+1 == len(r.faults) || r.faults[i+1].remedy != f.remedy {
			text += ":\n    " + f.remedy
		}
	}
	return text
}

func (r trialResult) describePass() string {
	text := "It passes a visitor's trial of " + r.describeCount() + "."
	if len(r.local) > 0 {
		text += "\nIts rules on addresses keep strangers out of " + human.List(r.local, maxListedPages) + "."
	}
	return text
}

// describeCount says how many pages have responded in time.
func (r trialResult) describeCount() string {
	count := human.Plural(r.total, "page")
	if r.tried < r.total {
		count = fmt.Sprintf("%d of %s", r.tried, count)
	}
	return count
}
