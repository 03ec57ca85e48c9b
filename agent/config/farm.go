package config

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"backhand/candidacy"
	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

// Farm configures a backend pool and lists its servers that run no agent.
type Farm struct {
	Name   string
	Member []Physical   // empty if all members are nodes
	Conns  ConnSettings // connection settings for each member
	// Chain picks members for the [Athena] API. Default: see candidacy.DefaultChain.
	Chain *candidacy.Chain
	// ExpectUpdate takes a member out of service while it has pushed no statistics for this long,
	// from 1s to 24h. It is copied to members that do not set their own. Default: 0, disabled.
	ExpectUpdate time.Duration
	Forwards     node.Forwards // fallbacks while the farm is off or down. Default: none
	Check        Check         // this agent's active health check of each member
	// ForwardStatus replaces the status of a page from a fallback URL. Default: 0, unchanged.
	ForwardStatus int
	// NoSticky is sticky = false: clients are not kept on the member with their session.
	NoSticky bool
}

const (
	maxCapacity = 1e6
	maxWorkers  = 1000000
)

// readFarmName reads the name of a farm or of a member.
func (p *parser) readFarmName(s *section, key string) string {
	name, ok := s.String(key, `"web"`)
	switch {
	case !ok && s.Has(key):
	case !ok:
		s.ReportMissing(key, `"web"`)
	case name == "" || len(name) > node.MaxFarm:
		p.Errorf(s.LineOf(key), "%s has %d bytes: use 1 to %d bytes", s.FullKey(key), len(name),
			node.MaxFarm)
	case !isAlnumOr(name, farmNamePunctuation):
		p.Errorf(s.LineOf(key), "%s is %q: use only letters, digits, dots, hyphens and underscores",
			s.FullKey(key), name)
	default:
		return name
	}
	return ""
}

// farmNamePunctuation lists the characters allowed in a farm name besides letters and digits.
const farmNamePunctuation = "._-"

func isFarmName(s string) bool {
	return s != "" && len(s) <= node.MaxFarm && isAlnumOr(s, farmNamePunctuation)
}

func (p *parser) readFarm(s *section) {
	f := Farm{Name: p.readFarmName(s, "name")}
	if f.Name != "" && p.hasFarmTable(f.Name) {
		p.ReportDuplicate(s.LineOf("name"), p.farmTables[p.farmPosition(f.Name)].LineOf("name"),
			"farm.name %q is defined twice: put all members in one [[farm]]", f.Name)
	}
	f.ExpectUpdate = p.readExpectUpdate(s, 0)
	f.Forwards = p.readFallbacks(s)
	f.Chain = p.readSharedChain(s)
	f.Check = p.readHealthCheck(s)
	f.NoSticky = !s.BoolOr("sticky", true)
	members := s.SectionsOrStrings("member", "url")
	if len(members) > maxMembers {
		p.Errorf(s.LineOf("member"), "farm.member has %d members: the maximum is %d; divide the farm", len(members), maxMembers)
		members = members[:1]
	}
	p.checkMembers(s)
	for _, ms := range members {
		p.readMember(ms, &f)
	}
	urls := make([]*url.URL, len(f.Member))
	for i, m := range f.Member {
		urls[i] = m.URL
	}
	f.Check.Port = readCheckPort(s, urls...)
	f.Conns = p.readConnectionSettings(s, urls...)
	p.readForwardStatus(s, &f)
	p.cfg.Farm = append(p.cfg.Farm, f)
	p.memberTables = append(p.memberTables, members)
	s.ReportUnknownKeys()
}

// checkMembers requires members, unless the table has a setting for a farm of nodes.
func (p *parser) checkMembers(s *section) {
	if s.Has("member") && !s.IsEmptyList("member") {
		return
	}
	if !slices.ContainsFunc([]string{"chain", "sticky", "forward_off", "forward_down"}, s.Has) {
		p.Errorf(s.LineOf("member"), "farm.member is missing: "+
			`add member = [ { name = "app01", url = "http://10.58.4.21:8080" } ]`)
		return
	}
	for _, key := range []string{"expect_update", "check"} {
		if s.Has(key) {
			p.Warnf(s.LineOf(key), "farm.%s applies only to servers without an agent, "+
				"and this farm has none: remove it; nodes report their own state", key)
		}
	}
}

