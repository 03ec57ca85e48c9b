package pages

import (
	"cmp"
	"hash/maphash"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"backhand/agent/internal/health"
	"backhand/gossip/node"
	"backhand/gossip/pagekey"
	"backhand/proxy"
)

// passingReasons are the values of proxy.Outcome.Reason for a request that never reached the
// application. They say nothing about its page once members are available again.
var passingReasons = []string{
	"empty", "cookie", "origin", "busy", "refused", "late", "disbelieved", "resources", "queue", "overload",
	"connect", "connect_timeout", "buffer", "users_busy",
}

// errorStatuses has the statuses from 500 on as text, so that an outage allocates little.
var errorStatuses = func() (all [100]string) {
	for i := range all {
		all[i] = strconv.Itoa(http.StatusInternalServerError + i)
	}
	return all
}()

// Record adds a finished request.
func (c *Component) Record(o *proxy.Outcome) {
	f := c.findFarm(o.Farm)
	if f == nil && o.Reason == reasonNoClients {
		c.recordDirectVisit(o)
	}
	if f == nil || o.Method == http.MethodOptions {
		return
	}
	if o.Attempts > 1 { // the retry has hidden a failure
		c.Doubt(o.Farm)
	}
	if o.IsFile && f.hasPages.Load() {
		return
	}
	page, status := key(o.Page.OnSite), cmp.Or(o.ReplacedStatus, o.Status)
	switch {
	case IsSuccess(o):
		c.recordSuccess(f, page, o)
	case isFailure(o, status):
		c.recordFailure(f, page, o, status)
	case o.Reason == "" && status == http.StatusTooManyRequests:
		c.recordLimited(f, page, o)
	case o.Reason == reasonNotAllowed:
		c.recordForbidden(f, page, o)
	case o.Reason == "":
		switch status {
		case http.StatusForbidden:
			c.recordForbidden(f, page, o)
		case http.StatusBadRequest:
			c.recordLimited(f, page, o)
		}
		c.recordRefusal(f, page, o)
	}
}

// recordRefusal adds a redirect or a 4xx.
func (c *Component) recordRefusal(f *farm, page key, o *proxy.Outcome) {
	if c.pages.get(page) == wasServed { // the site may have been locked, or have lost its files
		c.pages.addFailure(page)
		f.hasRefused.Store(true)
		if o.Status >= http.StatusBadRequest {
			c.checkHealth(o.Farm)
		}
	}
	if !f.mayAwait(page) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	f.addRefusal(urlKey(o), o.Status, o.HasCredentials, o.IsPageLoad || c.clients.get(clientKey(o))&wasServed != 0)
}

// IsSuccess reports whether the client got what it asked for. A form is answered with a redirect,
// but that of a GET may come from the web server, or lead to the login page.
func IsSuccess(o *proxy.Outcome) bool {
	switch status := cmp.Or(o.ReplacedStatus, o.Status); {
	case o.Reason != "":
		return false
	case status == http.StatusFound, status == http.StatusSeeOther:
		return o.Method != http.MethodGet && o.Method != http.MethodHead
	default:
		return status < http.StatusMultipleChoices || status == http.StatusNotModified
	}
}

func isFailure(o *proxy.Outcome, status int) bool {
	switch o.Reason {
	case "answer", "maintenance", "reload", "idle": // these are intended
		return false
	case "broken":
		return !o.Stream
	}
	return o.Abandoned || status >= http.StatusInternalServerError
}

// urlKey tells the URLs of a page apart.
func urlKey(o *proxy.Outcome) key { return key(o.Page.URL(o.Target)) }

var clientSeed = maphash.MakeSeed()

// clientKey tells clients apart, to some degree also behind one proxy.
func clientKey(o *proxy.Outcome) key {
	return key(node.Mix(node.ClientKey(o.Client) ^ maphash.String(clientSeed, o.UserAgent)))
}

// markServed records a success of a page, and whether that was during a problem of its farm.
func (c *Component) markServed(f *farm, page key) {
	c.pages.set(page, wasServed)
	if problem := f.problem.Load(); problem != 0 {
		c.pages.set(page^key(node.Mix(problem)), wasServed)
	}
}

// wasServedInProblem reports whether a page has succeeded since the farm's oldest problem began.
func (c *Component) wasServedInProblem(f *farm, page key) bool {
	problem := f.problem.Load()
	return problem != 0 && c.pages.get(page^key(node.Mix(problem))) != 0
}

