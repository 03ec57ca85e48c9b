package human

import (
	"regexp"
	"strings"
)

var plainName = regexp.MustCompile(`^[A-Za-z0-9][\w.-]*$`)

var plainWord = regexp.MustCompile(`^[\w./:@+-]+$`)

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

// ShellWords returns a command line for a shell.
func ShellWords(words []string) string {
	quoted := make([]string, len(words))
	for i, w := range words {
		quoted[i] = ShellWord(w)
	}
	return strings.Join(quoted, " ")
}
