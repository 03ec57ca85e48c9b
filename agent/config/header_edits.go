package config

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"backhand/proxy/route"
)

// readHeaderEdits reads a table of headers. TOML tables are unordered, so removals by prefix come
// first, and additions last.
func (p *parser) readHeaderEdits(s *section, key string) []route.Field {
	if v := s.Get(key); v != nil && (v.Raw != nil || v.IsList) {
		s.ReportWrongType(key, v, `a table, such as { "X-Frame-Options" = "DENY", "Server" = "" }`)
		return nil
	}
	var prefixes, set, replaced, added []route.Field
	table := s.Section(key)
	for _, written := range table.Keys() {
		reportError := func(problem any) { p.Errorf(table.LineOf(written), "%s %q: %v", table.Name(), written, problem) }
		name, add := strings.CutPrefix(strings.TrimSpace(written), "+")
		name = strings.TrimSpace(name)
		for i, f := range headerValues(table, written) {
			f.Name, f.Add = name, add || (i > 0 && f.Regex == "")
			switch err := f.Check(key == "response_headers"); {
			case strings.HasPrefix(name, "-"):
				reportError(fmt.Sprintf(`use %q = "" to remove the header`, name[1:]))
			case err != nil:
				reportError(err)
			case strings.HasSuffix(name, "*"):
				prefixes = append(prefixes, f)
			case f.Regex != "":
				replaced = append(replaced, f)
			case f.Add:
				added = append(added, f)
			case slices.ContainsFunc(set, func(o route.Field) bool { return strings.EqualFold(o.Name, name) }):
				reportError("duplicate header (names are case-insensitive): " +
					"remove one, or use a list for several values")
			default:
				set = append(set, f)
			}
		}
	}
	return slices.Concat(prefixes, set, replaced, added)
}

var lineBreak = regexp.MustCompile(`\s*\n\s*`)

// headerValues returns a header's values, each a string (with line breaks folded), an integer,
// true or a replacement.
func headerValues(table *section, key string) (values []route.Field) {
	v := table.Get(key)
	if v == nil {
		return nil
	}
	if table.IsEmptyList(key) {
		return []route.Field{{}}
	}
	for _, e := range v.Elements() {
		pair := table.StringTable(key, e)
		replace, hasReplace := pair["replace"]
		_, isNumber := e.Raw.(int64)
		if text, isString := e.Raw.(string); isString {
			values = append(values, route.Field{Value: lineBreak.ReplaceAllString(strings.TrimSpace(text), " ")})
		} else if isNumber || e.Raw == true { // false is ambiguous: it may mean removal
			values = append(values, route.Field{Value: fmt.Sprint(e.Raw)})
		} else if pair["regex"] != "" && len(pair) == 2 && hasReplace {
			values = append(values, route.Field{Regex: pair["regex"], Value: replace})
		} else if e.Raw == nil && !e.IsList {
			table.ReportWrongType(key, e, `a quoted value, or exactly { regex = '^https:', replace = "http:" }`)
		} else {
			table.ReportWrongType(key, e, `a quoted value, or "" to remove the header`)
		}
	}
	return values
}