func (c *Component) recordSuccess(f *farm, page key, o *proxy.Outcome) {
	// A fatal error in PHP often gives an empty page with the status 200.
	if o.Bytes == 0 && o.Status == http.StatusOK && o.Method == http.MethodGet {
		f.hasRefused.Store(true)
	}
	if f.failedInRow.Load() > 0 && f.failedInRow.Swap(0) >= minFailures {
		f.hasRecovered.Store(true)
	}
	url := urlKey(o)
	if c.urls.get(url) != wasServed {
		c.urls.set(url, wasServed)
		c.pages.set(newKey(hostName(o.Host)), wasServed)
	}
	c.markServed(f, page)
	if f.isWaiting.Load() {
		if origin := c.opt.Origins.Find(o.Farm); origin != nil {
			origin.NoteServed(o.Host)
		}
	}
	client := clientKey(o)
	c.clients.set(client, wasServed)
	t := c.timePage(f, page, client, o)
	if t.speed == slow {
		f.slowClients.add(client, o.Start)
	}
	if t.speed >= timely {
		c.findMemberCounters(f, o).add(t)
	}
	if !o.Hop {
		f.successes.Add(1)
		site := f.sites.Load().find(o.Host)
		site.markServed(o.Start)
		f.findSiteCounters(site).add(t)
	} else if c.refusesClients.Load() {
		f.hopSuccesses.Add(1)
	}
	// A farm of files has a home page too.
	isFirstPage := !f.hasPages.Load() && !o.IsFile && o.Target != "/"
	if !isFirstPage && !f.mayAwait(page) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if isFirstPage && o.Target != f.healthPath {
		f.hasPages.Store(true)
	}
	if !f.isCheckTarget(o.Target) {
		f.excuseOnlyPage(anyPageKey(c.siteOf(o.Host)))
	}
	if o.Hop { // its front judges it
		return
	}
	keys := []key{page, anyPageKey(c.siteOf(o.Host))}
	if f.isCheckTarget(o.Target) { // a cache may have the home page, and a monitor may request the health page
		keys = keys[:1]
	}
	for _, k := range keys {
		f.addSuccess(k, o.Start.Add(o.Wait))
		if _, isAwaited := f.awaited[k]; isAwaited {
			f.awaited[k] = true
		}
	}
	f.updateFilter()
}

func (c *Component) recordFailure(f *farm, page key, o *proxy.Outcome, status int) {
	client, reason := clientKey(o), o.Reason
	switch {
	case o.Abandoned:
		reason = health.ReasonHang
	case reason == "", o.ReplacedStatus != 0:
		reason = errorStatuses[status%len(errorStatuses)]
	}
	past := c.clients.addFailure(client)
	isNewClient, isRepeated := past&wasServed == 0, past&hasFailed != 0
	// Web servers turn robots away like this, as with nginx's return 444 and limit_req.
	mayBeBlocked := reason == "closed" || reason == "503" || reason == "501"
	if isNewClient && mayBeBlocked {
		if !isRepeated {
			c.Doubt(o.Farm)
		}
		return
	}
	c.Doubt(o.Farm)
	f.failedInRow.Add(1)
	if o.Hop {
		return
	}
	f.findSiteCounters(f.sites.Load().find(o.Host)).ordinary.failed.Add(1)

	c.mu.Lock()
	defer c.mu.Unlock()
	if o.Abandoned && o.Start.Before(f.recoveredAt) { // it has waited in that outage
		return
	}
	r := failure{
		Site: c.siteOf(o.Host), Page: f.Failing[page].Page, URL: urlKey(o), Reason: reason,
		Since: o.Start, At: time.Now(), isPassing: slices.Contains(passingReasons, reason), IsLater: c.wasServedInProblem(f, page),
		IsPersonal: o.HasCredentials,
	}
	// A new URL of a known page may have been broken all along. So it counts once, and only from a
	// client whose last request has not failed.
	urlPast := c.urls.addFailure(r.URL)
	usedToWork := urlPast&wasServed != 0 || (c.pages.get(page)&wasServed != 0 && urlPast == 0 && !isRepeated)
	f.failed++
	// Visitors keep asking for a broken page, while a scanner moves on.
	isAskedAgain := o.Method == http.MethodGet && !mayBeBlocked && urlPast == hasFailed
	isThrottled := mayBeBlocked && client == f.lastClient
	isLostVisit := (usedToWork || r.isPassing || isAskedAgain) && !isRepeated && !isThrottled
	// The agent's own request shows better what new clients get.
	isEvidence := usedToWork && !(isNewClient && f.isCheckedPage(r.Site, o.Target))
	if r.Page == "" && (isLostVisit || isEvidence) {
		r.Page = pagekey.Describe(o.Method, o.Target)
	}
	if isLostVisit {
		f.lostVisits++
		f.lastLoss, f.lastClient = r, client
	}
	if !isEvidence {
		return
	}
	f.addFailure(page, r)
	if !f.isCheckTarget(o.Target) {
		r.Kind, r.IsLater = anyPage, false
		f.addFailure(anyPageKey(r.Site), r)
	}
	f.updateFilter()
}

// siteOf returns the site for a Host header, or "" if the configuration does not name it. c.mu must
// be held.
func (c *Component) siteOf(host string) string { return c.sites[hostName(host)] }

func hostName(header string) string { return strings.ToLower((&url.URL{Host: header}).Hostname()) }

// HasServedHost reports whether any page has succeeded for the host name.
func (c *Component) HasServedHost(host string) bool { return c.pages.get(newKey(hostName(host))) != 0 }

// HasPages reports whether the farm is known to serve more than files.
func (c *Component) HasPages(farm string) bool {
	f := c.findFarm(farm)
	return f != nil && f.hasPages.Load()
}
