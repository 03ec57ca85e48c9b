package setup

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"backhand/agent/config"
)

const (
	copiesComment = "# Show readers a saved copy of a public page while the application fails, or a crowd wants the\n" +
		"# page. A deleted page can then return; see copies.md in the manual.\n"
	copiesLine = `keep_copies = "24h"` + "\n"
)

// CopiesSetting returns the lines of a route for keep_copies.
func (c hostConfig) CopiesSetting() string {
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
	countLacking := func() int {
		return len(slices.DeleteFunc(slices.Clone(w.parsed.Route), func(r config.Route) bool { return !lacksCopies(r) }))
	}
	for _, r := range w.parsed.Route {
		if isMeant(r) && isWholeSite(r) && r.KeepCopies != 0 && w.siteFile == "" {
			fmt.Fprintf(w.out, "The route %s keeps its keep_copies of %v.\n", r.ProxyRoute().Label(), max(r.KeepCopies, 0))
		}
	}
	lacking := countLacking()
	w.tryOnRoutes((*configText).addCopies, countLacking)
	var rest []string
	for _, r := range w.parsed.Route {
		if isMeant(r) && r.KeepCopies == 0 {
			rest = append(rest, cmp.Or(r.Source, r.ProxyRoute().Label()))
		}
	}
	advice := fmt.Sprintf("add %s to these routes by hand: %s", strings.TrimSpace(copiesLine), strings.Join(rest, ", "))
	if lacking > 0 && countLacking() == lacking {
		return errors.New("setup: nothing was changed: " + advice)
	}
	if len(rest) > 0 {
		fmt.Fprintf(w.out, "If they serve public pages or their files, %s\n", advice)
	}
	return nil
}

// tryOnRoutes edits each [[route]] in turn, and keeps the edits that lower a count. So it needs to
// know neither their spelling nor which route replaces which.
func (w *wizard) tryOnRoutes(edit func(*configText), count func() int) {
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
