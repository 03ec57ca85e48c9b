package setup

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"backhand/agent/config"
)

const (
	copiesComment = "# Show readers a saved copy of a public page while the application fails, or a crowd wants the\n" +
		"# page. A deleted page can then return; see copies.md in the manual.\n"
	sitemapComment = "The pages that it lists get copies without a visitor."
	copiesLine     = `keep_copies = "24h"` + "\n"
)

// CopiesSetting returns the lines of a route for keep_copies.
func (c hostConfig) CopiesSetting() string {
	if c.KeepCopies && c.Sitemap != "" {
		return fmt.Sprintf("%s%s# %s\nsitemap = %q\n", copiesComment, copiesLine, sitemapComment, c.Sitemap)
	}
	if c.KeepCopies {
		return copiesComment + copiesLine
	}
	return copiesComment + "# " + copiesLine
}

func (w *wizard) chooseCopies() error {
	if w.opt.KeepCopies && !w.config.Balancer {
		return usagef("setup: only fronts keep copies: add --balancer, or use --keep-copies on those")
	}
	w.config.KeepCopies = w.opt.KeepCopies
	return nil
}

// chooseSitemap finds the sitemap for the route of a new configuration.
func (w *wizard) chooseSitemap() error {
	for _, site := range w.parsed.Sites {
		isOwn := site.Farm == w.config.Farm || site.Farm == w.config.HTTPSFarm()
		isUnused := len(site.Names) == 0 && len(w.config.Domains) > 0 // it has the other names
		if w.config.KeepCopies && w.config.Sitemap == "" && isOwn && !isUnused {
			w.config.Sitemap = w.findSitemap(site)
		}
	}
	return w.validateConfig()
}

// amendSitemaps gives a sitemap to each site that the command is for, and that keeps copies.
func (w *wizard) amendSitemaps() {
	for _, site := range w.parsed.Sites {
		if site.IsPart || len(site.Routes) == 0 || !w.isMeant(site) || w.isNewRemoteSite() {
			continue
		}
		route := w.parsed.Route[site.Routes[0]]
		isUnused := len(site.Names) == 0 && isNamed(w.parsed, site.Farm) // it has the other names
		if route.KeepCopies <= 0 || route.Sitemap != "" || cmp.Or(route.To, "/") != "/" || isUnused {
			continue
		}
		lacksIt := func(r config.Route) bool {
			return r.Sitemap == "" && r.Label() == route.Label()
		}
		if path := w.findSitemap(site); path != "" {
			w.tryOnRoutes(func(t *configText) { t.set("", "sitemap", strconv.Quote(path), sitemapComment) }, lacksIt)
		}
	}
}

// isMeant reports whether the command is for a site. Without --domain, it is for all.
func (w *wizard) isMeant(site config.Site) bool {
	hasName := slices.ContainsFunc(w.config.Domains, func(name string) bool { return slices.Contains(site.Names, name) })
	return site.Farm == cmp.Or(w.config.Farm, site.Farm) && (hasName || len(w.config.Domains) == 0)
}

func (w *wizard) countRoutes(matches func(config.Route) bool) (n int) {
	for _, r := range w.parsed.Route {
		if matches(r) {
			n++
		}
	}
	return n
}

// isWholeSite reports whether a route sends all paths of its hosts to a farm, at least sometimes.
func isWholeSite(r config.Route) bool {
	return r.Farm != "" && r.Path == "/" && r.PathRegex == "" && len(r.Files) == 0
}

// amendCopies applies --keep-copies to each route for a whole site, or to the site of --domain. A
// site that gets its first name can also get its sitemap.
func (w *wizard) amendCopies() error {
	if !w.opt.KeepCopies {
		if len(w.config.Domains) > 0 && !isNamed(w.original.parsed, w.config.Farm) {
			w.amendSitemaps()
		}
		return nil
	}
	if !slices.ContainsFunc(w.parsed.Route, isWholeSite) {
		return errors.New(`setup: nothing was changed, because no route with path = "/" has a farm: ` +
			"run this on the fronts, or add " + strings.TrimSpace(copiesLine) + " to a [[route]]")
	}
	labels := map[string]bool{}
	for _, site := range w.parsed.Sites {
		for _, i := range site.Routes {
			labels[w.parsed.Route[i].Label()] = labels[w.parsed.Route[i].Label()] || w.isMeant(site)
		}
	}
	isMeant := func(r config.Route) bool { return labels[r.Label()] }
	lacksCopies := func(r config.Route) bool { return isMeant(r) && isWholeSite(r) && r.KeepCopies == 0 }
	for _, r := range w.parsed.Route {
		hasSetting := isWholeSite(r) && r.KeepCopies != 0
		if isMeant(r) && hasSetting && w.siteFile == "" {
			fmt.Fprintf(w.out, "The route %s keeps its keep_copies of %v.\n", r.Label(), max(r.KeepCopies, 0))
		}
	}
	lacking := w.countRoutes(lacksCopies)
	w.tryOnRoutes((*configText).addCopies, lacksCopies)
	var rest []string
	for _, r := range w.parsed.Route {
		if isMeant(r) && r.KeepCopies == 0 {
			rest = append(rest, strings.TrimSuffix(r.Label()+" in "+r.Source, " in "))
		}
	}
	advice := fmt.Sprintf("add %s to these routes by hand: %s", strings.TrimSpace(copiesLine), strings.Join(rest, ", "))
	if lacking > 0 && w.countRoutes(lacksCopies) == lacking {
		return errors.New("setup: nothing was changed: " + advice)
	}
	w.amendSitemaps()
	if len(rest) > 0 {
		fmt.Fprintf(w.out, "If they serve public pages or their files, %s\n", advice)
	}
	return nil
}

// tryOnRoutes edits each [[route]] in turn, and keeps the edit if fewer routes then need it. So it
// must know neither their spelling nor which route replaces which.
func (w *wizard) tryOnRoutes(edit func(*configText), needsIt func(config.Route) bool) {
	count := func() int { return w.countRoutes(needsIt) }
	for turn, routes := 0, 1; turn < routes && count() > 0; turn++ {
		text, included, newFiles := w.text, maps.Clone(w.included), maps.Clone(w.newFiles)
		parsed, before := w.parsed, count()
		routes = 0
		w.editTables("route", func(t *configText) {
			if routes == turn {
				edit(t)
			}
			routes++
		})
		if w.parseText() != nil || count() >= before {
			w.text, w.included, w.newFiles = text, included, newFiles
			w.parsed = parsed
		}
	}
}

var disabledCopies = regexp.MustCompile(`(?m)^# ` + regexp.QuoteMeta(copiesLine))

// addCopies adds keep_copies to a table, or enables the line that setup has left there.
func (t *configText) addCopies() {
	if m := disabledCopies.FindStringIndex(string(*t)); m != nil {
		*t = (*t)[:m[0]] + copiesLine + (*t)[m[1]:]
		return
	}
	t.appendTo(span{0, len(*t)}, copiesComment+copiesLine)
}
