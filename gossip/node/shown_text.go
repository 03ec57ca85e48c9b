package node

import (
	"regexp"
	"strings"
)

// This file prepares names and paths for messages, stored files and the status page.

// secretSegment matches a segment of a path that may be a token, an ID or a user's address. It has a
// digit, an escape or an @, more letters in a row than a word, or is long and has several capitals.
var (
	secretSegment = regexp.MustCompile(`[0-9%@=]|[A-Za-z]{16}`)
	threeCapitals = regexp.MustCompile(`([A-Z].*){3}`)
)

// RedactPath returns a visitor's path without its query and parameters, and with * for each segment
// that may be secret.
func RedactPath(target string) string {
	const minToken = 8
	path, _, _ := strings.Cut(target, "?")
	segments := strings.Split(path, "/")
	for i, s := range segments {
		s, _, _ = strings.Cut(s, ";")
		if secretSegment.MatchString(s) || (len(s) >= minToken && threeCapitals.MatchString(s)) {
			s = "*"
		}
		segments[i] = s
	}
	return strings.Join(segments, "/")
}

var (
	plainName = regexp.MustCompile(`^[A-Za-z0-9][\w.-]*$`)
	plainWord = regexp.MustCompile(`^[\w./:@+-]+$`)
)

// IsPlainName reports whether a name has no shell syntax, and is no flag or pattern.
func IsPlainName(name string) bool { return plainName.MatchString(name) }

// ShellWord quotes text as one word for a shell, if that is necessary.
func ShellWord(text string) string {
	if plainWord.MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

// NodeArgument returns the word by which a printed command selects a node. Nodes choose their own
// names, so that is its address or id unless the name is plain.
func NodeArgument(name, addressOrID string) string {
	if IsPlainName(name) {
		return name
	}
	return ShellWord(addressOrID)
}
