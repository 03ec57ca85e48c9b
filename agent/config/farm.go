package config

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"backhand/agent/config/internal/document"
	"backhand/candidacy"
	"backhand/gossip/node"
)

// Farm is what the file says of a farm as a whole, and its servers without an agent.
type Farm struct {
	Name   string
	Member []Physical // none: all its members are nodes
	Reach  Reach      // of each member
	// Chain picks the members that programs ask for (see Athena). Default: see candidacy.DefaultChain.
	Chain *candidacy.Chain
	// ExpectUpdate is within which time statistics must come of a member, or it is out until the next come. Default 0:
	// never. From 1 s to 24 h. It stands in each member's as well, unless the file has another there.
	ExpectUpdate time.Duration
	Forwards     node.Forwards // where requests for the farm go while it takes none. Default: nowhere
	Check        Check         // of each member, by this agent itself
}

const (
	maxCapacity = 1e6
	maxWorkers  = 1000000
)

// farmName reads the name of a farm, or of a member of one.
func (p *parser) farmName(s *section, key string) string {
	name, ok := s.Text(key, `"web"`)
	switch {
	case !ok && s.Has(key):
	case !ok:
		s.Missing(key, `"web"`)
	case name == "" || len(name) > node.MaxFarm:
		p.Wrong(s.LineOf(key), "%s has %d bytes: use 1 to %d bytes", s.Full(key), len(name),
			node.MaxFarm)
	case !onlyOf(name, farmSigns):
		p.Wrong(s.LineOf(key), "%s is %q: use only letters, digits, dots, hyphens and underscores",
			s.Full(key), name)
	default:
		return name
	}
	return ""
}

// farmSigns may stand in the name of a farm, beside letters and digits.
const farmSigns = "._-"

// isFarmName reports whether a farm may have that name.
func isFarmName(s string) bool { return s != "" && len(s) <= node.MaxFarm && onlyOf(s, farmSigns) }

func (p *parser) readFarm(s *section) {
	f := Farm{Name: p.farmName(s, "name")}
	if slices.ContainsFunc(p.cfg.Farm, func(o Farm) bool { return f.Name != "" && o.Name == f.Name }) {
		p.Wrong(s.LineOf("name"), "farm.name %q is defined twice: put all members in one [[farm]]",
			f.Name)
	}
	f.ExpectUpdate = p.readExpectUpdate(s, 0)
	f.Forwards = p.readForwards(s)
	f.Chain = p.readChain(s)
	f.Check = p.readCheck(s)
	members := s.Sections("member")
	p.checkMembers(s)
	for _, ms := range members {
		p.readMember(ms, &f)
	}
	urls := make([]*url.URL, len(f.Member))
	for i, m := range f.Member {
		urls[i] = m.URL
	}
	f.Reach = p.readReach(s, urls...)
	p.cfg.Farm = append(p.cfg.Farm, f)
	p.member = append(p.member, members)
	s.Close()
}

// checkMembers notes that a farm lacks members. One of nodes needs none here, but then there must be something else to say.
func (p *parser) checkMembers(s *section) {
	if s.Has("member") && !s.Empty("member") {
		return
	}
	if !s.Has("chain") && !s.Has("forward_off") && !s.Has("forward_down") {
		p.Wrong(s.LineOf("member"), "farm.member is missing: "+
			`add member = [ { name = "app01", url = "http://10.58.4.21:8080" } ]`)
		return
	}
	for _, key := range []string{"expect_update", "check"} {
		if s.Has(key) {
			p.Odd(s.LineOf(key), "farm.%s applies only to servers without an agent, "+
				"and this farm has none: remove it; nodes report their own state", key)
		}
	}
}

const (
	minExpect = time.Second
	maxExpect = 24 * time.Hour
	// oftenPushed is the shortest time between two pushes that programs have as a rule.
	oftenPushed = time.Second
)

// readExpectUpdate reads within which time statistics must come of a server; def is what holds if nothing is said.
func (p *parser) readExpectUpdate(s *section, def time.Duration) time.Duration {
	d := s.Duration("expect_update", def, 0, maxExpect)
	switch {
	case !s.Has("expect_update") || d == 0:
	case d < minExpect:
		p.Wrong(s.LineOf("expect_update"),
			`%s is %s: use a duration from %s to %s, or "0s" to disable it`, s.Full("expect_update"),
			document.Short(d), document.Short(minExpect), document.Short(maxExpect))
	case d < 3*oftenPushed:
		p.Odd(s.LineOf("expect_update"), "%s is %s, so a member that pushes statistics every %s "+
			"is out of service after one or two late pushes: "+
			"use at least three times the push interval", s.Full("expect_update"), document.Short(d),
			document.Short(oftenPushed))
	}
	return d
}

