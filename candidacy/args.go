package candidacy

import (
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"

	"backhand/gossip/text/human"
)

// Args holds the arguments that follow the function name in a step. [Spec.Make] consumes them in
// order. The first error is sticky, so Make need not check after each call.
type Args struct {
	remaining string // unread text, without leading or trailing white space
	err       error
}

func newArgs(text string) *Args { return &Args{remaining: strings.TrimSpace(text)} }

// Word returns the next word, or def if there is none.
func (a *Args) Word(def string) string {
	if a.remaining == "" {
		return def
	}
	end := strings.IndexFunc(a.remaining, unicode.IsSpace)
	if end < 0 {
		end = len(a.remaining)
	}
	w := a.remaining[:end]
	a.remaining = strings.TrimSpace(a.remaining[end:])
	return w
}

// Rest consumes and returns the remaining text verbatim, or "" if there is none.
func (a *Args) Rest() string {
	rest := a.remaining
	a.remaining = ""
	return rest
}

// Need returns the next word and records an error if it is missing.
func (a *Args) Need(name string) string {
	if a.remaining == "" {
		a.Fail("%s is missing", name)
	}
	return a.Word("")
}

// Float returns the next word as a finite number of at least low, or def if there is none.
func (a *Args) Float(name string, def, low float64) float64 {
	w := a.Word("")
	if w == "" {
		return def
	}
	v, err := strconv.ParseFloat(w, 64)
	if err != nil || !(v >= low) || v > 1e9 {
		a.Fail("%s is %q, want a number from %v to 1e9", name, w, low)
		return def
	}
	return v
}

// Int returns the next word as an integer of at least low, or def if there is none.
func (a *Args) Int(name string, def, low int) int {
	w := a.Word("")
	if w == "" {
		return def
	}
	v, err := strconv.Atoi(w)
	if err != nil || v < low || v > 1e9 {
		a.Fail("%s is %q, want an integer from %d to 1000000000", name, w, low)
		return def
	}
	return v
}

// Age is a duration or a number of a member's beat intervals.
type Age struct {
	Time  time.Duration
	Beats float64 // if not 0, Time is not used
}

// String returns the form that [Args.Age] parses: "6s", "6b".
func (l Age) String() string {
	if l.Beats > 0 {
		return strconv.FormatFloat(l.Beats, 'f', -1, 64) + "b"
	}
	return l.Time.String()
}

// Upper limits for an Age; larger values are probably typos.
const (
	maxAge   = 24 * time.Hour
	maxBeats = 10000
)

// Age returns the next word as an Age: seconds as in mod_backhand ("6"), a duration ("500ms"), or
// the longest time that a number of the member's beats can take ("6b").
func (a *Args) Age(name string, def Age) Age {
	w := a.durationWord()
	if w == "" {
		return def
	}
	if n, isBeats := cutBeats(w); isBeats {
		if v, err := strconv.ParseFloat(n, 64); err == nil && v > 0 && v <= maxBeats {
			return Age{Beats: v}
		}
	}
	if d, err := parseSeconds(w); err == nil && d > 0 && d <= maxAge {
		return Age{Time: d}
	}
	a.Fail("%s is %q, want seconds (6), a duration (500ms) or beats (6b), above 0 and "+
		"at most 24h or %db", name, w, maxBeats)
	return def
}

// Seconds returns the next word as a duration in (0, maxValue]. A bare number is in seconds.
func (a *Args) Seconds(name string, def, maxValue time.Duration) time.Duration {
	w := a.durationWord()
	if w == "" {
		return def
	}
	d, err := parseSeconds(w)
	if err != nil || d <= 0 || d > maxValue {
		a.Fail("%s is %q, want seconds (5) or a duration (500ms), above 0 and at most %v", name, w, maxValue)
		return def
	}
	return d
}

// durationWord returns the next word, joined with the following one if that is its unit: "6 s".
func (a *Args) durationWord() string {
	w := a.Word("")
	peek := *a
	unit := peek.Word("")
	_, numberErr := strconv.ParseFloat(w, 64)
	_, durationErr := human.ParseDuration(w + " " + unit)
	if n, isBeats := cutBeats(unit); numberErr == nil && (durationErr == nil || (isBeats && n == "")) {
		return w + a.Word("")
	}
	return w
}

// cutBeats returns the numeric part of "6b" or "6beats".
func cutBeats(w string) (number string, isBeats bool) {
	number, unit, isBeats := strings.Cut(strings.ToLower(w), "b")
	return number, isBeats && (unit == "" || unit == "eat" || unit == "eats")
}

// parseSeconds parses a bare number as seconds, and anything else as a duration with a unit.
func parseSeconds(w string) (time.Duration, error) {
	if _, err := strconv.ParseFloat(w, 64); err == nil {
		w += "s" // ParseDuration is exact, unlike float multiplication
	}
	return human.ParseDuration(w)
}

// Fail records an error. Only the first is reported.
func (a *Args) Fail(format string, args ...any) {
	if a.err == nil {
		a.err = fmt.Errorf(format, args...)
	}
}

// finish returns the first error. Unconsumed arguments are an error.
func (a *Args) finish() error {
	if a.err == nil && a.remaining != "" {
		a.Fail("unexpected argument %q", a.Word(""))
	}
	return a.err
}
