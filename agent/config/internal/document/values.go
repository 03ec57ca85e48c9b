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

	"backhand/gossip/node"
)

// Item is an element of a list of strings.
type Item struct {
	Text string
	Line int
}

// Text returns a string without the blanks around it, and false if there is none that could be used.
func (s *Section) Text(key, example string) (string, bool) {
	v := s.Get(key)
	if v == nil {
		return "", false
	}
	t, ok := v.Raw.(string)
	if !ok {
		s.WrongType(key, v, "a string, such as "+example)
	}
	return trim(t), ok
}

// Exact returns a string of which every character counts, as it is compared with what other hosts or earlier runs have. Blanks or
// quotes around it stay, with a warning.
func (s *Section) Exact(key, example string) (string, bool) {
	bare, ok := s.Text(key, example)
	if !ok {
		return "", false
	}
	t, _ := s.Get(key).Raw.(string)
	if InQuotes(bare) {
		r := []rune(bare)
		bare = string(r[1:max(1, len(r)-1)])
	}
	if t != bare {
		s.Odd(s.LineOf(key),
			"%s is %q, including the surrounding spaces or quotes: use %q if they are unintended",
			s.Full(key), t, bare)
	}
	return t, true
}

// TextOr returns a string, or def and false if there is none that could be used.
func (s *Section) TextOr(key, def string) (string, bool) {
	s.Default(key, def)
	if t, ok := s.Text(key, strconv.Quote(def)); ok {
		return t, true
	}
	return def, false
}

// Word returns which of some fixed words stands there, in any case and joined by -, _ or a blank, or def if none does.
func (s *Section) Word(key, def string, words ...string) string {
	s.Default(key, def)
	if v := s.Get(key); v != nil && slices.Contains(words, fmt.Sprint(v.Raw)) {
		return fmt.Sprint(v.Raw) // 503 is "503"
	}
	last := len(words) - 1
	t, ok := s.Text(key, strconv.Quote(words[last]))
	if !ok {
		return def
	}
	if i := slices.IndexFunc(words, func(w string) bool { return sameWords(w, t) }); i >= 0 {
		return words[i]
	}
	want := strconv.Quote(words[last])
	if last > 0 {
		want = `"` + strings.Join(words[:last], `", "`) + `" or ` + want
	}
	s.Wrong(s.LineOf(key), "%s is %q: use %s", s.Full(key), t, want)
	return def
}

// sameWords reports whether two texts differ only in case and in how their words are joined.
func sameWords(a, b string) bool {
	joined := strings.NewReplacer("-", "", "_", "", " ", "").Replace
	return strings.EqualFold(joined(a), joined(b))
}

// Texts returns the elements of a list of strings, or the one string that stands in its place.
func (s *Section) Texts(key, example string) []Item {
	v := s.Get(key)
	if v == nil {
		return nil
	}
	if t, isText := v.Raw.(string); isText {
		return []Item{{Text: trim(t), Line: v.at()}}
	}
	if !v.IsList {
		s.WrongType(key, v, "a list of strings, such as ["+example+"]")
		return nil
	}
	out := make([]Item, 0, len(v.List))
	for i, e := range v.List {
		t, ok := e.Raw.(string)
		if !ok {
			s.Wrong(e.at(), "%s: element %d is %s: use a string, such as %s", s.Full(key), i+1,
				e.kind(), example)
			continue
		}
		if !e.lacking {
			out = append(out, Item{Text: trim(t), Line: e.at()})
		}
	}
	return out
}

// Names is Texts for hosts and networks, in which neither commas nor blanks can stand: so these part several in one string. A template
// stays whole.
func (s *Section) Names(key, example string) (out []Item) {
	for _, it := range s.Texts(key, example) {
		out = append(out, it.Split()...)
	}
	return out
}

// Split returns the names in an item, which commas, semicolons or spaces separate. A template stays
// whole.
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

// Elements returns those of a list, or the one value that stands in its place.
func (v *Value) Elements() []*Value {
	if v.IsList {
		return v.List
	}
	return []*Value{v}
}

// Flag returns a boolean; false if there is none.
func (s *Section) Flag(key string) bool { return s.FlagOr(key, false) }

// FlagOr returns a boolean, or def if there is none.
func (s *Section) FlagOr(key string, def bool) bool {
	s.Default(key, def)
	v := s.Get(key)
	if v == nil {
		return def
	}
	b, ok := v.typed().(bool)
	if !ok {
		s.WrongType(key, v, "true or false, without quotes")
		return def
	}
	return b
}

// Integer returns a whole number from low to high, or def if there is none.
func (s *Section) Integer(key string, def, low, high int) int {
	s.Default(key, def)
	v := s.Get(key)
	if v == nil {
		return def
	}
	n, ok := v.typed().(int64)
	switch {
	case !ok:
		s.WrongType(key, v, fmt.Sprintf("a whole number from %d to %d, without quotes", low, high))
	case n < int64(low) || n > int64(high):
		s.Wrong(v.at(), "%s is %d: use a number from %d to %d", s.Full(key), n, low, high)
	default:
		return int(n)
	}
	return def
}

