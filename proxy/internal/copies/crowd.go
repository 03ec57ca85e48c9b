package copies

import (
	"crypto/sha256"
	"errors"
	"math"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/headers"
)

const (
	// A crowd begins with crowdRequests anonymous requests in one crowdPeriod, while the farm queues.
	// The copies end the queue, so the crowd goes on while its requests would occupy half a worker,
	// and for crowdLinger after that. After maxRelief, the farm has to show again that it needs them.
	crowdRequests          = 8
	crowdPeriod            = 2 * time.Second
	crowdLinger, maxRelief = 5 * time.Second, 5 * time.Minute
	// minQueueWait shows a queue that no member announces, such as that for a connection.
	minQueueWait = time.Second

	crowdRenewal, maxCrowdAge = 2 * time.Second, 10 * time.Second

	// A body is shared once minPasses visitors from different networks would have got it. Checks go
	// on every crowdRenewal, and every newAudienceInterval for visitors of a new kind.
	minPasses           = 3
	newAudienceInterval = 250 * time.Millisecond
	maxAudiences        = 64
	// maxChanges in a row, each before enough checks have passed, mean that no two pages are equal.
	maxChanges = 3

	// A URL that cannot be shared is tried again after these times.
	crowdRetry, variantRetry = time.Minute, time.Hour
)

// crowd is the state of a URL that many anonymous clients have wanted at once.
type crowd struct {
	until    time.Time
	queuedAt time.Time
	shared   *Copy // has passed the checks; may be nil or outdated

	// member is the key of the member that made the last copy. Checks go to that member, and so does
	// the next fetch unless the last one failed. Pages often differ by host, for example if they
	// contain the host's name, or during a deployment.
	member         string
	hasFetchFailed bool

	digest    [sha256.Size]byte // of the body that is being checked
	passes    int
	changes   int
	running   int            // checks
	checkedAt time.Time      // when the last one began
	networks  []netip.Prefix // of the last checks
	audiences []uint64       // whose checks have passed; see audienceOf
	// isDoubted is set after a check has differed. The next copy shows whether it was an edit.
	isDoubted bool

	whyNot  string
	retryAt time.Time
}

// check describes the visitor for whom a Fetch stands in.
type check struct {
	audience uint64
	digest   [sha256.Size]byte // of the copy, at the start
}

// countRequest returns the number of requests in the current crowdPeriod.
func (d *demand) countRequest(now time.Time) int {
	if period := uint32(now.UnixNano() / int64(crowdPeriod)); period != d.period {
		d.period, d.requests = period, 0
	}
	d.requests = min(d.requests, math.MaxUint16-1) + 1
	return int(d.requests)
}

// isCrowded reports whether e, which may be nil, has a crowd now.
func (e *entry) isCrowded(now time.Time) bool {
	return e != nil && e.crowd != nil && now.Before(e.crowd.until)
}

// findForCrowd returns the copy that replaces a wait in a queue, or nil. e may be nil.
func (v *Visit) findForCrowd(d *demand, e *entry) *Copy {
	s, now := v.store, v.Start
	f := s.farmOf(v.Key)
	v.IsQueued = v.IsQueued || now.Sub(f.queuedAt) <= crowdPeriod
	isCrowded := e.isCrowded(now)
	if (!v.IsQueued && !isCrowded) || !v.isNominated || v.IsGuarded || v.Head.Has(h1.Cookie) {
		return nil
	}
	if d.flaw != noFlaw && e == nil {
		return nil
	}
	if name := findPersonalHeader(v.Head); name != "" {
		const maxName = 64
		f.personalHeader = strings.Clone(name[:min(len(name), maxName)])
		return nil
	}
	switch requests := d.countRequest(now); {
	case requests < crowdRequests:
	case v.IsQueued:
		e = v.beginCrowd()
		isCrowded = e != nil
	case now.Sub(e.crowd.queuedAt) < maxRelief && e.copy != nil && time.Duration(requests)*e.copy.took >= crowdPeriod/2:
		e.crowd.until = now.Add(crowdLinger)
	}
	if !isCrowded || now.Before(e.crowd.retryAt) {
		return nil
	}
	audience := audienceOf(v.Head)
	v.maintainCrowd(e, audience)
	return v.findShared(e, audience, now)
}

// checkCrowd returns the copy that has become ready while the visit was waiting, or nil.
func (v *Visit) checkCrowd(now time.Time) *Copy {
	v.store.mu.Lock()
	defer v.store.mu.Unlock()
	e := v.store.entries[v.Key]
	if !e.isCrowded(now) || v.IsGuarded || findPersonalHeader(v.Head) != "" {
		return nil
	}
	return v.findShared(e, audienceOf(v.Head), now)
}

// findShared returns the copy of a crowd if it suits the visit, which must be anonymous.
func (v *Visit) findShared(e *entry, audience uint64, now time.Time) *Copy {
	c := e.crowd.shared
	isCurrent := c != nil && !e.isWithheld && now.Sub(c.at) <= maxCrowdAge
	if !isCurrent || !slices.Contains(e.crowd.audiences, audience) {
		return nil
	}
	ignored := ""
	if v.Key.IsPage || v.isSubresource || string(v.Head.Value(h1.Accept)) == "*/*" { // like the anonymous one
		ignored = "accept"
	}
	if name := c.findVariant(v.Head, func(name string) bool { return name == ignored }); name != "" {
		e.crowd.whyNot = "it has Vary: " + name
		return nil
	}
	return c
}