const (
	minExpectUpdate = time.Second
	maxExpectUpdate = 24 * time.Hour
	// typicalPushInterval is the shortest common interval between pushes of statistics.
	typicalPushInterval = time.Second
)

func (p *parser) readExpectUpdate(s *section, def time.Duration) time.Duration {
	d := s.Duration("expect_update", def, 0, maxExpectUpdate)
	switch {
	case !s.Has("expect_update") || d == 0:
	case d < minExpectUpdate:
		p.Errorf(s.LineOf("expect_update"),
			`%s is %s: use a duration from %s to %s, or "0s" to disable it`, s.FullKey("expect_update"),
			human.FormatDuration(d), human.FormatDuration(minExpectUpdate), human.FormatDuration(maxExpectUpdate))
	case d < 3*typicalPushInterval:
		p.Warnf(s.LineOf("expect_update"), "%s is %s, so a member that pushes statistics every %s "+
			"is out of service after one or two late pushes: "+
			"use at least three times the push interval", s.FullKey("expect_update"), human.FormatDuration(d),
			human.FormatDuration(typicalPushInterval))
	}
	return d
}

// Check configures active health checks of members without an agent. Results are local to this
// agent, so other agents may disagree.
type Check struct {
	Path     string        // requested as is, without the member URL's path; "" for TCP
	Host     string        // Host header. Default: the host of the member's URL
	Status   StatusSet     // healthy status codes. Default: 200 to 399
	TCP      bool          // only open a connection
	Interval time.Duration // 100ms to 1h. Default: 1s
	Rise     int           // consecutive successes that mark a member up, 1 to 100. Default: 2
	Fall     int           // consecutive failures that mark a member down, 1 to 100. Default: 2
	Port     int           // 0: the member's port
	Timeout  time.Duration // 1s to 1m. 0: Interval, but between 1s and 10s
}

// On reports whether the health check is enabled.
func (c Check) On() bool { return c.TCP || c.Path != "" }

// tcpHealthCheck is the value of the check setting that only opens a connection.
const tcpHealthCheck = "tcp"

const maxRiseFall = 100

func (p *parser) readHealthCheck(s *section) (c Check) {
	text, ok := s.String("check", `"/health" or "tcp"`)
	c.Interval = s.Duration("check_interval", time.Second, 100*time.Millisecond, time.Hour)
	c.Timeout = s.Duration("check_timeout", 0, time.Second, time.Minute)
	c.Host = readCheckHost(s)
	c.Status = p.readCheckStatus(s)
	c.Rise = s.Integer("rise", 2, 1, maxRiseFall)
	c.Fall = s.Integer("fall", 2, 1, maxRiseFall)
	switch {
	case !ok:
	case strings.EqualFold(text, tcpHealthCheck):
		c.TCP = true
	case isRequestTarget(text):
		c.Path = text
	default:
		p.Errorf(s.LineOf("check"),
			`%s is %q: use a path that begins with /, such as "/health", or "tcp" to only connect`,
			s.FullKey("check"), text)
	}
	if c.TCP && s.Has("check_status") {
		p.Warnf(s.LineOf("check_status"),
			"%s applies only to HTTP health checks, and %s is %q: remove it, or check a path",
			s.FullKey("check_status"), s.FullKey("check"), tcpHealthCheck)
	}
	for _, key := range []string{"check_interval", "check_timeout", "check_port", "check_status", "rise", "fall"} {
		if s.Has(key) && !s.Has("check") {
			p.Warnf(s.LineOf(key), `%s has no effect without %s: remove it, or set check = "/health"`,
				s.FullKey(key), s.FullKey("check"))
		}
	}
	return c
}

// StatusSet is a set of HTTP status codes from 200 to 599. The zero value means 200 to 399.
type StatusSet [7]uint64

const (
	minStatus              = 200
	maxStatus              = 599
	maxDefaultStatusOffset = 199
	maxStatusRanges        = 64
)

// Has reports whether a status is in the set.
func (s StatusSet) Has(status int) bool {
	at := status - minStatus
	switch {
	case s == StatusSet{}:
		return 0 <= at && at <= maxDefaultStatusOffset
	case at < 0 || status > maxStatus:
		return false
	}
	return s[at/64]&(1<<(at%64)) != 0
}

