package status

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"backhand/gossip/finding"
	"backhand/gossip/text/human"
	"backhand/gossip/text/tabular"
)

// Site is a host name of this agent's routes, and a farm that serves it. A name includes the same
// name with "www.".
type Site struct {
	Name string `json:"name"`
	Farm string `json:"farm"`
	// IsPart is set if the farm gets only some of the site's paths or clients.
	IsPart bool `json:"part,omitempty"`
	// ServedAt is when this agent last saw a page succeed, or zero.
	ServedAt time.Time `json:"served_at,omitzero"`
	Copies   *int      `json:"copies,omitempty"` // that it holds; nil without keep_copies
	// IsSpared is set if its pages work, although those of another site have failed the health
	// checks of all members. The view sets it.
	IsSpared bool `json:"spared,omitempty"`
	// SkipsLastResort is set if its route has when_empty = "503". Its visitors are then refused
	// while all health checks fail, even if the agent's own requests for its pages succeed.
	SkipsLastResort bool `json:"-"`
}

func (cs *clusterStatus) newSites() (out []Site) {
	for _, s := range cs.info.Sites {
		s.IsSpared = slices.ContainsFunc(cs.farms, func(f *farmStatus) bool { return f.name == s.Farm && f.spares(s) })
		s.Name, s.Farm, s.ServedAt = human.Printable(s.Name), human.Printable(s.Farm), s.ServedAt.Round(0)
		out = append(out, s)
	}
	return out
}

func (s Site) label() string {
	if s.IsPart {
		return s.Name + " (" + s.Farm + ")"
	}
	return s.Name
}

func (s Site) hasName(name string) bool {
	return strings.TrimPrefix(name, "www.") == strings.TrimPrefix(s.Name, "www.")
}

// label names the farm by its sites, if it has any.
func (f *farmStatus) label() string { return labelSites(f.sites, f.name) }

// problemLabel is like label, without the sites whose pages work while others fail.
func (f *farmStatus) problemLabel() string { return labelSites(f.problemSites(), f.name) }

// problemSites returns the sites that a problem of the farm affects.
func (f *farmStatus) problemSites() []Site {
	sites := f.downSites()
	if f.pages != nil && f.availableMembers > 0 {
		works := func(s Site) bool { return !slices.ContainsFunc(f.pages.Sites, s.hasName) }
		sites = slices.DeleteFunc(slices.Clone(f.sites), works)
	}
	if len(sites) == 0 {
		return f.sites
	}
	return sites
}

// spares reports whether a last resort has served a site since its health check began to fail, and
// only the pages of other sites fail.
func (f *farmStatus) spares(s Site) bool {
	if s.SkipsLastResort || f.fallbackTarget() != "" {
		return false
	}
	if f.pages == nil || len(f.pages.Sites) == 0 || slices.ContainsFunc(f.pages.Sites, s.hasName) {
		return false
	}
	return slices.ContainsFunc(f.members, func(m *memberStatus) bool {
		return m.health.LastResort && s.ServedAt.After(m.conditionSince)
	})
}

// downSites returns the sites that are down while the farm has no available member.
func (f *farmStatus) downSites() []Site { return slices.DeleteFunc(slices.Clone(f.sites), f.spares) }

// servedLabel names the sites whose requests succeed although the farm has no available member.
func (f *farmStatus) servedLabel() string {
	isDown := func(s Site) bool { return !f.spares(s) }
	return labelSites(slices.DeleteFunc(slices.Clone(f.sites), isDown), f.label())
}

func labelSites(sites []Site, otherwise string) string {
	const maxNamedSites = 2
	var names []string
	for _, s := range sites[:min(len(sites), maxNamedSites)] {
		names = append(names, s.label())
	}
	text := strings.Join(names, ", ") + human.AndMore(len(sites)-len(names))
	return human.Printable(cmp.Or(text, otherwise))
}

// isSingleHost reports whether the sites say more than the members, because each has only one.
func (v *View) isSingleHost() bool {
	isBalanced := func(f FarmFigures) bool { return f.Members > 1 }
	return len(v.Sites) > 0 && v.Nodes <= 1 && !slices.ContainsFunc(v.AllFarms, isBalanced)
}

// ownHostSummary describes the load of this agent's host, or returns "" if it sends no beats.
func (v View) ownHostSummary() string {
	for _, r := range v.Rows {
		if r.Self && r.Host != nil {
			return r.Host.summary()
		}
	}
	return ""
}

// subjectOf names the members of a cause, or else its site or farm. One host has no members to tell
// apart.
func (v *View) subjectOf(c Cause) string {
	i := slices.IndexFunc(v.AllFarms, func(f FarmFigures) bool { return f.Name == c.Farm && f.Label != "" })
	if i >= 0 && (len(c.Members) == 0 || v.isSingleHost()) {
		isUnaffected := func(s Site) bool { return s.Farm != c.Farm || s.IsSpared }
		return labelSites(slices.DeleteFunc(slices.Clone(v.Sites), isUnaffected), v.AllFarms[i].Label)
	}
	return cmp.Or(c.subjectText(), v.Agent.Name)
}

// FarmLabel names a farm by its sites, if it has any.
func (p page) FarmLabel(farm string) string {
	if i := slices.IndexFunc(p.AllFarms, func(f FarmFigures) bool { return f.Name == farm }); i >= 0 {
		return cmp.Or(p.AllFarms[i].Label, farm)
	}
	return farm
}

