package document

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"backhand/gossip/text/human"
)

// Item is an element of a list of strings.
type Item struct {
	Text string
	Line int
}

// String returns the trimmed string at key, and false if it is absent or invalid.
func (s *Section) String(key, example string) (string, bool) {
	v := s.Get(key)
	if v == nil {
		return "", false
	}
	t, ok := v.Raw.(string)
	if !ok {
		s.ReportWrongType(key, v, "a string, such as "+example)
	}
	return trimInvisible(t), ok
}

// ExactString is like String but keeps surrounding spaces or quotes and warns about them. It is for
// values that are compared with those of other hosts or earlier runs.
func (s *Section) ExactString(key, example string) (string, bool) {
	bare, ok := s.String(key, example)
	if !ok {
		return "", false
	}
	t, _ := s.Get(key).Raw.(string)
	if InQuotes(bare) {
		r := []rune(bare)
		bare = string(r[1:max(1, len(r)-1)])
	}
	if t != bare {
		s.Warnf(s.LineOf(key),
			"%s is %q, including the surrounding spaces or quotes: use %q if they are unintended",
			s.FullKey(key), t, bare)
	}
	return t, true
}

// StringOr returns the string at key, or def and false if it is absent or invalid.
func (s *Section) StringOr(key, def string) (string, bool) {
	s.SetDefault(key, def)
	if t, ok := s.String(key, strconv.Quote(def)); ok {
		return t, true
	}
	return def, false
}

// Enum returns the element of words that the value matches, or def. Matching ignores case, hyphens,
// underscores and spaces.
func (s *Section) Enum(key, def string, words ...string) string {
	s.SetDefault(key, def)
	if v := s.Get(key); v != nil && slices.Contains(words, fmt.Sprint(v.Raw)) {
		return fmt.Sprint(v.Raw) // accept 503 for "503"
	}
	last := len(words) - 1
	t, ok := s.String(key, strconv.Quote(words[last]))
	if !ok {
		return def
	}
	if i := slices.IndexFunc(words, func(w string) bool { return equalIgnoringSeparators(w, t) }); i >= 0 {
		return words[i]
	}
	want := strconv.Quote(words[last])
	if last > 0 {
		want = `"` + strings.Join(words[:last], `", "`) + `" or ` + want
	}
	s.Errorf(s.LineOf(key), "%s is %q: use %s", s.FullKey(key), t, want)
	return def
}

// equalIgnoringSeparators compares a and b, ignoring case, hyphens, underscores and spaces.
func equalIgnoringSeparators(a, b string) bool {
	joined := strings.NewReplacer("-", "", "_", "", " ", "").Replace
	return strings.EqualFold(joined(a), joined(b))
}

// Strings returns the list of strings at key. A single string counts as a list of one.
func (s *Section) Strings(key, example string) []Item {
	v := s.Get(key)
	if v == nil {
		return nil
	}
	if t, isString := v.Raw.(string); isString {
		return []Item{{Text: trimInvisible(t), Line: v.line}}
	}
	if !v.IsList {
		s.ReportWrongType(key, v, "a list of strings, such as ["+example+"]")
		return nil
	}
	out := make([]Item, 0, len(v.List))
	for i, e := range v.List {
		t, ok := e.Raw.(string)
		if !ok {
			s.Errorf(e.line, "%s: element %d is %s: use a string, such as %s", s.FullKey(key), i+1,
				e.typeName(), example)
			continue
		}
		if !e.unresolved {
			out = append(out, Item{Text: trimInvisible(t), Line: e.line})
		}
	}
	return out
}

// SplitStrings is like Strings but also applies [Item.Split]. It is for hosts and networks, which
// cannot contain commas or spaces.
func (s *Section) SplitStrings(key, example string) (out []Item) {
	for _, it := range s.Strings(key, example) {
		out = append(out, it.Split()...)
	}
	return out
}

// Split splits an item at commas, semicolons and spaces, unless it contains a template.
func (it Item) Split() (out []Item) {
	names := strings.FieldsFunc(it.Text, func(r rune) bool { return r == ',' || r == ';' || unicode.IsSpace(r) })
	if len(names) == 0 || strings.Contains(it.Text, "{{") {
		return []Item{it}
	}
	for _, name := range names {
		out = append(out, Item{Text: name, Line: it.Line})
	}
	return out
}

// Elements returns the elements of a list, or v alone if it is not a list.
func (v *Value) Elements() []*Value {
	if v.IsList {
		return v.List
	}
	return []*Value{v}
}

// Bool returns the boolean at key, or false.
func (s *Section) Bool(key string) bool { return s.BoolOr(key, false) }

// BoolOr returns the boolean at key, or def.
func (s *Section) BoolOr(key string, def bool) bool {
	s.SetDefault(key, def)
	v := s.Get(key)
	if v == nil {
		return def
	}
	b, ok := v.coerced().(bool)
	if !ok {
		s.ReportWrongType(key, v, "true or false, without quotes")
		return def
	}
	return b
}

// Integer returns the integer at key if it is between low and high, or def.
func (s *Section) Integer(key string, def, low, high int) int {
	s.SetDefault(key, def)
	v := s.Get(key)
	if v == nil {
		return def
	}
	n, ok := v.coerced().(int64)
	switch {
	case !ok:
		s.ReportWrongType(key, v, fmt.Sprintf("a whole number from %d to %d, without quotes", low, high))
	case n < int64(low) || n > int64(high):
		s.Errorf(v.line, "%s is %d: use a number from %d to %d", s.FullKey(key), n, low, high)
	default:
		return int(n)
	}
	return def
}

