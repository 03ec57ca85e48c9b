package document

import (
	"errors"
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Variables lists the environment variable references in a file, one entry per use.
type Variables []Variable

// Variable is one ${NAME} in a string.
type Variable struct {
	Key                string // full key of the setting
	Name, value        string
	original, expanded string // the whole string, before and after expansion
	line               int
}

// maxExpandedBytes limits the total size of the variable values expanded in one file.
const maxExpandedBytes = 1 << 20

// variableRef matches $${, ${NAME}, ${NAME:-default} or a malformed ${.
var variableRef = regexp.MustCompile(`\$\$\{|\$\{(?:([A-Za-z_]\w*)(:-[^{}]*)?\})?`)

// unbracedVariable matches $NAME, except inside a word, where it is probably part of a password.
var unbracedVariable = regexp.MustCompile(`(?:^|[\s'"=:/])\$([A-Z][A-Z\d_]+)\b`)

// expandVariables expands v on first access, so that reading one key requires only that key's
// variables. The file is already parsed, so a variable cannot inject keys.
func (s *Section) expandVariables(key string, v *Value) {
	if v == nil || v.visited {
		return
	}
	v.visited = true
	for _, e := range v.List {
		s.expandVariables(key, e)
	}
	original, _ := v.Raw.(string)
	if m := unbracedVariable.FindStringSubmatch(original); m != nil {
		s.Warnf(v.line,
			"%s contains $%s, which is not expanded: use ${%[2]s} for an environment variable",
			s.FullKey(key), m[1])
	}
	if !strings.Contains(original, "${") {
		return
	}
	first := len(s.Variables)
	text := variableRef.ReplaceAllStringFunc(original, func(ref string) string {
		value, err := s.resolveVariable(ref)
		if err != nil {
			s.Errorf(v.line, "%s: %v", s.FullKey(key), err)
			v.unresolved = true
		}
		return value
	})
	for i := first; i < len(s.Variables); i++ {
		u := &s.Variables[i]
		u.Key = s.FullKey(key)
		u.original = trimInvisible(original)
		u.expanded = trimInvisible(text)
		u.line = v.line
		s.variableIndex.add(*u)
		if InQuotes(u.value) { // docker's --env-file keeps quotes
			s.Warnf(u.line, "%s: the value of %s includes its surrounding quotes: set it without them",
				u.Key, u.Name)
		}
	}
	v.Raw, v.hasVariables = text, true
}

// resolveVariable returns the value of a reference. An empty variable counts as unset, so that
// "${HOST}:80" cannot turn into all addresses.
func (f *Diagnostics) resolveVariable(ref string) (string, error) {
	m := variableRef.FindStringSubmatch(ref)
	name, def := m[1], m[2]
	switch {
	case ref == "$${":
		return "${", nil
	case name == "":
		return "", errors.New("invalid variable reference: " +
			"use ${NAME}, ${NAME:-default}, or $${ for a literal ${")
	}
	value, state := "", "not set"
	if f.lookupEnv != nil {
		if v, isSet := f.lookupEnv(name); isSet {
			value, state = trimInvisible(v), "empty"
		}
	}
	f.expandedBytes += len(value)
	switch {
	case value == "" && def != "":
		return def[len(":-"):], nil
	case value == "":
		return "", fmt.Errorf("environment variable %s is %s: "+
			"set it where backhand is started (Environment= in systemd), or use ${%[1]s:-default}",
			name, state)
	case f.expandedBytes > maxExpandedBytes:
		return "", fmt.Errorf("with %s, the environment variables expand to more than %d bytes: "+
			"use shorter values", name, maxExpandedBytes)
	case !utf8.ValidString(value):
		return "", fmt.Errorf("environment variable %s is not valid UTF-8: set it to a UTF-8 value",
			name)
	}
	f.Variables = append(f.Variables, Variable{Name: name, value: value})
	return value, nil
}

// InQuotes reports whether s begins and ends with any kind of quote, which is usually unintended.
func InQuotes(s string) bool {
	const quotes = "\"'`“”„‘’«»"
	return len(s) > 2 && strings.TrimLeft(s, quotes) != s && strings.TrimRight(s, quotes) != s
}

// coerced returns v.Raw. Variables can appear only in strings, so a string with variables is
// converted to a number or boolean if it parses as one.
func (v *Value) coerced() any {
	text, _ := v.Raw.(string)
	text = strings.ToLower(trimInvisible(text))
	if !v.hasVariables {
		return v.Raw
	}
	if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		return n
	}
	if f, err := strconv.ParseFloat(text, 64); err == nil {
		return f
	}
	if text == "true" || text == "false" {
		return text == "true"
	}
	return v.Raw
}

// Values shorter than shortValueLen occur too often by chance, so they are redacted only within
// their own string or in messages about their line. From longValueLen on, even inside a word.
const shortValueLen, longValueLen = 4, 8

