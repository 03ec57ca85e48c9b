package config

import (
	"fmt"
	"strings"
	"testing"
)

// invalidStatusErrors returns the error messages expected for the invalid HTTP statuses and status
// ranges in a health check's settings.
func invalidStatusErrors() (all []string) {
	const some = `a status from 200 to 599, or a range such as "200-299"`
	for _, e := range []struct{ line, shown string }{
		{"6", "199"},
		{"6", "600"},
		{"6", `"x"`},
		{"6", ""},
		{"7", `"200-"`},
		{"7", `"-299"`},
		{"7", `"200-299-399"`},
		{"7", `"+20"`},
		{"7", `"200-600"`},
		{"8", "2.5"},
		{"8", "a boolean in its list"},
	} {
		text := e.line + ": farm.check_status has " + e.shown + ": use " + some
		if e.shown == "" {
			text = `6: farm.check_status has "299-200": use "200-299", with the lower status first`
		}
		all = append(all, text)
	}
	return all
}

// FuzzStatusRange checks that an accepted range such as "200-299" includes its first and last
// status, and excludes the statuses just outside.
func FuzzStatusRange(f *testing.F) {
	for _, s := range []string{"200-299", "401", "599-600", "299-200", "200-200-200", "-", "２００", "0200", "+200", ""} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, text string) {
		from, to, want := parseStatusRange(text)
		if want != "" {
			return
		}
		var set StatusSet
		set.add(from, to)
		if from < 200 || to > 599 || from > to || !set.Has(from) || !set.Has(to) || set.Has(from-1) || set.Has(to+1) {
			t.Errorf("%q gives the wrong set for %d to %d", text, from, to)
		}
		text = strings.ReplaceAll(strings.Join(strings.Fields(text), ""), "–", "-")
		if !strings.ContainsAny(text, "xX") && text != fmt.Sprint(from) && text != fmt.Sprintf("%d-%d", from, to) {
			t.Errorf("%q is read as %d to %d", text, from, to)
		}
	})
}
