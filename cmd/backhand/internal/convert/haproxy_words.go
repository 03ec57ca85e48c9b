package convert

import (
	"encoding/hex"
	"errors"
	"regexp"
	"strings"
)

const (
	haproxySpaces = " \t\v\f"
	// maxExpandedSize bounds the text that variables can produce in one line or argument.
	maxExpandedSize = 64 << 10
)

var (
	haproxyEscapes = map[byte]byte{
		' ': ' ', '#': '#', '\\': '\\', '\'': '\'', '"': '"', 'n': '\n', 'r': '\r', 't': '\t',
	}
	// envReference matches $NAME and ${NAME}, the latter with an optional [*] and -default.
	envReference = regexp.MustCompile(`^\$(?:([A-Za-z_.]\w*)|\{([A-Za-z_.]\w*)(\[\*\])?(-[^}]*)?\})`)
	// addressVariable matches the variables in an address, which need no quotes.
	addressVariable = regexp.MustCompile(`\$\w+|\$\{\w+\}`)
)

// haproxyLine is a line that is split into words.
type haproxyLine struct {
	words      []string // a variable with an unknown value appears as ${NAME}
	text       string   // without the comment
	unresolved string   // the name of such a variable, or ""
}

// splitHAProxyLine applies HAProxy's rules for quotes, escapes, comments and variables.
func splitHAProxyLine(text string, env haproxyEnv) (line haproxyLine, _ error) {
	var (
		word     []byte
		inWord   bool
		quote    byte
		expanded int
	)
	endWord := func() {
		if inWord {
			w, _, _ := strings.Cut(string(word), "\x00")
			line.words = append(line.words, w)
		}
		word, inWord = word[:0], false
	}
	expand := func(name, fallback string) string {
		value, known := env.lookup(name, fallback)
		expanded += len(value)
		if !known || expanded > maxExpandedSize {
			line.unresolved = name
			return "${" + strings.TrimPrefix(name, ".") + "}"
		}
		return value
	}
	i := 0
	for ; i < len(text) && (text[i] != '#' || quote != 0); i++ {
		switch ch := text[i]; {
		case quote == 0 && strings.IndexByte(haproxySpaces, ch) >= 0:
			endWord()
			continue
		case quote == 0 && (ch == '"' || ch == '\''):
			quote = ch
		case quote != 0 && ch == quote:
			quote = 0
		case ch == '\\' && quote != '\'':
			decoded, size, err := decodeHAProxyEscape(text[i+1:], quote != 0)
			if err != nil {
				return line, err
			}
			word, i = append(word, decoded), i+size
		case ch == '$' && quote == '"':
			m := envReference.FindStringSubmatch(text[i:])
			if m == nil {
				return line, errors.New(`invalid variable: write ${NAME} or ${NAME-default}, or \$ for a dollar sign`)
			}
			for _, b := range []byte(expand(m[1]+m[2], m[4])) {
				if m[3] != "" && strings.IndexByte(haproxySpaces+"\r\n", b) >= 0 {
					endWord()
				} else {
					word, inWord = append(word, b), true
				}
			}
			i += len(m[0]) - 1
		default:
			word = append(word, ch)
		}
		inWord = true
	}
	if quote != 0 {
		return line, errors.New("a quote is never closed: add the closing quote")
	}
	endWord()
	for at, name := range []string{"bind", "server"} { // the address is the first or second argument
		if len(line.words) > at+1 && line.words[0] == name {
			line.words[at+1] = addressVariable.ReplaceAllStringFunc(line.words[at+1], func(v string) string {
				return expand(strings.Trim(v, "${}"), "")
			})
		}
	}
	line.text = text[:i]
	return line, nil
}

// decodeHAProxyEscape decodes the text after a backslash, and returns how many bytes it used.
func decodeHAProxyEscape(text string, quoted bool) (decoded byte, size int, _ error) {
	switch {
	case text == "":
	case haproxyEscapes[text[0]] != 0:
		return haproxyEscapes[text[0]], 1, nil
	case text[0] == '$' && quoted:
		return '$', 1, nil
	case text[0] == 'x':
		b, _ := hex.DecodeString(text[1:min(3, len(text))])
		if len(b) == 0 {
			return 0, 0, errors.New(`invalid escape: write two hexadecimal digits after \x`)
		}
		return b[0], 3, nil
	}
	return '\\', 0, nil
}