// add adds a range, both ends included.
func (s *StatusSet) add(from, to int) {
	for at := from - minStatus; at <= to-minStatus; at++ {
		s[at/64] |= 1 << (at % 64)
	}
}

// readCheckStatus reads the status codes that pass a health check.
func (p *parser) readCheckStatus(s *section) (set StatusSet) {
	const key, example = "check_status", `["200-299", 401]`
	v := s.Get(key)
	switch {
	case v == nil:
		return StatusSet{}
	case s.IsEmptyList(key):
		p.Errorf(v.Line(), "%s is empty, so every health check would fail: "+
			"use a list such as %s, or remove it to accept 200 to 399", s.FullKey(key), example)
	case len(v.List) > maxStatusRanges:
		p.Errorf(v.Line(), "%s has %d elements: the maximum is %d; use status ranges", s.FullKey(key),
			len(v.List), maxStatusRanges)
		return StatusSet{}
	}
	for _, e := range v.Elements() {
		from, to, want := parseStatusRange(e.Raw)
		if want != "" {
			p.Errorf(e.Line(), "%s has %s: use %s", s.FullKey(key), e.Describe(), want)
			continue
		}
		set.add(from, to)
	}
	return set
}

// parseStatusRange parses a status (401 or "401") or an inclusive range ("200-299" or "2xx"). For
// invalid input, want describes the expected form.
func parseStatusRange(raw any) (from, to int, want string) {
	const some = `a status from 200 to 599, or a range such as "200-299"`
	switch v := raw.(type) {
	case int64:
		if v < minStatus || v > maxStatus {
			return 0, 0, some
		}
		return int(v), int(v), ""
	case string:
		first, last, isRange := strings.Cut(strings.ReplaceAll(strings.ToLower(v), "–", "-"), "-")
		if !isRange {
			last = first
		}
		from := parseStatus(strings.Replace(strings.TrimSpace(first), "xx", "00", 1))
		to := parseStatus(strings.Replace(strings.TrimSpace(last), "xx", "99", 1))
		switch {
		case from == 0 || to == 0:
			return 0, 0, some
		case from > to:
			return 0, 0, fmt.Sprintf(`"%d-%d", with the lower status first`, to, from)
		}
		return from, to, ""
	}
	return 0, 0, some
}

// parseStatus returns the status code in s, or 0 if it is invalid.
func parseStatus(s string) (status int) {
	if len(s) != len("200") {
		return 0
	}
	for i := range len(s) {
		if s[i] < '0' || s[i] > '9' {
			return 0
		}
		status = 10*status + int(s[i]-'0')
	}
	if status < minStatus || status > maxStatus {
		return 0
	}
	return status
}

const (
	exampleFallback    = `"archive" (a farm) or "https://www.example.com/sorry.html"`
	exampleFallbackURL = `"https://www.example.com/sorry.html"`
)

func fallbackKeys() []string { return []string{"forward_off", "forward_down"} }

// readFallbacks reads where requests go while a farm or member is off or down.
func (p *parser) readFallbacks(s *section) node.Forwards {
	return node.Forwards{Off: p.readFallback(s, "forward_off"), Down: p.readFallback(s, "forward_down")}
}

// readFallback reads a farm name or an absolute URL.
func (p *parser) readFallback(s *section, key string) (f node.Forward) {
	text, ok := s.String(key, exampleFallback)
	switch {
	case !ok:
	case strings.Contains(text, "://"):
		f.URL = p.parseFallbackURL(s, key, text)
	case isFarmName(text):
		f.Farm = text
	default:
		p.Errorf(s.LineOf(key), "%s is %q: use a farm name, or an absolute URL such as %s",
			s.FullKey(key), hideQuery(text), exampleFallbackURL)
	}
	return f
}

// parseFallbackURL parses a URL that replaces the whole request URL, including path and query.
func (p *parser) parseFallbackURL(s *section, key, text string) *url.URL {
	u := parseURL(s, key, text, exampleFallbackURL, "http", "https")
	if u == nil {
		return nil
	}
	if !isRequestTarget(u.RequestURI()) {
		s.Errorf(s.LineOf(key), "%s is %q: percent-encode (%%XX) characters that are invalid in a "+
			"request, such as non-ASCII letters", s.FullKey(key), hideQuery(text))
		return nil
	}
	u.Host = strings.TrimSuffix(u.Host, ":")
	return u
}

