package convert

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"backhand/agent/config"
	"backhand/candidacy"
)

// ofTheHost are the keys that need files of the host on which the result will run. They are left to 'backhand check'.
var ofTheHost = []string{"certificates", "min_tls", "client_ca", "client_cert", "users", "ca"}

// anyHost has all addresses and no files.
var anyHost = config.Env{
	Hostname: "www1", CPUs: 1, Nonlocal: func(bool) bool { return true }, Writable: func(string) error { return nil },
	ReadFile:   func(string) ([]byte, error) { return nil, fs.ErrNotExist },
	ReadSecret: func(string) ([]byte, fs.FileMode, error) { return nil, 0, fs.ErrNotExist },
}

// check parses the result as an agent does, withdraws the settings that it rejects, and reports
// whether there were any. So no bound of the configuration file is known twice.
func (c *converter) check() (changed bool, _ error) {
	lines := c.lines()
	var b strings.Builder
	for _, l := range lines {
		if l.entry == nil || !slices.Contains(ofTheHost, l.entry.key) {
			b.WriteString(l.text)
		}
		b.WriteString("\n")
	}
	_, err := config.Parse("", []byte(b.String()), anyHost, candidacy.Builtin(), config.Lenient())
	mistakes, found := errors.AsType[*config.Errors](err)
	if !found {
		return false, err
	}
	// One mistake a table, and that of a key before that of the whole: the others may follow from it.
	// Later routes repeat the conditions of earlier ones, so only the first bad match is withdrawn.
	mended, widened := map[*table]bool{}, false
	for _, whole := range []bool{false, true} {
		for _, m := range *mistakes {
			l := lines[min(max(m.Line, 1), len(lines))-1]
			if l.table == nil || mended[l.table] || whole != (l.entry == nil) {
				continue
			}
			mended[l.table] = true
			if r := l.table.source; r == nil || !whole && l.entry.key != "path" && l.entry.key != "when" {
				c.withdraw(l, m.Message)
			} else if !widened {
				r.widen(l.entry, m.Message)
				widened = true
			}
		}
	}
	if len(mended) == 0 {
		return false, fmt.Errorf("the result is not a valid configuration: %s", (*mistakes)[0].Message)
	}
	return true, nil
}

// withdraw removes a rejected line. A route is closed if the line decides where its requests go or
// which of them pass.
func (c *converter) withdraw(l line, why string) {
	t, from := l.table, l.table.from
	if l.entry != nil && l.entry.from != nil {
		from = l.entry.from
	}
	if r := t.source; r != nil {
		if slices.Contains(strings.Fields("allow rate burst farm to redirect answer"), l.entry.key) {
			r.closeAll(from, why)
			return
		}
		t = &r.table
	}
	if l.entry == nil {
		c.tables = slices.DeleteFunc(c.tables, func(o *table) bool { return o == t })
	}
	t.entries = slices.DeleteFunc(t.entries, func(e *entry) bool { return e == l.entry })
	for _, d := range from {
		d.note(Lost, why)
	}
}

// widen closes a rule whose path or condition is rejected, together with the requests around it.
func (r *rule) widen(rejected *entry, why string) {
	if r.when == "" || rejected != nil && rejected.key == "path" {
		r.path = "/"
	}
	r.match = match{path: r.path}
	r.closeAll(r.from, why)
}

// closeAll closes the rule on account of several directives.
func (r *rule) closeAll(from []*directive, why string) {
	r.markClosed(nil)
	for _, d := range from {
		r.close(d, why)
	}
}
