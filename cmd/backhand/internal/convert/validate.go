package convert

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"backhand/agent/config"
	"backhand/candidacy"
	"backhand/gossip/text/document"
)

// hostDependentSettings need files on the target host, so only 'backhand check' validates them.
var hostDependentSettings = []string{
	"certificates", "min_tls", "strict_sni", "http3", "client_ca", "client_cert", "users", "ca",
}

// validationEnv simulates a host that can bind any address and has no files.
var validationEnv = config.Env{
	Hostname: "www1", CPUs: 1, Nonlocal: func(bool) bool { return true }, Writable: func(string) error { return nil },
	ReadFile:   func(string) ([]byte, error) { return nil, fs.ErrNotExist },
	ReadSecret: func(string) ([]byte, fs.FileMode, error) { return nil, 0, fs.ErrNotExist },
}

// dropInvalidSettings parses the result as an agent does, which avoids duplicating the agent's
// validation. It removes the rejected settings and reports whether there were any.
func (c *converter) dropInvalidSettings() (changed bool, _ error) {
	lines := c.outputLines()
	var b strings.Builder
	for _, l := range lines {
		if l.entry == nil || !slices.Contains(hostDependentSettings, l.entry.key) {
			b.WriteString(l.text)
		}
		b.WriteString("\n")
	}
	var err error
	c.parsed, err = config.Parse("", []byte(b.String()), validationEnv, candidacy.Builtin(), config.Lenient())
	configErrs, found := errors.AsType[*document.Errors](err)
	if !found {
		return false, err
	}
	// Handle one error per table, settings before the table itself: other errors may follow from
	// it. Later routes repeat earlier conditions, so only the first invalid match of a site is
	// removed.
	fixed := map[*table]bool{}
	widenedSites := map[string]bool{}
	widened := map[*rule]bool{}
	for _, whole := range []bool{false, true} {
		for _, m := range *configErrs {
			l := lines[min(max(m.Line, 1), len(lines))-1]
			if l.table == nil || fixed[l.table] || whole != (l.entry == nil) {
				continue
			}
			fixed[l.table] = true
			if r := l.table.sourceRule; r == nil || (!whole && l.entry.key != "path" && l.entry.key != "when") {
				c.dropLine(l, m.Message)
			} else if site := l.table.get("listen") + l.table.get("host"); !widenedSites[site] {
				if !widened[r] {
					r.widenAndFailClosed(l.entry, m.Message)
				}
				widenedSites[site], widened[r] = true, true
			}
		}
	}
	if len(fixed) == 0 {
		return false, fmt.Errorf("the result is not a valid configuration: %s", (*configErrs)[0].Message)
	}
	return true, nil
}

// dropLine removes a rejected line. Its route fails closed if the line affects routing or access.
func (c *converter) dropLine(l outputLine, reason string) {
	t, from := l.table, l.table.sources
	if l.entry != nil && l.entry.sources != nil {
		from = l.entry.sources
	}
	if r := t.sourceRule; r != nil {
		if slices.Contains(strings.Fields("allow rate rate_by burst farm to redirect answer path_regex host_regex"), l.entry.key) ||
			strings.HasPrefix(l.entry.key, "forward_auth.") {
			r.failClosedForAll(from, reason)
			return
		}
		t = &r.table
	}
	if l.entry == nil {
		c.tables = slices.DeleteFunc(c.tables, func(o *table) bool { return o == t })
		delete(c.firstTables, t.header)
	}
	t.entries = slices.DeleteFunc(t.entries, func(e *tableEntry) bool { return e == l.entry })
	for _, d := range from {
		d.addNote(NotConverted, reason)
	}
}

// widenAndFailClosed removes a rule's invalid path or condition, and denies the wider match.
func (r *rule) widenAndFailClosed(rejected *tableEntry, reason string) {
	if r.condition == "" || (rejected != nil && rejected.key == "path") {
		r.path = "/"
	}
	r.match = match{path: r.path}
	r.failClosedForAll(r.sources, reason)
}

// failClosedForAll calls failClosed for each directive in from.
func (r *rule) failClosedForAll(from []*directive, reason string) {
	r.markFailedClosed(nil)
	for _, d := range from {
		r.failClosed(d, reason)
	}
}
