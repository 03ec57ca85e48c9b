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
	Key               string // in full
	Name, value       string
	written, expanded string // the whole string
	line              int
}

// maxExpanded is the most bytes that all variables of a file may bring into it.
const maxExpanded = 1 << 20

// reference is $${, or ${ with perhaps NAME} or NAME:-default} behind it.
var reference = regexp.MustCompile(`\$\$\{|\$\{(?:([A-Za-z_]\w*)(:-[^{}]*)?\})?`)

// unbraced is a variable as the shell also takes it. A dollar within a word is rather a piece of a password.
var unbraced = regexp.MustCompile(`(?:^|[\s'"=:/])\$([A-Z][A-Z\d_]+)\b`)

// expand puts variables into a value, once, when it is first asked for: who reads one key needs only the variables of that. As the
// file has been parsed by then, a variable cannot add keys.
func (s *Section) expand(key string, v *Value) {
	if v == nil || v.asked {
		return
	}
	v.asked = true
	for _, e := range v.List {
		s.expand(key, e)
	}
	written, _ := v.Raw.(string)
	if m := unbraced.FindStringSubmatch(written); m != nil {
		s.Odd(v.at(),
			"%s contains $%s, which is not expanded: use ${%[2]s} for an environment variable",
			s.Full(key), m[1])
	}
	if !strings.Contains(written, "${") {
		return
	}
	first := len(s.Variables)
	text := reference.ReplaceAllStringFunc(written, func(ref string) string {
		value, err := s.resolve(ref)
		if err != nil {
			s.Wrong(v.at(), "%s: %v", s.Full(key), err)
			v.lacking = true
		}
		return value
	})
	for i := first; i < len(s.Variables); i++ {
		u := &s.Variables[i]
		u.Key, u.written, u.expanded, u.line = s.Full(key), trim(written), trim(text), v.at()
		if InQuotes(u.value) { // as docker's --env-file leaves them
			s.Odd(u.line, "%s: the value of %s includes its surrounding quotes: set it without them",
				u.Key, u.Name)
		}
	}
	v.Raw, v.expanded = text, true
}

// resolve returns what a reference stands for. An empty variable is as one that is not set: "${HOST}:80" must not become all addresses.
func (f *Findings) resolve(ref string) (string, error) {
	m := reference.FindStringSubmatch(ref)
	name, def := m[1], m[2]
	switch {
	case ref == "$${":
		return "${", nil
	case name == "":
		return "", errors.New("invalid variable reference: " +
			"use ${NAME}, ${NAME:-default}, or $${ for a literal ${")
	}
	value, state := "", "not set"
	if f.lookup != nil {
		if v, isSet := f.lookup(name); isSet {
			value, state = trim(v), "empty"
		}
	}
	switch f.brought += len(value); {
	case value == "" && def != "":
		return def[len(":-"):], nil
	case value == "":
		return "", fmt.Errorf("environment variable %s is %s: "+
			"set it where backhand is started (Environment= in systemd), or use ${%[1]s:-default}",
			name, state)
	case f.brought > maxExpanded:
		return "", fmt.Errorf("with %s, the environment variables expand to more than %d bytes: "+
			"use shorter values", name, maxExpanded)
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

// typed returns what a value is. Variables stand only in strings, so one that has some is the number or the switch that it spells.
func (v *Value) typed() any {
	text, _ := v.Raw.(string)
	if text = strings.ToLower(trim(text)); !v.expanded {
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

// Lengths of values. One of fewer than shortValue bytes is too often there by chance to be hidden but in its own string, or in messages
// about its line; one of longValue or more is hidden also within a word.
const shortValue, longValue = 4, 8

// Hider returns a function that writes ${NAME} for each value in a text, be it in quotes, in a URL or in lower case.
func (all Variables) Hider() func(string) string { return all.hider(0) }

// hider is for messages about a line, which may quote any word of the values there.
func (all Variables) hider(line int) func(string) string {
	names := map[string]string{}
	for _, v := range all {
		name := "${" + v.Name + "}"
		if len(v.expanded) >= shortValue && len(v.value) < shortValue {
			names[v.expanded] = v.written
		}
		var forms []string
		if len(v.value) >= shortValue || v.line == line {
			forms = []string{v.value, fmt.Sprintf("%.64s", v.value), fmt.Sprintf("%.200s", v.value)} // as messages cut it
		}
		for word := range strings.FieldsFuncSeq(v.value, partsWords) {
			common := slices.Contains([]string{"http", "https", "localhost", "127.0.0.1", "backhand"}, word)
			if !common && (len(word) >= longValue || v.line == line && len(word) > 1) {
				forms = append(forms, word)
			}
		}
		if v.line == line && (strings.HasSuffix(v.Key, ".when") || strings.HasSuffix(v.Key, ".chain")) {
			forms = append(forms, identifier.FindAllString(v.value, -1)...)
		}
		for _, form := range append(forms, piecesOfURL(v.value)...) {
			q := strconv.Quote(form)
			for _, spelt := range []string{form, strings.ToLower(form), q[1 : len(q)-1], url.PathEscape(form)} {
				names[spelt] = name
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
				if standsAt(text, i, form) {
					out, done = append(append(out, text[done:i]...), names[form]...), i+len(form)
					i = done - 1
					break
				}
			}
		}
		return string(out) + text[done:]
	}
}

// identifier is what a message about an expression may quote of it.
var identifier = regexp.MustCompile(`\w{3,}`)

// piecesOfURL returns what is shown of a URL or a path once it has been taken apart: its address, and its path without the last slash.
func piecesOfURL(value string) (pieces []string) {
	u, err := url.Parse(value)
	if err != nil {
		return nil
	}
	if u.Port() != "" {
		pieces = append(pieces, u.Host)
	}
	if path := strings.TrimRight(u.Path, "/"); len(path) >= shortValue && path[0] == '/' {
		pieces = append(pieces, path)
	}
	return pieces
}

// standsAt reports whether a value stands at an index of a text, and is no mere piece of another word, number or address.
func standsAt(text string, i int, value string) bool {
	if !strings.HasPrefix(text[i:], value) {
		return false
	}
	goesOn := func(outside, inside int) bool {
		if outside < 0 || outside >= len(text) {
			return false
		}
		a, b := rune(text[outside]), rune(text[inside])
		if strings.Trim(value, "0123456789.:") == "" {
			return unicode.IsDigit(a) || a == '.' && len(value) < shortValue
		}
		return len(value) < longValue && unicode.IsLetter(a) && unicode.IsLetter(b)
	}
	end := i + len(value)
	return !goesOn(i-1, i) && !goesOn(end, end-1)
}

func partsWords(r rune) bool {
	return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune(".-_", r)
}
