package rewrite

import (
	"slices"
	"strings"

	"backhand/proxy/internal/filter/template"
	"backhand/proxy/internal/urlpath"
)

// This file describes the URLs that a target can produce.

func (t *Target) findFixedParts() {
	for _, p := range t.path {
		if p.Placeholder != template.Text {
			break
		}
		t.fixedText += p.Text
	}
	query := ""
	for _, p := range t.query {
		query += p.Text
	}
	for argument := range strings.SplitSeq(strings.TrimPrefix(query, "?"), "&") {
		if name, value, ok := strings.Cut(argument, "="); ok && !strings.Contains(argument, "{") {
			t.fixedArguments = append(t.fixedArguments, [2]string{name, unescape(value)})
		}
	}
}

// Dir returns the directory that contains every path of the target, without a trailing slash.
func (t *Target) Dir() string { return t.fixedText[:max(0, strings.LastIndexByte(t.fixedText, '/'))] }

// FixedPath returns the target's path if it has no placeholder, and otherwise its directory.
func (t *Target) FixedPath() string {
	if slices.ContainsFunc(t.path, func(p template.Part) bool { return p.Placeholder != template.Text }) {
		return t.Dir()
	}
	return t.fixedText
}

// UsesPath reports whether the result depends on the request's path.
func (t *Target) UsesPath() bool {
	return t.keepsRest || t.path.Has(template.PathGroup, template.Path) ||
		t.query.Has(template.PathGroup, template.Path, template.URI)
}

// Excludes reports whether the fixed text of two targets shows that they never give the same URL.
func (t *Target) Excludes(u *Target) bool {
	a, b := urlpath.Normalize(t.fixedText), urlpath.Normalize(u.fixedText)
	if n := min(len(a), len(b)); a[:n] != b[:n] {
		return true
	}
	return !t.query.Has(template.Query) && slices.ContainsFunc(t.fixedArguments, func(own [2]string) bool {
		return slices.ContainsFunc(u.fixedArguments, func(other [2]string) bool { return own[0] == other[0] && own[1] != other[1] })
	})
}
