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

// Variables are those of the environment that a file has used, each as often as it did.
type Variables []Variable

// Variable is one ${NAME} in a string.
type Variable struct {
	Key                string // in full
	Name, value        string
	original, expanded string // the whole string
	line               int
}

// maxExpandedBytes is the most bytes that all variables of a file may bring into it.
const maxExpandedBytes = 1 << 20

// variableRef is $${, or ${ with perhaps NAME} or NAME:-default} behind it.
var variableRef = regexp.MustCompile(`\$\$\{|\$\{(?:([A-Za-z_]\w*)(:-[^{}]*)?\})?`)

// unbracedVariable is a variable as the shell also takes it. A dollar within a word is rather a piece of a password.
var unbracedVariable = regexp.MustCompile(`(?:^|[\s'"=:/])\$([A-Z][A-Z\d_]+)\b`)

// expandVariables puts variables into a value, once, when it is first asked for: who reads one key needs only the variables of that. As the
// file has been parsed by then, a variable cannot add keys.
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
		s.Warnf(v.line(),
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
			s.Errorf(v.line(), "%s: %v", s.FullKey(key), err)
			v.unresolved = true
		}
		return value
	})
	for i := first; i < len(s.Variables); i++ {
		u := &s.Variables[i]
		u.Key, u.original, u.expanded, u.line = s.FullKey(key), trimInvisible(original), trimInvisible(text), v.line()
		if InQuotes(u.value) { // as docker's --env-file leaves them
			s.Warnf(u.line, "%s: the value of %s includes its surrounding quotes: set it without them",
				u.Key, u.Name)
		}
	}
	v.Raw, v.hasVariables = text, true
}

// resolveVariable returns what a reference stands for. An empty variable is as one that is not set: "${HOST}:80" must not become all addresses.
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
	switch f.expandedBytes += len(value); {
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

// InQuotes reports whether a text begins and ends with quotes of any kind, which were most likely not meant to be part of it.
func InQuotes(s string) bool {
	const quotes = "\"'`“”„‘’«»"
	return len(s) > 2 && strings.TrimLeft(s, quotes) != s && strings.TrimRight(s, quotes) != s
}

// coerced returns what a value is. Variables stand only in strings, so one that has some is the number or the switch that it spells.
func (v *Value) coerced() any {
	text, _ := v.Raw.(string)
	if text = strings.ToLower(trimInvisible(text)); !v.hasVariables {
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

// Lengths of values. One of fewer than shortValueLen bytes is too often there by chance to be hidden but in its own string, or in messages
// about its line; one of longValueLen or more is hidden also within a word.
const shortValueLen, longValueLen = 4, 8

// Redactor returns a function that writes ${NAME} for each value in a text, be it in quotes, in a URL or in lower case.
func (all Variables) Redactor() func(string) string { return all.redactorForLine(0) }

// redactorForLine is for messages about a line, which may quote any word of the values there.
func (all Variables) redactorForLine(line int) func(string) string {
	names := map[string]string{}
	for _, v := range all {
		name := "${" + v.Name + "}"
		if len(v.expanded) >= shortValueLen && len(v.value) < shortValueLen {
			names[v.expanded] = v.original
		}
		var forms []string
		if len(v.value) >= shortValueLen || v.line == line {
			forms = []string{v.value, fmt.Sprintf("%.64s", v.value), fmt.Sprintf("%.200s", v.value)} // as messages cut it
		}
		for word := range strings.FieldsFuncSeq(v.value, isWordSeparator) {
			common := slices.Contains([]string{"http", "https", "localhost", "127.0.0.1", "backhand"}, word)
			if !common && (len(word) >= longValueLen || v.line == line && len(word) > 1) {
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
	var byFirst [256][]string // the longest first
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

// identifierPattern is what a message about an expression may quote of it.
var identifierPattern = regexp.MustCompile(`\w{3,}`)

// urlParts returns what is shown of a URL or a path once it has been taken apart: its address, and its path without the last slash.
func urlParts(value string) (pieces []string) {
	u, err := url.Parse(value)
	if err != nil {
		return nil
	}
	if u.Port() != "" {
		pieces = append(pieces, u.Host)
	}
	if path := strings.TrimRight(u.Path, "/"); len(path) >= shortValueLen && path[0] == '/' {
		pieces = append(pieces, path)
	}
	return pieces
}

// matchesWholeValueAt reports whether a value stands at an index of a text, and is no mere piece of another word, number or address.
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
			return unicode.IsDigit(a) || a == '.' && len(value) < shortValueLen
		}
		return len(value) < longValueLen && unicode.IsLetter(a) && unicode.IsLetter(b)
	}
	end := i + len(value)
	return !continues(i-1, i) && !continues(end, end-1)
}

func isWordSeparator(r rune) bool {
	return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune(".-_", r)
}
