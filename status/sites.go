package status

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"backhand/gossip/text/human"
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

func (s Site) Label() string {
	if s.IsPart {
		return s.Name + " (" + s.Farm + ")"
	}
	return s.Name
}

func (s Site) HasName(name string) bool {
	return strings.TrimPrefix(name, "www.") == strings.TrimPrefix(s.Name, "www.")
}

// label names the farm by its sites, if it has any.
func (f *farmStatus) label() string { return LabelSites(f.sites, f.name) }

// problemLabel is like label, without the sites whose pages work while others fail.
func (f *farmStatus) problemLabel() string { return LabelSites(f.problemSites(), f.name) }

// problemSites returns the sites that a problem of the farm affects.
func (f *farmStatus) problemSites() []Site {
	sites := f.downSites()
	if f.pages != nil && f.availableMembers > 0 {
		works := func(s Site) bool { return !slices.ContainsFunc(f.pages.Sites, s.HasName) }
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
	if f.pages == nil || len(f.pages.Sites) == 0 || slices.ContainsFunc(f.pages.Sites, s.HasName) {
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
	return LabelSites(slices.DeleteFunc(slices.Clone(f.sites), isDown), f.label())
}

func LabelSites(sites []Site, otherwise string) string {
	const maxNamedSites = 2
	var names []string
	for _, s := range sites[:min(len(sites), maxNamedSites)] {
		names = append(names, s.Label())
	}
	text := strings.Join(names, ", ") + human.AndMore(len(sites)-len(names))
	return human.Printable(cmp.Or(text, otherwise))
}