// beginCrowd begins or prolongs a crowd. It returns the entry, or nil if there is no memory.
func (v *Visit) beginCrowd() *entry {
	e, now := v.ensureEntry(true), v.Start
	if e == nil {
		return nil
	}
	if e.crowd == nil {
		e.crowd = new(crowd)
		v.store.resize(e)
	}
	c := e.crowd
	if now.Sub(c.checkedAt) > crowdRetry {
		c.passes = 0
		c.audiences = nil
		c.networks = nil
	}
	c.queuedAt, c.until = now, now.Add(crowdLinger)
	return v.store.entries[v.Key]
}

// maintainCrowd renews the copy and checks it, as far as either is due.
func (v *Visit) maintainCrowd(e *entry, audience uint64) {
	s := v.store
	c := e.crowd
	now := v.Start
	isSettled := e.copy != nil && e.copy.digest == c.digest && !c.isDoubted
	if !e.isFetching && (!isSettled || now.Sub(e.copy.at) >= crowdRenewal) {
		f := s.newFetch(e, forCrowd)
		if !c.hasFetchFailed {
			f.Member = c.member
		}
		f.settlesDoubt = c.isDoubted
		s.opt.Start(f.begin())
	}
	if !isSettled || c.running >= minPasses {
		return
	}
	isNewNetwork := !slices.Contains(c.networks, v.Network)
	isNewAudience := len(c.audiences) < maxAudiences && !slices.Contains(c.audiences, audience)
	isDue := isNewNetwork && c.passes+c.running < minPasses
	sinceLast := now.Sub(c.checkedAt)
	if c.passes >= minPasses {
		isDue = (isNewNetwork && sinceLast >= crowdRenewal) || (isNewAudience && sinceLast >= newAudienceInterval)
	}
	if !isDue {
		return
	}
	c.running++
	c.checkedAt = now
	c.networks = append(c.networks[max(len(c.networks)-minPasses+2, 0):], v.Network)
	f := s.newFetch(e, asCheck)
	f.Member = c.member
	f.Client = v.Client
	f.Head = v.checkHead()
	f.check = check{audience, c.digest}
	s.opt.Start(f.begin())
}

// checkHead returns a request with the visitor's traits.
func (v *Visit) checkHead() []byte {
	b := appendRequestStart(v.Key.spelled(v.Spelling))
	for _, f := range v.Head.Fields {
		if f.ID != h1.UserAgent && !f.Named && isListed(traitHeaders, f.Name) {
			b = h1.AppendField(b, f.Name, f.Value)
		}
	}
	agent := strings.TrimSpace(headers.UnsafeString(v.Head.Value(h1.UserAgent)) + " " + UserAgent)
	return h1.AppendEnd(h1.AppendField(b, "User-Agent", agent))
}

// endCheck compares a visitor's page with the current copy. Either may be nil. A visitor who gets a
// redirect or an error does not pass, but cannot switch the copy off for the others.
func (c *crowd) endCheck(f *Fetch, page, current *Copy, isCurrent bool) {
	c.running--
	switch {
	case page == nil, current == nil, !isCurrent, f.check.digest != c.digest, current.digest != c.digest:
	case page.digest != c.digest, page.whyPersonal != "":
		c.isDoubted = true
	default:
		c.passes++
		if !slices.Contains(c.audiences, f.check.audience) {
			c.audiences = append(c.audiences, f.check.audience)
		}
		c.approve(current)
	}
}

func (c *crowd) approve(current *Copy) {
	if c.passes >= minPasses && !c.isDoubted {
		c.shared = current
		c.changes = 0
		c.whyNot = ""
	}
}

// recordFetch records the result of an anonymous request. page may be nil.
func (c *crowd) recordFetch(f *Fetch, page *Copy, r Result, err error, now time.Time) {
	c.hasFetchFailed = err != nil
	if err == nil {
		c.member = r.Member
	}
	switch {
	case errors.As(err, new(refusal)):
		c.stop(err.Error(), now.Add(crowdRetry))
	case r.IsFromFarm && r.Status >= http.StatusInternalServerError: // which a copy must not hide
		c.stop(err.Error(), now.Add(crowdRenewal))
	case err != nil:
	case page.whyPersonal != "":
		c.stop(page.whyPersonal, now.Add(crowdRetry))
	case page.digest == c.digest && f.settlesDoubt:
		c.stop("some visitors get another page than an anonymous request", now.Add(variantRetry))
	case page.digest == c.digest:
		c.approve(page)
	case c.changes >= maxChanges:
		c.stop("it differs with every request", now.Add(crowdRetry))
	default:
		c.digest = page.digest
		c.passes = 0
		c.networks = nil
		c.isDoubted = false
		c.changes++
	}
}

// stop ends the use of the copy, until it has passed new checks.
func (c *crowd) stop(why string, retryAt time.Time) {
	*c = crowd{until: c.until, queuedAt: c.queuedAt, running: c.running, whyNot: why, retryAt: retryAt}
}
