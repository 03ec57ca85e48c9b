package rewrite

import (
	"cmp"
	"net/url"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"
	"unicode"

	"backhand/gossip/text/regex"
	"backhand/proxy/internal/message/urlpath"
	"backhand/proxy/internal/routing/filter/template"
	"backhand/proxy/internal/routing/when"
)

// Inverse guesses the path of a request from its rewritten path. A pattern may discard parts of the
// path, so callers supply these parts in a sample, and must confirm a guess by expanding it.
type Inverse struct {
	pattern   *regexp.Regexp // of the route; may be nil
	path      matcher
	arguments []matcher // for the query arguments that the target sets
}

// matcher extracts the values of placeholders from text that a template has produced.
type matcher struct {
	// strict repeats the pattern of each capture, which tells where the capture ends. loose accepts
	// any text, because the pattern may have seen the path in another encoding.
	strict, loose *regexp.Regexp
	placeholders  template.Template // by group
}

// restOfPath stands for the path after the route's prefix. A parsed path never has {uri}.
const restOfPath = template.URI

// Inverse returns the inverse of a target from [ParsePath].
func (t *Target) Inverse() *Inverse {
	groups := map[int]string{}
	if t.patterns.Path != nil {
		tree := parsePattern(t.patterns.Path)
		removeGroups(tree, groups)
		groups[0] = ".*"
	}
	normalize := func(s string) string { return strings.TrimSuffix(urlpath.Normalize("/x" + s + "x")[2:], "x") }
	path := t.path
	if t.keepsRest {
		path = append(slices.Clip(path), template.Part{Placeholder: restOfPath})
	}
	inv := &Inverse{pattern: t.patterns.Path, path: newMatcher(path, groups, normalize)}
	var argument template.Template
	isText := func(p template.Part) bool { return p.Placeholder == template.Text && p.Text != "" }
	endArgument := func() {
		if slices.ContainsFunc(argument, isText) && !argument.Has(template.Query) {
			inv.arguments = append(inv.arguments, newMatcher(argument, groups, unescape))
		}
		argument = nil
	}
	for _, p := range t.query[min(1, len(t.query)):] {
		for i, piece := range strings.Split(p.Text, "&") {
			if i > 0 {
				endArgument()
			}
			argument = append(argument, template.Part{Placeholder: p.Placeholder, Text: piece, Group: p.Group})
		}
	}
	endArgument()
	return inv
}

func parsePattern(re *regexp.Regexp) *syntax.Regexp {
	tree, _ := syntax.Parse(re.String(), syntax.Perl) // it has compiled
	return tree
}

// removeGroups makes the groups of tree non-capturing, and stores their patterns by number.
func removeGroups(tree *syntax.Regexp, patterns map[int]string) {
	for _, sub := range tree.Sub {
		removeGroups(sub, patterns)
	}
	if tree.Op == syntax.OpCapture {
		patterns[tree.Cap] = tree.Sub[0].String()
		*tree = *tree.Sub[0]
	}
}

func newMatcher(parts template.Template, groups map[int]string, normalize func(string) string) (m matcher) {
	var strict, loose string
	for i, p := range parts {
		pattern := "/.*|"
		switch p.Placeholder {
		case template.Text:
			pattern = regexp.QuoteMeta(strings.ToValidUTF8(normalize(p.Text), ""))
			if p.Text == "/" && i+1 < len(parts) && parts[i+1:i+2].Has(template.Path, restOfPath) {
				pattern += "?" // the value may begin with the slash
			}
			strict, loose = strict+pattern, loose+pattern
			continue
		case template.PathGroup:
			pattern = groups[p.Group]
		case template.Path, restOfPath:
		default:
			strict, loose = strict+"[^/]*", loose+"[^/]*"
			continue
		}
		strict = strict + "(" + pattern + ")"
		loose = loose + "(.*)"
		m.placeholders = append(m.placeholders, p)
	}
	m.loose = regexp.MustCompile("(?s)^" + loose + "$")
	m.strict, _ = regex.Compile("^" + strict + "$") // nil if it is too large
	return m
}

// extract adds the values in s to values, and reports whether the template can have produced s.
func (m matcher) extract(s string, values map[template.Part]string, escape func(string) string) bool {
	found := cmp.Or(m.strict, m.loose).FindStringSubmatch(s)
	if found == nil {
		found = m.loose.FindStringSubmatch(s)
	}
	for i := 1; i < len(found); i++ {
		p := m.placeholders[i-1]
		if key := (template.Part{Placeholder: p.Placeholder, Group: p.Group}); values[key] == "" {
			values[key] = escape(found[i])
		}
	}
	return found != nil
}

func unescape(s string) string {
	if plain, err := url.QueryUnescape(s); err == nil {
		return plain
	}
	return s
}

