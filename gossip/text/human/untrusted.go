package human

import (
	"net/url"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Printable replaces the unprintable characters in untrusted text with U+FFFD: control characters
// affect terminals, bidirectional marks can disguise a name, and Prometheus rejects invalid UTF-8.
// It does not allocate if s is already printable.
func Printable(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return utf8.RuneError
	}, s)
}

// Truncate replaces control characters, and returns at most limit bytes of valid UTF-8. The
// result does not retain text.
func Truncate(text string, limit int) string {
	text = Printable(text[:min(len(text), limit+utf8.UTFMax)]) // the rest is cut off anyway
	return strings.Clone(strings.ToValidUTF8(text[:min(len(text), limit)], ""))
}

// RedactPath returns a visitor's path without its query and parameters, and with * for each segment
// that may be secret.
func RedactPath(target string) string {
	const minToken = 8
	path, _, _ := strings.Cut(target, "?")
	segments := strings.Split(path, "/")
	for i, s := range segments {
		s, _, _ = strings.Cut(s, ";")
		if word, err := url.PathUnescape(s); err == nil && harmlessSegment.MatchString(word) {
			s = word
		} else if secretSegment.MatchString(s) || (len(s) >= minToken && threeCapitals.MatchString(s)) {
			s = "*"
		}
		segments[i] = s
	}
	return strings.Join(segments, "/")
}

var secretSegment = regexp.MustCompile(`[0-9%@=]|[A-Za-z]{16}`)

// harmlessSegment matches the exceptions: a version, a protocol, a wiki's special page, and a word
// with letters beyond ASCII.
var harmlessSegment = regexp.MustCompile(`^(v\d\d?|oauth2|saml2|2fa|i18n|s3|Special:[A-Za-z]+|[\pL\pM]{0,7}[^\P{L}[:ascii:]][\pL\pM]{0,7})$`)

var threeCapitals = regexp.MustCompile(`([A-Z].*){3}`)

// Abbreviate is like Truncate, but appends "..." if it has left something out.
func Abbreviate(text string, limit int) string {
	if len(text) <= limit {
		return Printable(text)
	}
	return Truncate(text, limit) + "..."
}