// variableIndex groups the uses of variables, of which a large file may have thousands.
type variableIndex struct {
	byLine map[int]Variables
	byName map[string]Variable // one use of each variable
	count  int
	short  Variables // the uses whose whole string is redacted
}

func (ix *variableIndex) add(v Variable) {
	if ix.byLine == nil {
		ix.byLine, ix.byName = map[int]Variables{}, map[string]Variable{}
	}
	ix.byLine[v.line], ix.byName[v.Name] = append(ix.byLine[v.line], v), v
	ix.count++
	if len(v.value) < shortValueLen {
		ix.short = append(ix.short, v)
	}
}

// variablesFor returns the uses of variables that can affect a message about a line.
func (f *Diagnostics) variablesFor(line int, text string) (found Variables) {
	ix := &f.variableIndex
	for _, name := range slices.Sorted(maps.Keys(ix.byName)) {
		found = append(found, ix.byName[name])
	}
	for i := range ix.short {
		if strings.Contains(text, ix.short[i].expanded) {
			found = append(found, ix.short[i])
		}
	}
	// The rest is being expanded.
	return slices.Concat(found, ix.byLine[line], f.Variables[ix.count:])
}

// Redactor returns a function that replaces variable values in a text with ${NAME}, including their
// quoted, URL-escaped and lowercase forms.
func (all Variables) Redactor() func(string) string { return all.redactorForLine(0) }

// redactorForLine is like Redactor, but also redacts single words of the values on that line.
func (all Variables) redactorForLine(line int) func(string) string {
	names := map[string]string{}
	for _, v := range all {
		name := "${" + v.Name + "}"
		if len(v.expanded) >= shortValueLen && len(v.value) < shortValueLen {
			names[v.expanded] = v.original
		}
		var forms []string
		if len(v.value) >= shortValueLen || v.line == line {
			// Include the truncated forms that messages use.
			forms = []string{v.value, fmt.Sprintf("%.64s", v.value), fmt.Sprintf("%.200s", v.value)}
		}
		for word := range strings.FieldsFuncSeq(v.value, isWordSeparator) {
			common := slices.Contains([]string{"http", "https", "localhost", "127.0.0.1", "backhand"}, word)
			if !common && (len(word) >= longValueLen || (v.line == line && len(word) > 1)) {
				forms = append(forms, word)
			}
		}
		if v.line == line && (strings.HasSuffix(v.Key, ".when") || strings.HasSuffix(v.Key, ".chain")) {
			forms = append(forms, identifierPattern.FindAllString(v.value, -1)...)
		}
		for _, form := range append(forms, urlParts(v.value)...) {
			q := strconv.Quote(form)
			for _, variant := range []string{form, strings.ToLower(form), q[1 : len(q)-1], url.PathEscape(form)} {
				names[variant] = name
			}
		}
	}
	var byFirst [256][]string // indexed by first byte, longest first
	for _, form := range slices.SortedFunc(maps.Keys(names), func(a, b string) int { return len(b) - len(a) }) {
		byFirst[form[0]] = append(byFirst[form[0]], form)
	}
	return func(text string) string {
		var out []byte
		done := 0
		for i := 0; i < len(text); i++ {
			for _, form := range byFirst[text[i]] {
				if matchesWholeValueAt(text, i, form) {
					out, done = append(append(out, text[done:i]...), names[form]...), i+len(form)
					i = done - 1
					break
				}
			}
		}
		return string(out) + text[done:]
	}
}

// identifierPattern matches the parts of an expression that a message may quote.
var identifierPattern = regexp.MustCompile(`\w{3,}`)

// urlParts returns the parts of a URL or path that messages show separately: host:port, the path
// without trailing slashes, and the part before the query.
func urlParts(value string) (pieces []string) {
	if before, _, ok := strings.Cut(value, "?"); ok && len(before) >= longValueLen {
		pieces = append(pieces, before)
	}
	u, err := url.Parse(value)
	if err != nil {
		return pieces
	}
	if u.Port() != "" {
		pieces = append(pieces, u.Host)
	}
	if path := strings.TrimRight(u.Path, "/"); len(path) >= shortValueLen && path[0] == '/' {
		pieces = append(pieces, path)
	}
	return pieces
}

// matchesWholeValueAt reports whether value occurs at text[i] and is not merely part of a longer
// word, number or address.
func matchesWholeValueAt(text string, i int, value string) bool {
	if !strings.HasPrefix(text[i:], value) {
		return false
	}
	continues := func(outside, inside int) bool {
		if outside < 0 || outside >= len(text) {
			return false
		}
		a, b := rune(text[outside]), rune(text[inside])
		if strings.Trim(value, "0123456789.:") == "" {
			return unicode.IsDigit(a) || (a == '.' && len(value) < shortValueLen)
		}
		return len(value) < longValueLen && unicode.IsLetter(a) && unicode.IsLetter(b)
	}
	end := i + len(value)
	return !continues(i-1, i) && !continues(end, end-1)
}

func isWordSeparator(r rune) bool {
	return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune(".-_", r)
}