// Paths returns, for each sample, the normalized paths that may be rewritten to path. A sample is
// a path that matches the route's pattern, or the route's prefix if it has no pattern. hasArguments
// reports whether query, which has no question mark, includes the arguments that the target sets.
func (inv *Inverse) Paths(samples []string, path, query string) (paths []string, hasArguments bool) {
	values := map[template.Part]string{}
	if !inv.path.extract(path, values, func(s string) string { return s }) {
		return nil, false
	}
	hasArguments = true
	escape := func(s string) string { return string(template.InPath.Append(nil, strings.ReplaceAll(s, "%", "%25"))) }
	for _, m := range inv.arguments {
		matches := func(argument string) bool { return m.extract(unescape(argument), values, escape) }
		hasArguments = slices.ContainsFunc(strings.Split(query, "&"), matches) && hasArguments
	}
	for _, sample := range samples {
		// A capture may have begun with a slash that merged with a slash of the template.
		for _, slash := range [...]string{"", "/"} {
			p := values[template.Part{Placeholder: template.Path}]
			if p == "" {
				p = inv.replaceCaptures(sample, slash, values) + values[template.Part{Placeholder: restOfPath}]
			}
			p = urlpath.Normalize("/" + p)
			if !slices.Contains(paths, p) && inv.Matches(p) {
				paths = append(paths, p)
			}
		}
	}
	return paths, hasArguments
}

// Matches reports whether a normalized path matches the route's pattern.
func (inv *Inverse) Matches(path string) bool {
	return inv.pattern == nil || inv.pattern.MatchString(path) || inv.pattern.MatchString(when.DecodePath(path))
}

// replaceCaptures replaces each capture in sample that has a value with prefix and that value. It
// appends the value of a group that takes no part in the match.
func (inv *Inverse) replaceCaptures(sample, prefix string, values map[template.Part]string) string {
	if inv.pattern == nil {
		return sample
	}
	bounds := inv.pattern.FindStringSubmatchIndex(sample)
	path := ""
	missing := ""
	end := 0
	for group := range len(bounds) / 2 {
		switch value, ok := values[template.Part{Placeholder: template.PathGroup, Group: group}]; {
		case !ok:
		case bounds[2*group] < 0:
			missing += prefix + value
		case bounds[2*group] >= end: // not nested in a group that was replaced
			path, end = path+sample[end:bounds[2*group]]+prefix+value, bounds[2*group+1]
		}
	}
	return path + sample[end:] + missing
}

// maxSamples bounds the result of [Inverse.Samples].
const maxSamples = 32

// Samples returns paths below prefix that match the route's pattern, one for each choice of its
// alternatives. Without a pattern it returns prefix.
func (inv *Inverse) Samples(prefix string) (paths []string) {
	if inv.pattern == nil {
		return []string{prefix}
	}
	for _, s := range samplesOf(parsePattern(inv.pattern).Simplify()) {
		// The pattern may leave out the beginning of the path, or be wider than the prefix.
		for _, p := range [...]string{s, prefix + "/" + s, prefix + "/x" + s, ReplaceSegments(s, prefix), prefix + "/x"} {
			p = urlpath.Normalize("/" + p)
			if strings.HasPrefix(p+"/", prefix+"/") && inv.Matches(p) {
				paths = append(paths, p)
				break
			}
		}
	}
	return paths
}

// ReplaceSegments replaces as many leading segments of path as prefix has with prefix.
func ReplaceSegments(path, prefix string) string {
	return prefix + urlpath.AfterSegments("/"+strings.TrimPrefix(path, "/"), strings.Count(prefix, "/"))
}

func samplesOf(tree *syntax.Regexp) (all []string) {
	switch tree.Op {
	case syntax.OpLiteral:
		if tree.Flags&syntax.FoldCase != 0 {
			return []string{strings.ToLower(string(tree.Rune))}
		}
		return []string{string(tree.Rune)}
	case syntax.OpCharClass:
		return samplesOfClass(tree.Rune)
	case syntax.OpAnyChar, syntax.OpAnyCharNotNL:
		return []string{"x"}
	case syntax.OpCapture, syntax.OpStar, syntax.OpPlus:
		return samplesOf(tree.Sub[0])
	case syntax.OpQuest:
		all = append(samplesOf(tree.Sub[0]), "")
	case syntax.OpAlternate:
		for _, sub := range tree.Sub {
			all = append(all, samplesOf(sub)...)
		}
	default: // a concatenation, or an assertion, which has no parts
		all = []string{""}
		for _, sub := range tree.Sub {
			heads := all
			all = nil
			for _, tail := range samplesOf(sub) {
				for _, head := range heads[:min(len(heads), maxSamples-len(all))] {
					all = append(all, head+tail)
				}
			}
		}
	}
	return all[:min(len(all), maxSamples)]
}

// samplesOfClass returns all characters of a small class, which may stand for alternatives such as
// (a|b), and one readable character of a large class. ranges holds pairs of bounds.
func samplesOfClass(ranges []rune) (all []string) {
	const maxSmallClass = 8
	for pair := range slices.Chunk(ranges, 2) {
		for c := pair[0]; c <= min(pair[1], pair[0]+'~') && len(all) <= maxSmallClass; c++ {
			if unicode.IsPrint(c) {
				all = append(all, string(c))
			}
		}
	}
	if len(all) <= maxSmallClass {
		return all
	}
	for _, c := range "x1aX" {
		for pair := range slices.Chunk(ranges, 2) {
			if pair[0] <= c && c <= pair[1] {
				return []string{string(c)}
			}
		}
	}
	return all[:1]
}
