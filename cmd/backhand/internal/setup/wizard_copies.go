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
	"backhand/gossip/sampler"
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
		return usagef("setup: only load balancers keep copies: add --balancer, or use --keep-copies on those")
	}
	w.config.KeepCopies = w.opt.KeepCopies
	return nil
}

// chooseSitemap finds the sitemap for a new route.
func (w *wizard) chooseSitemap(origin sampler.OriginConfig, check healthCheck) {
	hosts := w.config.Domains
	if len(hosts) == 0 && strings.Contains(check.Host, ".") && !check.IsSuggestion {
		hosts = []string{check.Host}
	}
	if w.config.KeepCopies && w.config.Sitemap == "" {
		w.config.Sitemap = w.reportSitemap(origin, hosts)
	}
}

// reportSitemap is findSitemap with a message.
func (w *wizard) reportSitemap(origin sampler.OriginConfig, hosts []string) string {
	path := findSitemap(w.ctx, origin, hosts)
	switch {
	case len(hosts) == 0:
		fmt.Fprintln(w.out, "Only visited pages get copies, because a sitemap needs the site's name; see copies.md in the manual.")
	case path == "":
		fmt.Fprintf(w.out, "Found no sitemap of %s, so only visited pages get copies; see copies.md in the manual.\n", hosts[0])
	default:
		fmt.Fprintf(w.out, "The pages in the sitemap %s%s get copies without a visitor.\n", hosts[0], path)
	}
	return path
}

// amendSitemap gives an existing route the sitemap of its farm.
func (w *wizard) amendSitemap(route config.Route) {
	var origin sampler.OriginConfig
	hosts := slices.DeleteFunc(w.siteDomains(), func(name string) bool {
		r := findSiteRoute(w.parsed, name)
		return r == nil || len(r.Host) > 0
	})
	for _, f := range w.parsed.Farm {
		if f.Name == route.Farm && len(f.Member) > 0 {
			origin.URL = f.Member[0].URL
		}
	}
	if serve := findServe(w.parsed, route.Farm); serve != nil {
		origin.URL, hosts = serve.Origin, append(hosts, serve.CheckHost)
	}
	if len(route.Host) > 0 {
		hosts = slices.Clone(route.Host)
	}
	if origin.URL == nil || cmp.Or(route.To, "/") != "/" {
		return
	}
	hosts = slices.DeleteFunc(hosts, func(name string) bool { return !strings.Contains(name, ".") || name[0] == '*' })
	path := w.reportSitemap(origin, hosts)
	lacksIt := func(r config.Route) bool {
		return r.Sitemap == "" && r.ProxyRoute().Label() == route.ProxyRoute().Label()
	}
	if path != "" {
		w.tryOnRoutes(func(t *configText) { t.set("", "sitemap", strconv.Quote(path), sitemapComment) }, lacksIt)
	}
}

func (w *wizard) countRoutes(matches func(config.Route) bool) (n int) {
	for _, r := range w.parsed.Route {
		if matches(r) {
			n++
		}
	}
	return n
}

// isWholeSite reports whether a route sends all paths of its hosts to a farm.
func isWholeSite(r config.Route) bool {
	return r.Farm != "" && r.Path == "/" && r.PathRegex == "" && len(r.Files) == 0
}

// amendCopies applies --keep-copies to each route for a whole site, or to the site of --domain.
func (w *wizard) amendCopies() error {
	if !w.opt.KeepCopies {
		return nil
	}
	if !slices.ContainsFunc(w.parsed.Route, isWholeSite) {
		return errors.New(`setup: nothing was changed, because no route with path = "/" has a farm: ` +
			"run this on the load balancers, or add " + strings.TrimSpace(copiesLine) + " to a [[route]]")
	}
	isMeant := func(r config.Route) bool { return r.Farm != "" && r.Farm == cmp.Or(w.config.Farm, r.Farm) }
	lacksCopies := func(r config.Route) bool { return isMeant(r) && isWholeSite(r) && r.KeepCopies == 0 }
	for _, r := range w.parsed.Route {
		hasSetting := isWholeSite(r) && r.KeepCopies != 0
		if isMeant(r) && hasSetting && w.siteFile == "" {
			fmt.Fprintf(w.out, "The route %s keeps its keep_copies of %v.\n", r.ProxyRoute().Label(), max(r.KeepCopies, 0))
		}
	}
	lacking := w.countRoutes(lacksCopies)
	w.tryOnRoutes((*configText).addCopies, lacksCopies)
	for _, r := range w.parsed.Route {
		lacksSitemap := isWholeSite(r) && r.KeepCopies > 0 && r.Sitemap == ""
		if isMeant(r) && lacksSitemap && w.siteFile == "" {
			w.amendSitemap(r)
		}
	}
	var rest []string
	for _, r := range w.parsed.Route {
		if isMeant(r) && r.KeepCopies == 0 {
			rest = append(rest, cmp.Or(r.Source, r.ProxyRoute().Label()))
		}
	}
	advice := fmt.Sprintf("add %s to these routes by hand: %s", strings.TrimSpace(copiesLine), strings.Join(rest, ", "))
	if lacking > 0 && w.countRoutes(lacksCopies) == lacking {
		return errors.New("setup: nothing was changed: " + advice)
	}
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
		text, included := w.text, maps.Clone(w.included)
		parsed, before := w.parsed, count()
		routes = 0
		w.editTables("route", func(t *configText) {
			if routes == turn {
				edit(t)
			}
			routes++
		})
		if w.parseText() != nil || count() >= before {
			w.text, w.included = text, included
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
