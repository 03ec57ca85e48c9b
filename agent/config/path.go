package config

import (
	"errors"
	"fmt"
	"net/url"
	"path"
	"strings"
	"unicode/utf8"
)

// maxPathLen is the length of the longest request line that web servers usually accept.
const maxPathLen = 8 << 10

// checkPath validates a path that is matched against request paths.
func checkPath(s string) error {
	switch {
	case strings.HasPrefix(s, "^"), strings.HasPrefix(s, "~"), strings.HasPrefix(s, "*"), strings.Contains(s, "/{") && strings.Contains(s, "}"):
		return errors.New("patterns are not supported in a path: " +
			"use a prefix that begins with /; for a pattern in a route, use path_regex or files")
	case !strings.HasPrefix(s, "/"):
		return errors.New("use a path that begins with /")
	case strings.ContainsAny(s, "?#"):
		return errors.New("remove the query (?) or fragment (#); only the path is matched")
	case strings.Contains(s, "//"):
		return errors.New("use one slash instead of two")
	}
	for seg := range strings.SplitSeq(s, "/") {
		if seg == "." || seg == ".." {
			return fmt.Errorf("remove the segment %q; it is removed from requests before matching",
				seg)
		}
	}
	for i := 0; i < len(s); i++ {
		switch c := s[i]; {
		case c == '%':
			d, ok := hexByte(s[i+1:])
			if !ok {
				return errors.New("use two hexadecimal digits after %, or %25 for a literal %")
			}
			if d < 0x80 && isAlnumOr(string(rune(d)), "-._~") {
				return fmt.Errorf("use %c instead of %s; it is decoded before matching", d, s[i:i+3])
			}
		case c >= utf8.RuneSelf:
			r, _ := utf8.DecodeRuneInString(s[i:])
			return fmt.Errorf("use %s instead of %q, as clients send it", url.PathEscape(string(r)),
				string(r))
		case c <= ' ' || c == 0x7f || strings.IndexByte("\"<>\\^`{|}", c) >= 0:
			return fmt.Errorf("use %%%02X instead of the byte %q, as clients send it", c,
				string(rune(c)))
		}
	}
	return nil
}

// hexByte decodes the two hexadecimal digits at the start of s.
func hexByte(s string) (byte, bool) {
	if len(s) < 2 {
		return 0, false
	}
	var d byte
	for _, c := range []byte(strings.ToLower(s[:2])) {
		i := strings.IndexByte("0123456789abcdef", c)
		if i < 0 {
			return 0, false
		}
		d = d<<4 | byte(i)
	}
	return d, true
}

// checkFilePattern validates a file name glob.
func checkFilePattern(s string) error {
	switch _, err := path.Match(s, ""); {
	case s == "":
		return errors.New(`use a pattern, such as "*.php"`)
	case strings.Contains(s, "/"):
		return errors.New("remove the slash; a pattern matches a single path segment")
	case err != nil:
		return errors.New("malformed pattern: " +
			`close each [ with ], and use \ only before another character`)
	}
	return nil
}

// checkUpstreamPath validates a path that replaces or prefixes the request path sent to members.
func checkUpstreamPath(path string) error {
	if err := checkPath(path); err != nil {
		return err
	}
	if i := strings.IndexAny(path, "[]"); i >= 0 { // allowed for matching, but not for sending
		return fmt.Errorf("use %%%02X instead of the byte %q", path[i], path[i:i+1])
	}
	return nil
}

// isRequestTarget reports whether s is valid as the path and query of a request line.
func isRequestTarget(s string) bool {
	isInvalid := func(r rune) bool { return r <= ' ' || r >= 0x7f || r == '#' }
	return strings.HasPrefix(s, "/") && strings.IndexFunc(s, isInvalid) < 0
}
