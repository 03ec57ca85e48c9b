package human

import (
	"bytes"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

var (
	newlines     = strings.NewReplacer("\r\r\n", "\n", "\r\n", "\n", "\r", "\n")
	joinedMarker = []byte("\n\ufeff")
)

// Decode returns the text of a file as UTF-8 with LF or CRLF line endings. The file is UTF-8, or
// UTF-16 with a byte order mark; other encodings are left for the parser to reject. Decode removes a
// trailing Ctrl-Z, and further byte order marks at the start of a line, as in concatenated files.
func Decode(saved []byte) []byte {
	text, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), saved) // invalid input becomes U+FFFD
	text = bytes.TrimRight(bytes.TrimLeft(text, "\ufeff"), "\x1a")
	if bytes.Count(text, []byte("\r")) != bytes.Count(text, []byte("\r\n")) {
		text = []byte(newlines.Replace(string(text)))
	}
	if bytes.Contains(text, joinedMarker) {
		text = bytes.ReplaceAll(text, joinedMarker, []byte("\n"))
	}
	return text
}