// SiteOf names the site of an event on a single host, or returns "".
func (p page) SiteOf(e Event) string {
	if e.Farm == "" || !p.isSingleHost() {
		return ""
	}
	return p.subjectOf(Cause{Farm: e.Farm})
}

// Subject is subjectOf for the templates.
func (p page) Subject(c Cause) string { return p.subjectOf(c) }

// siteLine is what a single host shows of a site.
type siteLine struct {
	Name, Farm, Version           string
	Condition                     Condition
	State, Why                    string
	LastPage, Certificate, Copies string
}

// siteLines returns a line for each site, and for each farm that has none.
func (v *View) siteLines() (lines []siteLine) {
	for _, s := range v.Sites {
		lines = append(lines, v.newSiteLine(s))
	}
	for _, f := range v.AllFarms {
		if f.Label == "" {
			line := v.newSiteLine(Site{Name: f.Name, Farm: f.Name})
			line.LastPage = tabular.Missing
			lines = append(lines, line)
		}
	}
	return lines
}

func (v *View) newSiteLine(s Site) siteLine {
	line := siteLine{Name: s.label(), Farm: s.Farm, LastPage: "none yet", Certificate: tabular.Missing, Copies: "off"}
	line.setState(Well, "up", "")
	if !s.ServedAt.IsZero() {
		line.LastPage = formatRoughDuration(v.Now.Sub(s.ServedAt)) + " ago"
	}
	if s.Copies != nil {
		line.Copies = strconv.Itoa(*s.Copies)
	}
	for _, r := range v.Rows {
		if r.Farm != s.Farm {
			continue
		}
		line.Version = r.versionLabel()
		if r.Condition == Aside {
			line.setState(Aside, r.stateLabel(), r.Why)
		}
	}
	if c := v.findCause(s); c != nil {
		switch {
		case s.IsSpared:
			line.setState(Full, "warning", "another site of its farm is down, which may delay it")
		case c.Alert == AlertOutage:
			line.setState(Lost, "down", c.What)
		case c.Level == finding.LevelErrors:
			line.setState(Failing, "failing", c.What)
		case line.Condition == Well:
			line.setState(Full, "warning", c.What)
		}
	}
	if c := v.findCertificate(s); c != nil {
		line.Certificate = formatRoughDuration(c.Until.Sub(v.Now)) + " left"
		if !c.Until.After(v.Now) {
			line.Certificate = c.expiryText(v.Now)
		}
		if !c.Until.After(v.Now) && line.Condition != Lost {
			line.setState(Failing, "no HTTPS", "")
		}
	}
	return line
}

func (l *siteLine) setState(c Condition, state, why string) {
	l.Condition, l.State, l.Why = c, state, why
}

// findCause returns the worst ongoing problem of a site, or nil.
func (v *View) findCause(s Site) *Cause {
	hasMember := slices.ContainsFunc(v.AllFarms, func(f FarmFigures) bool { return f.Name == s.Farm && f.CanServe > 0 })
	for i, c := range v.Verdict.Causes {
		isOfOtherSites := hasMember && len(c.Sites) > 0 && !slices.ContainsFunc(c.Sites, s.hasName)
		namesSite := c.Farm == "" && c.Subject == s.Name
		isOfSite := (c.Farm == s.Farm && !isOfOtherSites) || namesSite
		if isOfSite && c.Until.IsZero() {
			return &v.Verdict.Causes[i]
		}
	}
	return nil
}

// findCertificate returns the site's certificate that expires first, or nil.
func (v *View) findCertificate(s Site) (first *Certificate) {
	_, parent, _ := strings.Cut(s.Name, ".")
	covers := func(name string) bool { return name == s.Name || name == "*."+parent }
	for i, c := range v.Certificates {
		if slices.ContainsFunc(c.Names, covers) && (first == nil || c.Until.Before(first.Until)) {
			first = &v.Certificates[i]
		}
	}
	return first
}

func (v *View) siteTable() tabular.Table {
	g := tabular.Table{Columns: []tabular.Column{
		{Title: "SITE"},
		{Title: "STATE"},
		{Title: "LAST WORKING PAGE", DropPriority: 1},
		{Title: "CERTIFICATE", DropPriority: 2},
		{Title: "COPIES", AlignRight: true, DropPriority: 3},
		{Title: "VERSION", DropPriority: 4},
		{Title: "FARM", DropPriority: tabular.OptionalColumn},
		{Title: "REASON", IsSentence: true},
	}}
	for _, l := range v.siteLines() {
		g.AddRow(l.Name, l.State, l.LastPage, l.Certificate, l.Copies, orMissing(l.Version), l.Farm, l.Why)
	}
	return g
}

// HasSiteList reports whether the page has a list of the sites in place of charts and routes.
func (p page) HasSiteList() bool { return p.isSingleHost() }

// SiteLines returns that list, or nil if the viewer has asked for members or routes.
func (p page) SiteLines() []siteLine {
	o := p.Options
	if !p.isSingleHost() || o.Layout+o.Search+o.Farm+o.Route+o.ExplainURL+string(o.ConditionFilter) != "" {
		return nil
	}
	return p.siteLines()
}
