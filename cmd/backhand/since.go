package main

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

const sinceExamples = `12h, 2d, 14:30, 2026-11-01 or "2026-11-01 14:30"`

// daysPattern splits a duration such as 1d12h into its days and the rest.
var daysPattern = regexp.MustCompile(`^(\d{1,4}(?:\.\d+)?)d(\d.*)?$`)

// parseSince parses a past time: a duration before now, a date with an optional time, or the last
// occurrence of a time of day. Times without a zone are in the zone of now.
func parseSince(text string, now time.Time) (time.Time, error) {
	t, ok := parseTimeOrAge(strings.TrimSpace(text), now)
	switch {
	case !ok:
		return t, fmt.Errorf("invalid --since %q: use a duration (30m, 12h, 2d), a date (2026-11-01), "+
			"a time (14:30) or both (\"2026-11-01 14:30\")", text)
	case t.After(now):
		return t, fmt.Errorf("--since %q is in the future", text)
	}
	return t, nil
}

func parseTimeOrAge(text string, now time.Time) (time.Time, bool) {
	if m := daysPattern.FindStringSubmatch(text); m != nil {
		days, _ := strconv.ParseFloat(m[1], 64) // the pattern admits only numbers
		text = strconv.FormatFloat(24*days, 'f', -1, 64) + "h" + m[2]
	}
	if age, err := time.ParseDuration(text); err == nil {
		return now.Add(-age), age >= 0
	}
	text = strings.Replace(text, "T", " ", 1)
	for _, layout := range []string{time.DateOnly, "2006-01-02 15:04", time.DateTime, time.DateTime + "Z07:00"} {
		if t, err := time.ParseInLocation(layout, text, now.Location()); err == nil {
			return t, true
		}
	}
	for _, layout := range []string{"15:04", time.TimeOnly} {
		if c, err := time.Parse(layout, text); err == nil {
			t := time.Date(now.Year(), now.Month(), now.Day(), c.Hour(), c.Minute(), c.Second(), 0, now.Location())
			if t.After(now) {
				t = t.AddDate(0, 0, -1)
			}
			return t, true
		}
	}
	return time.Time{}, false
}