// Check says how this agent itself asks the members of a farm whether they are well, since they run no agent that could. What
// it finds is its own: another agent may see it otherwise.
type Check struct {
	Path     string        // must answer with a status of Status, asked for as it is, without the path of the member's URL; "" if TCP
	Host     string        // that it is asked with. Default: that of the member's URL
	Status   StatusSet     // those that are good. Default: 200 to 399
	TCP      bool          // a connection is enough
	Interval time.Duration // from one check of a member to the next. Default 1 s, from 100 ms to 1 h
	Rise     int           // good checks in a row that bring a member back. Default 2, from 1 to 100
	Fall     int           // failed checks in a row after which it is down. Default 2, from 1 to 100
}

// On reports whether there is a check.
func (c Check) On() bool { return c.TCP || c.Path != "" }

// checkTCP is what the file has for a check by a connection.
const checkTCP = "tcp"

// maxRise is the most checks in a row that may be wanted.
const maxRise = 100

func (p *parser) readCheck(s *section) (c Check) {
	text, ok := s.Text("check", `"/health" or "tcp"`)
	c.Interval = s.Duration("check_interval", time.Second, 100*time.Millisecond, time.Hour)
	c.Host = readCheckHost(s)
	c.Status = p.readCheckStatus(s)
	c.Rise = s.Integer("rise", 2, 1, maxRise)
	c.Fall = s.Integer("fall", 2, 1, maxRise)
	switch {
	case !ok:
	case strings.EqualFold(text, checkTCP):
		c.TCP = true
	case isTarget(text):
		c.Path = text
	default:
		p.Wrong(s.LineOf("check"),
			`%s is %q: use a path that begins with /, such as "/health", or "tcp" to only connect`,
			s.Full("check"), text)
	}
	if c.TCP && s.Has("check_status") {
		p.Odd(s.LineOf("check_status"),
			"%s applies only to HTTP health checks, and %s is %q: remove it, or check a path",
			s.Full("check_status"), s.Full("check"), checkTCP)
	}
	for _, key := range []string{"check_interval", "check_status", "rise", "fall"} {
		if s.Has(key) && !s.Has("check") {
			p.Odd(s.LineOf(key), `%s has no effect without %s: remove it, or set check = "/health"`,
				s.Full(key), s.Full("check"))
		}
	}
	return c
}

// StatusSet is a set of HTTP statuses from 200 to 599. The zero value stands for the default: 200 to 399.
type StatusSet [7]uint64

// Bounds of a set, and of how long its list may be.
const (
	minStatus = 200
	maxStatus = 599
	maxGood   = 199
	maxRanges = 64
)

