package page

import (
	"html/template"
	"slices"
	"strings"
	"unicode/utf8"

	"backhand/status"
	"backhand/status/internal/cell"
)

// HostLabel returns the name of a host for a tight place. A long name loses its domain, if no other
// host then reads the same. Nothing else is cut, because it may be all that tells two hosts apart.
func (p page) HostLabel(name string) string {
	short, _, _ := strings.Cut(name, ".")
	isTwin := func(r status.Row) bool {
		return r.Name != name && (r.Name == short || strings.HasPrefix(r.Name, short+"."))
	}
	if utf8.RuneCountInString(name) <= cell.MaxCellWidth || short == "" || slices.ContainsFunc(p.cachedView.Rows, isTwin) {
		return name
	}
	return short
}

// breakAfterSeparators returns escaped text whose lines can end after a slash or a dot.
func breakAfterSeparators(text string) template.HTML {
	return template.HTML(strings.NewReplacer("/", "/<wbr>", ".", ".<wbr>").Replace(template.HTMLEscapeString(text)))
}

// commonAffixLengths returns the byte lengths of the prefix (up to a separator) and the suffix
// (from a dot) that long names share. It reduces shop-web-01.example.org and
// shop-web-02.example.org to 01 and 02.
func commonAffixLengths(names []string) (prefixLen, suffixLen int) {
	if len(names) < 2 || !slices.ContainsFunc(names, func(name string) bool { return utf8.RuneCountInString(name) > 10 }) {
		return 0, 0
	}
	all := func(has func(name string) bool) bool {
		return !slices.ContainsFunc(names, func(name string) bool { return !has(name) })
	}
	first := names[0]
	if i := strings.IndexByte(first, '.'); i > 0 && all(func(name string) bool { return strings.HasSuffix(name, first[i:]) }) {
		suffixLen = len(first) - i
	}
	for i, c := range first {
		if strings.ContainsRune("-_.", c) && all(func(name string) bool { return len(name) > i+1+suffixLen && strings.HasPrefix(name, first[:i+1]) }) {
			prefixLen = i + 1
		}
	}
	return prefixLen, suffixLen
}
