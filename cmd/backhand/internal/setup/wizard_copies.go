package setup

import (
	"cmp"
	"errors"
	"fmt"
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

// amendCopies applies --keep-copies to each route for a whole site. It finds the tables by the
// effect of the line, so it needs to know neither their spelling nor which route replaces which.
func (w *wizard) amendCopies() error {
	if !w.opt.KeepCopies {
		return nil
	}
	if !slices.ContainsFunc(w.parsed.Route, isWholeSite) {
		return errors.New(`setup: nothing was changed, because no route with path = "/" has a farm: ` +
			"run this on the load balancers, or add " + strings.TrimSpace(copiesLine) + " to a [[route]]")
	}
	lacksCopies := func(r config.Route) bool { return isWholeSite(r) && r.KeepCopies == 0 }
	countLacking := func() int {
		return len(slices.DeleteFunc(slices.Clone(w.parsed.Route), func(r config.Route) bool { return !lacksCopies(r) }))
	}
	for _, r := range w.parsed.Route {
		if isWholeSite(r) && r.KeepCopies != 0 {
			fmt.Fprintf(w.out, "The route %s keeps its keep_copies of %v.\n", r.ProxyRoute().Label(), max(r.KeepCopies, 0))
		}
	}
	original := w.text
	for _, table := range slices.Backward(w.text.findRoutes()) {
		text := w.text
		parsed := w.parsed
		lacking := countLacking()
		w.text.addCopies(table)
		if w.parseText() != nil || countLacking() >= lacking {
			w.text, w.parsed = text, parsed
		}
	}
	var rest []string
	for _, r := range w.parsed.Route {
		if r.Farm != "" && r.KeepCopies == 0 {
			rest = append(rest, cmp.Or(r.Source, r.ProxyRoute().Label()))
		}
	}
	advice := fmt.Sprintf("add %s to these routes by hand: %s", strings.TrimSpace(copiesLine), strings.Join(rest, ", "))
	if countLacking() > 0 && w.text == original {
		return errors.New("setup: nothing was changed: " + advice)
	}
	if len(rest) > 0 {
		fmt.Fprintf(w.out, "If they serve public pages or their files, %s\n", advice)
	}
	return nil
}

var disabledCopies = regexp.MustCompile(`(?m)^# ` + regexp.QuoteMeta(copiesLine))

// addCopies adds keep_copies to a table, or enables the line that setup has left there.
func (t *configText) addCopies(table span) {
	if m := disabledCopies.FindStringIndex(string((*t)[table.start:table.end])); m != nil {
		*t = (*t)[:table.start+m[0]] + copiesLine + (*t)[table.start+m[1]:]
		return
	}
	t.appendTo(table, copiesComment+copiesLine)
}