// Has reports whether a status is in the set.
func (s StatusSet) Has(status int) bool {
	at := status - minStatus
	switch {
	case s == StatusSet{}:
		return 0 <= at && at <= maxGood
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

// readCheckStatus reads which statuses are good answers to a check.
func (p *parser) readCheckStatus(s *section) (set StatusSet) {
	const key, example = "check_status", `["200-299", 401]`
	v := s.Get(key)
	switch {
	case v == nil:
		return StatusSet{}
	case s.Empty(key):
		p.Wrong(v.Line(), "%s is empty, so every health check would fail: "+
			"use a list such as %s, or remove it to accept 200 to 399", s.Full(key), example)
	case len(v.List) > maxRanges:
		p.Wrong(v.Line(), "%s has %d elements: the maximum is %d; use status ranges", s.Full(key),
			len(v.List), maxRanges)
		return StatusSet{}
	}
	for _, e := range v.Elements() {
		from, to, want := statusRange(e.Raw)
		if want != "" {
			p.Wrong(e.Line(), "%s has %s: use %s", s.Full(key), e.Shown(), want)
			continue
		}
		set.add(from, to)
	}
	return set
}

// statusRange reads a status, 401 or "401", or a range of them, "200-299" or "2xx"; both ends are in it. want says what to write
// instead, if it is none.
func statusRange(raw any) (from, to int, want string) {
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
		from := statusOf(strings.Replace(strings.TrimSpace(first), "xx", "00", 1))
		to := statusOf(strings.Replace(strings.TrimSpace(last), "xx", "99", 1))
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

// statusOf reads a status, or returns 0.
func statusOf(s string) (status int) {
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
	exampleForward = `"archive" (a farm) or "https://www.example.com/sorry.html"`
	exampleURL     = `"https://www.example.com/sorry.html"`
)

// forwardKeys are the keys that name where requests go instead.
func forwardKeys() []string { return []string{"forward_off", "forward_down"} }

// readForwards reads where requests go that a farm, or a member, does not take.
func (p *parser) readForwards(s *section) node.Forwards {
	return node.Forwards{Off: p.readForward(s, "forward_off"), Down: p.readForward(s, "forward_down")}
}

// readForward reads the name of a farm, or a complete URL.
func (p *parser) readForward(s *section, key string) (f node.Forward) {
	text, ok := s.Text(key, exampleForward)
	switch {
	case !ok:
	case strings.Contains(text, "://"):
		f.URL = p.completeURL(s, key, text)
	case isFarmName(text):
		f.Farm = text
	default:
		p.Wrong(s.LineOf(key), "%s is %q: use a farm name, or an absolute URL such as %s",
			s.Full(key), text, exampleURL)
	}
	return f
}

// completeURL reads a URL that takes the place of that of a request, its path and query included.
func (p *parser) completeURL(s *section, key, text string) *url.URL {
	u := parseURL(s, key, text, exampleURL, "http", "https")
	if u == nil {
		return nil
	}
	if !isTarget(u.RequestURI()) {
		s.Wrong(s.LineOf(key), "%s is %q: percent-encode (%%XX) characters that are invalid in a "+
			"request, such as non-ASCII letters", s.Full(key), text)
		return nil
	}
	u.Host = strings.TrimSuffix(u.Host, ":")
	return u
}

// checkForwards notes forwards that lead nowhere, or back.
func (p *parser) checkForwards() {
	for i, f := range p.cfg.Farm {
		p.checkForward(p.farm[i], f.Forwards)
		for j, m := range f.Member {
			p.checkForward(p.member[i][j], m.Forwards)
		}
	}
	c := circles{parser: p, followed: map[string]bool{}}
	for _, f := range p.cfg.Farm {
		c.follow(f.Name, nil)
	}
}

func (p *parser) checkForward(s *section, all node.Forwards) {
	for _, key := range forwardKeys() {
		to := all.Down
		if key == "forward_off" {
			to = all.Off
		}
		switch {
		case strings.Contains(to.Farm, ".") && !p.namesFarm(to.Farm):
			note := p.Wrong
			if p.mayServe(to.Farm) {
				note = p.Odd
			}
			note(s.LineOf(key), "%s is %q, which is treated as a farm name, but this file defines "+
				`no such farm: for a website, use an absolute URL, "https://%[2]s/"`, s.Full(key),
				to.Farm)
		case to.Farm != "" && !p.mayServe(to.Farm):
			p.Wrong(s.LineOf(key), "%s names farm %q, which has no [[serve]] and no [[farm]], and "+
				"without gossip.send or gossip.peers no other node can serve it: "+
				"correct the name or add one of these", s.Full(key), to.Farm)
		case to.URL != nil && !p.announce && p.own(to.URL) != "":
			p.Wrong(s.LineOf(key),
				"%s %v points to this agent, which listens on %q: use a farm name or another host",
				s.Full(key), to.URL, p.own(to.URL))
		}
	}
}

// mayServe reports whether a farm of that name may have members, for all that the file tells.
func (p *parser) mayServe(farm string) bool {
	return p.sends() || p.hears(farm) || p.serves(farm) || p.isFarm(farm)
}

// circles finds forwards from farm to farm that lead in a circle.
type circles struct {
	*parser
	followed map[string]bool // farms from which no other circle can be reached
}

// follow goes on from a farm that was reached by a way, and notes each circle once.
func (c *circles) follow(name string, way []string) {
	if i := slices.Index(way, name); i >= 0 {
		at := c.farmSection(name)
		c.Wrong(at.Line(), "the fallbacks of farm %s form a loop: %s: "+
			"point one forward_off or forward_down to a URL, or remove it", name,
			strings.Join(append(way[i:], name), ", "))
		return
	}
	i := slices.IndexFunc(c.cfg.Farm, func(f Farm) bool { return name != "" && f.Name == name })
	if i < 0 || c.followed[name] {
		return
	}
	for _, to := range []node.Forward{c.cfg.Farm[i].Forwards.Off, c.cfg.Farm[i].Forwards.Down} {
		if to.Farm != "" {
			c.follow(to.Farm, append(slices.Clone(way), name))
		}
	}
	c.followed[name] = true
}

// farmSection returns where the farm of that name stands, which is there.
func (p *parser) farmSection(name string) *section {
	return p.farm[slices.IndexFunc(p.cfg.Farm, func(f Farm) bool { return f.Name == name })]
}

// warnFarm is about what is said of a farm for those who ask for its members.
func (p *parser) warnFarm(s *section, f Farm) {
	if s.Has("chain") && f.Chain != nil && p.athena == nil && !p.Broken {
		p.Odd(s.LineOf("chain"), "farm.chain applies only to the Athena API, and there is no "+
			"[athena]; proxied requests use route.chain: remove it, or add [athena]")
	}
}

func (p *parser) isFarm(name string) bool {
	return slices.ContainsFunc(p.cfg.Farm, func(f Farm) bool { return f.Name == name })
}

// hasPhysicals reports whether servers without an agent are listed for the farm.
func (p *parser) hasPhysicals(name string) bool {
	return slices.ContainsFunc(p.cfg.Farm, func(f Farm) bool { return f.Name == name && len(f.Member) > 0 })
}