// checkAllFallbacks reports fallbacks that name an unknown farm or form a loop.
func (p *parser) checkAllFallbacks() {
	for i, f := range p.cfg.Farm {
		p.checkFallbacks(p.farmTables[i], f.Forwards)
		for j, m := range f.Member {
			p.checkFallbacks(p.memberTables[i][j], m.Forwards)
		}
	}
	c := fallbackLoopFinder{parser: p, visited: map[string]bool{}}
	for _, f := range p.cfg.Farm {
		c.visit(f.Name, nil)
	}
}

func (p *parser) checkFallbacks(s *section, all node.Forwards) {
	for _, key := range fallbackKeys() {
		to := all.Down
		if key == "forward_off" {
			to = all.Off
		}
		switch {
		case strings.Contains(to.Farm, ".") && !p.mentionsFarm(to.Farm):
			report := p.Errorf
			if p.mayHaveMembers(to.Farm) {
				report = p.Warnf
			}
			report(s.LineOf(key), "%s is %q, which is treated as a farm name, but %s defines "+
				`no such farm: for a website, use an absolute URL, "https://%[2]s/"`, s.FullKey(key),
				to.Farm, p.scopeName())
		case to.Farm != "" && !p.mayHaveMembers(to.Farm):
			p.Errorf(s.LineOf(key), "%s names farm %q, which has no [[serve]] and no [[farm]], and "+
				"without gossip.send or gossip.peers no other node can serve it: "+
				"correct the name or add one of these", s.FullKey(key), to.Farm)
		case to.URL != nil && !p.announceOnly && p.ownListenerFor(to.URL) != "":
			p.Errorf(s.LineOf(key),
				"%s %v points to this agent, which listens on %q: use a farm name or another host",
				s.FullKey(key), to.URL, p.ownListenerFor(to.URL))
		}
	}
}

// mayHaveMembers reports whether the configuration allows the farm to have any members.
func (p *parser) mayHaveMembers(farm string) bool {
	return p.sendsBeats() || p.receivesHeartbeatsFor(farm) || p.servesFarm(farm) || p.hasFarmTable(farm)
}

// fallbackLoopFinder detects cycles among farm fallbacks by depth-first search.
type fallbackLoopFinder struct {
	*parser
	visited map[string]bool // farms that are fully explored
}

// visit explores the fallbacks of a farm reached through visiting, and reports each cycle once.
func (c *fallbackLoopFinder) visit(name string, visiting []string) {
	if i := slices.Index(visiting, name); i >= 0 {
		at := c.farmSection(name)
		c.Errorf(at.Line(), "the fallbacks of farm %s form a loop: %s: "+
			"point one forward_off or forward_down to a URL, or remove it", name,
			strings.Join(append(visiting[i:], name), ", "))
		return
	}
	i := c.farmPosition(name)
	if name == "" || i < 0 || c.visited[name] {
		return
	}
	for _, to := range []node.Forward{c.cfg.Farm[i].Forwards.Off, c.cfg.Farm[i].Forwards.Down} {
		if to.Farm != "" {
			c.visit(to.Farm, append(slices.Clone(visiting), name))
		}
	}
	c.visited[name] = true
}

// farmSection returns the table of the named farm, which must exist.
func (p *parser) farmSection(name string) *section {
	return p.farmTables[p.farmPosition(name)]
}

// warnFarm warns if farm.chain is set without the Athena API.
func (p *parser) warnFarm(s *section, f Farm) {
	if s.Has("chain") && f.Chain != nil && p.athenaTable == nil && !p.Broken {
		p.Warnf(s.LineOf("chain"), "farm.chain applies only to the Athena API, and there is no "+
			"[athena]; proxied requests use route.chain: remove it, or add [athena]")
	}
}

func (p *parser) hasFarmTable(name string) bool {
	return p.farmPosition(name) >= 0
}

// hasPhysicals reports whether servers without an agent are listed for the farm.
func (p *parser) hasPhysicals(name string) bool {
	i := p.farmPosition(name)
	return i >= 0 && len(p.cfg.Farm[i].Member) > 0
}
