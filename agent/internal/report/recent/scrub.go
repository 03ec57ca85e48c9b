package recent

import (
	"regexp"
	"strings"
)

const (
	maxHostBytes   = 64
	maxMethodBytes = 20
	invalid        = "(invalid)"
)

// splitTarget returns the host and path of a request without credentials, parameters and query.
// Both arguments may be malformed.
func splitTarget(host, target string) (string, string) {
	if target == "" || target == "*" {
		return cleanHost(host), target
	}
	if target[0] != '/' {
		_, rest, isAbsolute := strings.Cut(cutParameters(target), "://")
		if !isAbsolute {
			return cleanHost(host), invalid
		}
		// A password may contain slashes, so everything before the last @ may be a part of it. If an
		// @ was cut off, nothing may be left but credentials.
		at := strings.LastIndexByte(rest, '@')
		if first, _, _ := strings.Cut(rest, "/"); !strings.ContainsAny(first, ":@") {
			at = -1
		}
		end := strings.IndexByte(rest[at+1:], '/')
		switch {
		case end >= 0:
			host, target = rest[at+1:at+1+end], rest[at+1+end:]
		case at < 0 && strings.Contains(target, "@"):
			return invalid, invalid
		default:
			host, target = rest[at+1:], "/"
		}
		if cleanHost(host) == invalid {
			return invalid, invalid
		}
	}
	return cleanHost(host), cutUserinfo(cutParameters(target))
}

// cutParameters returns s up to the first query, fragment or path parameter, even an encoded one.
func cutParameters(s string) string {
	hasAmpersand := false
	for i := range len(s) {
		switch c := s[i]; {
		case c > '?':
		case c == '&' && !hasAmpersand: // one search covers all later ones
			hasAmpersand = true
			if strings.Contains(s[i:], "=") {
				return s[:i] // a query that lacks its question mark
			}
		case c <= ' ', c == '?', c == '#', c == ';',
			c == '%' && i+2 < len(s) && s[i+1] == '3' && (s[i+2]|0x20 == 'f' || s[i+2]|0x20 == 'b'):
			return s[:i]
		}
	}
	return s
}

// cutUserinfo ends a path before the credentials of an embedded URL, as in
// /fetch/https://user:password@example.com/.
func cutUserinfo(path string) string {
	at := strings.LastIndexByte(path, '@')
	if at < 0 {
		return path
	}
	if i := strings.Index(path[:at], "//"); i >= 0 {
		return path[:i+2]
	}
	if i := strings.IndexByte(path[:at], ':'); i >= 0 {
		return path[:strings.LastIndexByte(path[:i], '/')+1]
	}
	return path
}

// cleanHost returns a host with an optional port, which it omits if it is a default, or invalid.
func cleanHost(host string) string {
	name, port := host, ""
	if !strings.HasSuffix(host, "]") {
		name, port, _ = strings.CutLast(host, ":")
	}
	for i := range len(name) {
		c := name[i]
		if !isLetter(c) && !isDigit(c) && c != '.' && c != '-' && c != '_' &&
			(name[0] != '[' || (c != ':' && c != '[' && c != ']')) {
			return invalid
		}
	}
	if len(port) > 5 || countDigits(port) != len(port) {
		return invalid
	}
	if port == "80" || port == "443" {
		host = name
	}
	return host[:min(len(host), maxHostBytes)]
}

func cleanMethod(method string) string {
	for i := range len(method) {
		if c := method[i]; i == maxMethodBytes || (!isLetter(c) && c != '-' && c != '_') {
			return invalid
		}
	}
	return method
}

// cleanURL removes the credentials and query from text that may be a URL, such as the name of the
// member that stands for a fallback URL.
func cleanURL(text string) string {
	scheme, _, isURL := strings.Cut(text, "://")
	if !isURL {
		return text
	}
	host, path := splitTarget("", text)
	return cutParameters(scheme) + "://" + host + path
}

var (
	quotedText     = regexp.MustCompile(`"(?:[^"\\]|\\.)*"?`)
	suspiciousWord = regexp.MustCompile(`\S*(?:://|[?;#@]\S)\S*`)
)

// cleanError returns the text of an error without the parts of the request that it may quote.
func cleanError(reason string, err error) string {
	if err == nil || reason == "route" || reason == "target" { // these only repeat the target
		return ""
	}
	text := err.Error()
	if !strings.ContainsAny(text, `"?;#@/`) {
		return text
	}
	text = quotedText.ReplaceAllStringFunc(text, func(quoted string) string {
		if strings.ContainsAny(quoted, "?;#@=%:") {
			return `"..."`
		}
		return quoted
	})
	return suspiciousWord.ReplaceAllStringFunc(text, func(word string) string {
		if strings.Contains(word, "://") {
			return cleanURL(word)
		}
		return cutParameters(word[strings.LastIndexByte(cutParameters(word), '@')+1:])
	})
}

// appendEscaped appends as much of s as fits the capacity of b, and percent-encodes all bytes other
// than printable ASCII.
func appendEscaped(b []byte, s string) []byte {
	const hex = "0123456789ABCDEF"
	for i := 0; i < len(s) && len(b) < cap(b); i++ {
		switch c := s[i]; {
		case ' ' <= c && c <= '~':
			b = append(b, c)
		case len(b)+3 > cap(b):
			return b
		default:
			b = append(b, '%', hex[c>>4], hex[c&15])
		}
	}
	return b
}

func isDigit(c byte) bool  { return '0' <= c && c <= '9' }
func isLetter(c byte) bool { return 'a' <= c|0x20 && c|0x20 <= 'z' }

func countDigits(s string) (n int) {
	for i := range len(s) {
		if isDigit(s[i]) {
			n++
		}
	}
	return n
}
