package rewrite

import (
	"slices"
	"strings"
	"unicode/utf8"

	"backhand/proxy/internal/message/urlpath"
	"backhand/proxy/internal/routing/filter/template"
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

// Literals is the text that all URLs of a target have in common.
type Literals struct {
	Head, Tail string   // the beginning and the end of the normalized path
	Arguments  []string // of the query, in the form that DecodeArgument returns
	// AddsQuery reports that the client's arguments are added, which may repeat a name.
	AddsQuery bool
}

// Literals returns the fixed text of a target from [ParsePath].
func (t *Target) Literals() Literals {
	tail := ""
	for i := len(t.path) - 1; i >= 0 && !t.keepsRest && t.path[i].Placeholder == template.Text; i-- {
		tail = t.path[i].Text + tail
	}
	// The x stands for the adjacent placeholder, so that a dot does not become a segment.
	l := Literals{Head: strings.TrimSuffix(urlpath.Normalize(t.fixedText+"x"), "x"), Tail: urlpath.Normalize("/x" + tail)[2:]}
	l.AddsQuery = t.query.Has(template.Query)
	for _, a := range t.fixedArguments {
		if argument := unescape(a[0]) + "=" + a[1]; !strings.ContainsRune(argument, utf8.RuneError) {
			l.Arguments = append(l.Arguments, argument)
		}
	}
	return l
}

// DecodeArgument decodes a query argument of the form name=value.
func DecodeArgument(argument string) string { return unescape(argument) }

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