// StatusCodes returns the list of HTTP status codes at key, or def. Each must be unique and satisfy
// isValid; want describes the valid codes in messages.
func (s *Section) StatusCodes(key string, def []int, want string, isValid func(int64) bool) []int {
	s.SetDefault(key, def)
	v := s.Get(key)
	if v == nil {
		return def
	}
	if _, isOne := v.coerced().(int64); !v.IsList && !isOne {
		s.ReportWrongType(key, v, fmt.Sprintf("a list containing %s, such as [502]", want))
		return def
	}
	out := []int{}
	for _, e := range v.Elements() {
		switch n, ok := e.coerced().(int64); {
		case !ok:
			s.Errorf(e.line, "%s has %s in its list: use %s, without quotes", s.FullKey(key), e.typeName(),
				want)
		case !isValid(n):
			s.Errorf(e.line, "%s has %d: use %s", s.FullKey(key), n, want)
		case slices.Contains(out, int(n)):
			s.Errorf(e.line, "%s has %d twice: remove one", s.FullKey(key), n)
		default:
			out = append(out, int(n))
		}
	}
	return out
}

// PositiveFloat returns the number at key if it is finite and in (0, high], or def.
func (s *Section) PositiveFloat(key string, def, high float64) float64 {
	want := fmt.Sprintf("a number above 0 and up to %v", high)
	return s.number(key, def, want, func(f float64) bool { return f > 0 && f <= high && !math.IsInf(f, 0) })
}

// Float returns the number at key if it is between low and high, or def.
func (s *Section) Float(key string, def, low, high float64) float64 {
	want := fmt.Sprintf("a number from %v to %v", low, high)
	return s.number(key, def, want, func(f float64) bool { return f >= low && f <= high })
}

// number returns the number at key if it is valid, or def. want describes the valid ones.
func (s *Section) number(key string, def float64, want string, isValid func(float64) bool) float64 {
	s.SetDefault(key, def)
	v := s.Get(key)
	if v == nil {
		return def
	}
	var f float64
	switch n := v.coerced().(type) {
	case int64:
		f = float64(n)
	case float64:
		f = n
	default:
		s.ReportWrongType(key, v, want+", without quotes")
		return def
	}
	if !isValid(f) {
		s.Errorf(v.line, "%s is %v: use %s", s.FullKey(key), f, want)
		return def
	}
	return f
}

// Each returns a table for each element of the list at key, with that element at key. A single value
// counts as a list of one. A list must have 1 to maxLen elements.
func (s *Section) Each(key string, maxLen int) (all []*Section) {
	v := s.Get(key)
	if v == nil {
		return nil
	}
	if n := len(v.Elements()); n == 0 || n > maxLen {
		s.Errorf(v.line, "%s has %d values: use 1 to %d", s.FullKey(key), n, maxLen)
		return nil
	}
	for _, e := range v.Elements() {
		all = append(all, &Section{Diagnostics: s.Diagnostics, name: s.name, table: &table{line: e.line, keys: map[string]*Value{key: e}}})
	}
	return all
}

// Duration returns the duration at key if it is between low and high, or def. A unit is required.
func (s *Section) Duration(key string, def, low, high time.Duration) time.Duration {
	if def > 0 {
		s.SetDefault(key, human.FormatDuration(def))
	}
	v := s.Get(key)
	if v == nil {
		return def
	}
	example := strconv.Quote(human.FormatDuration(cmp.Or(def, time.Minute)))
	switch n := v.Raw.(type) {
	case int64, float64:
		s.reportMissingUnit(key, v, fmt.Sprint(n), low, high)
		return def
	case string:
		n = trimInvisible(n)
		d, err := human.ParseDuration(n)
		_, floatErr := strconv.ParseFloat(n, 64)
		switch {
		case floatErr == nil:
			s.reportMissingUnit(key, v, n, low, high)
		case err != nil && strings.Contains(n, ","):
			s.Errorf(v.line, `%s is %q: use no commas, and a period for decimals, such as "1.5s"`,
				s.FullKey(key), n)
		case err != nil:
			s.Errorf(v.line, "%s is %q, which is not a duration: use a value such as %s", s.FullKey(key),
				n, example)
		case d < low || d > high:
			s.Errorf(v.line, "%s is %s: use a duration from %s to %s", s.FullKey(key), n, human.FormatDuration(low),
				human.FormatDuration(high))
		default:
			return d
		}
		return def
	}
	s.ReportWrongType(key, v, "a duration, such as "+example)
	return def
}

// reportMissingUnit records an error for a duration without a unit. It suggests seconds only if the
// result is in range, because a value such as 500 often means milliseconds.
func (s *Section) reportMissingUnit(key string, v *Value, number string, low, high time.Duration) {
	shown := number
	if _, isString := v.Raw.(string); isString {
		shown = strconv.Quote(number)
	}
	if d, err := time.ParseDuration(number + "s"); err != nil || d < low || d > high {
		s.Errorf(v.line, `%s is %s without a unit: use a duration from %s to %s, such as "%s"`,
			s.FullKey(key), shown, human.FormatDuration(low), human.FormatDuration(high), human.FormatDuration(max(low, min(high, time.Second))))
		return
	}
	s.Errorf(v.line, `%s is %s without a unit: use "%ss" for seconds`, s.FullKey(key), shown, number)
}

// typeName describes the type of v for messages.
func (v *Value) typeName() string {
	switch v.Raw.(type) {
	case string:
		return "a string"
	case int64, float64:
		return "a number"
	case bool:
		return "a boolean"
	case time.Time:
		return "a date"
	}
	if v.IsList {
		return "a list"
	}
	return "a table"
}

// Describe formats a list element for messages.
func (v *Value) Describe() string {
	switch r := v.Raw.(type) {
	case string:
		return fmt.Sprintf("%.64q", r)
	case int64, float64:
		return fmt.Sprint(r)
	}
	return v.typeName() + " in its list"
}