// Statuses returns the elements of a list of numbers, each of which must be right, and there once, or def if there is no
// list. want says which are right.
func (s *Section) Statuses(key string, def []int, want string, right func(int64) bool) []int {
	s.Default(key, def)
	v := s.Get(key)
	if v == nil {
		return def
	}
	if _, isOne := v.typed().(int64); !v.IsList && !isOne {
		s.WrongType(key, v, fmt.Sprintf("a list containing %s, such as [502]", want))
		return def
	}
	out := []int{}
	for _, e := range v.Elements() {
		switch n, ok := e.typed().(int64); {
		case !ok:
			s.Wrong(e.at(), "%s has %s in its list: use %s, without quotes", s.Full(key), e.kind(),
				want)
		case !right(n):
			s.Wrong(e.at(), "%s has %d: use %s", s.Full(key), n, want)
		case slices.Contains(out, int(n)):
			s.Wrong(e.at(), "%s has %d twice: remove one", s.Full(key), n)
		default:
			out = append(out, int(n))
		}
	}
	return out
}

// Number returns a finite number above 0 and up to high, or def if there is none.
func (s *Section) Number(key string, def, high float64) float64 {
	s.Default(key, def)
	v := s.Get(key)
	if v == nil {
		return def
	}
	var f float64
	switch n := v.typed().(type) {
	case int64:
		f = float64(n)
	case float64:
		f = n
	default:
		s.WrongType(key, v, fmt.Sprintf("a number above 0 and up to %v, without quotes", high))
		return def
	}
	if !(f > 0 && f <= high) || math.IsInf(f, 0) {
		s.Wrong(v.at(), "%s is %v: use a number above 0 and up to %v", s.Full(key), f, high)
		return def
	}
	return f
}

// Duration returns a length of time from low to high, or def if there is none. A number without a unit is a mistake.
func (s *Section) Duration(key string, def, low, high time.Duration) time.Duration {
	if def > 0 {
		s.Default(key, Short(def))
	}
	v := s.Get(key)
	if v == nil {
		return def
	}
	example := strconv.Quote(Short(cmp.Or(def, time.Minute)))
	switch n := v.Raw.(type) {
	case int64, float64:
		s.noUnit(key, v, fmt.Sprint(n), low, high)
		return def
	case string:
		n = trim(n)
		d, err := node.ParseDuration(n)
		_, bare := strconv.ParseFloat(n, 64)
		switch {
		case bare == nil:
			s.noUnit(key, v, n, low, high)
		case err != nil && strings.Contains(n, ","):
			s.Wrong(v.at(), `%s is %q: use no commas, and a period for decimals, such as "1.5s"`,
				s.Full(key), n)
		case err != nil:
			s.Wrong(v.at(), "%s is %q, which is not a duration: use a value such as %s", s.Full(key),
				n, example)
		case d < low || d > high:
			s.Wrong(v.at(), "%s is %s: use a duration from %s to %s", s.Full(key), n, Short(low),
				Short(high))
		default:
			return d
		}
		return def
	}
	s.WrongType(key, v, "a duration, such as "+example)
	return def
}

// noUnit notes a duration that is a mere number. What it is told to be must be right: many a 500 is meant as milliseconds.
func (s *Section) noUnit(key string, v *Value, number string, low, high time.Duration) {
	shown := number
	if _, isText := v.Raw.(string); isText {
		shown = strconv.Quote(number)
	}
	if d, err := time.ParseDuration(number + "s"); err != nil || d < low || d > high {
		s.Wrong(v.at(), `%s is %s without a unit: use a duration from %s to %s, such as "%s"`,
			s.Full(key), shown, Short(low), Short(high), Short(max(low, min(high, time.Second))))
		return
	}
	s.Wrong(v.at(), `%s is %s without a unit: use "%ss" for seconds`, s.Full(key), shown, number)
}

// Short writes a duration as a person would: "1m", not "1m0s".
func Short(d time.Duration) string {
	if d > time.Minute && d%time.Minute != 0 && d%time.Second == 0 {
		return fmt.Sprintf("%ds", d/time.Second)
	}
	t := d.String()
	if strings.HasSuffix(t, "m0s") {
		t = strings.TrimSuffix(t, "0s")
	}
	if strings.HasSuffix(t, "h0m") {
		t = strings.TrimSuffix(t, "0m")
	}
	return t
}

// kind returns what a value is, in words.
func (v *Value) kind() string {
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

// Shown returns a value of a list as a message has it.
func (v *Value) Shown() string {
	switch r := v.Raw.(type) {
	case string:
		return fmt.Sprintf("%.64q", r)
	case int64, float64:
		return fmt.Sprint(r)
	}
	return v.kind() + " in its list"
}
