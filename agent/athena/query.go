package athena

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Limits per HTTP request.
const (
	maxRequestsPerGET = 16   // embedded requests in a GET; mod_athena's ATH_MAX_EMBED
	maxRequests       = 1000 // embedded requests in a POST, and updates by either method
	maxArgs           = 128  // arguments per embedded request
	maxQueryBytes     = 8192
)

// query is a parsed query string, form or JSON body. One HTTP request can hold several embedded
// requests, each a list of arguments. A query is reused across HTTP requests.
type query struct {
	args        []arg
	requestEnds []int  // end index in args of each embedded request
	raw         string // the query string as sent; empty for a body
	decoded     string // the unescaped query string, which args point into
	isEscaped   bool   // raw has the E prefix, which marks it as URL-encoded
}

// arg is a key=value argument or a bare word.
type arg struct {
	key         string // empty for a bare word
	value       string // without surrounding quotes, but with backslash escapes intact
	quoted      bool
	inStats     bool // appeared in a JSON "stats" object, so it must be a statistic
	offset      int
	valueOffset int
}

type syntaxError struct {
	position int // 1-based byte position in the query string or body as sent
	message  string
}

func (e *syntaxError) Error() string { return fmt.Sprintf("at byte %d: %s", e.position, e.message) }

// errorAt returns a syntax error at the given offset in the decoded input.
func (q *query) errorAt(at int, format string, args ...any) error {
	return &syntaxError{position: q.rawPosition(at), message: fmt.Sprintf(format, args...)}
}

// rawPosition converts an offset in the decoded input to a 1-based position in the raw input.
func (q *query) rawPosition(at int) int {
	if !q.isEscaped {
		return at + 1
	}
	i := 1 // skip the E prefix
	for ; at > 0 && i < len(q.raw); at-- {
		i += escapedLen(q.raw[i:])
	}
	return i + 1
}

// reset prepares q for parsing the query string raw, or a body if raw is empty.
func (q *query) reset(raw string) {
	clear(q.args)
	*q = query{args: q.args[:0], requestEnds: q.requestEnds[:0], raw: raw, decoded: raw}
}

// parseQueryString parses a raw query string. An empty one has no embedded requests.
func (q *query) parseQueryString(raw string) error {
	q.reset(raw)
	if len(raw) > maxQueryBytes {
		return &httpError{status: statusTooLarge, message: fmt.Sprintf("the query string has %d bytes, but the limit is %d: send a POST",
			len(raw), maxQueryBytes)}
	}
	if rest, ok := strings.CutPrefix(raw, "E"); ok {
		q.isEscaped, q.decoded = true, unescape(rest)
	}
	if bad := indexInvalidChar(q.decoded); bad >= 0 {
		return q.errorAt(bad, "expected UTF-8 text without control characters")
	}
	if q.decoded == "" {
		return nil
	}
	return q.scanArgs()
}

// scanArgs splits the decoded query string into embedded requests and arguments.
func (q *query) scanArgs() error {
	for at := 0; ; at++ {
		a, end, err := q.scanArg(at)
		if err == nil {
			err = q.addArg(a)
		}
		if err != nil {
			return err
		}
		at = end
		if at == len(q.decoded) {
			q.endRequest()
			return nil
		}
		if q.decoded[at] == ';' {
			q.endRequest()
			if len(q.requestEnds) == maxRequestsPerGET {
				return q.errorAt(at+1, "request %d exceeds the limit of %d per GET, so none was "+
					"processed: send several GETs or a POST",
					maxRequestsPerGET+1, maxRequestsPerGET)
			}
		}
	}
}

// scanArg scans the argument at offset at and returns its end offset.
func (q *query) scanArg(at int) (a arg, end int, err error) {
	a = arg{offset: at, valueOffset: at}
	for end = at; end < len(q.decoded) && !isArgSeparator(q.decoded[end]) && q.decoded[end] != '"' && q.decoded[end] != '='; end++ {
	}
	if end < len(q.decoded) && q.decoded[end] == '=' {
		a.key = q.decoded[at:end]
		if a.key == "" {
			return arg{}, 0, q.errorAt(at, "expected a name before the equals sign")
		}
		a.valueOffset = end + 1
	}
	if strings.HasPrefix(q.decoded[a.valueOffset:], `"`) {
		return q.scanQuotedValue(a)
	}
	for end = a.valueOffset; end < len(q.decoded) && !isArgSeparator(q.decoded[end]); end++ {
		if q.decoded[end] == '"' {
			return arg{}, 0, q.errorAt(end, `unexpected " inside a value: quote the whole value if it has commas`)
		}
	}
	a.value = q.decoded[a.valueOffset:end]
	if a.value == "" {
		if a.key == "" {
			return arg{}, 0, q.errorAt(at, "expected a name or key=value")
		}
		return arg{}, 0, q.errorAt(end, `expected a value for %.40q (use "" for an empty value)`, a.key)
	}
	return a, end, nil
}

func isArgSeparator(c byte) bool { return c == ',' || c == ';' }

// scanQuotedValue finishes scanning an argument whose value starts with a quote.
func (q *query) scanQuotedValue(a arg) (arg, int, error) {
	a.quoted = true
	a.valueOffset++
	for i := a.valueOffset; i < len(q.decoded); i++ {
		switch q.decoded[i] {
		case '\\':
			i++ // skip the escaped byte
		case '"':
			a.value = q.decoded[a.valueOffset:i]
			i++
			if i < len(q.decoded) && !isArgSeparator(q.decoded[i]) {
				return arg{}, 0, q.errorAt(i, "expected a comma, a semicolon or the end after a closing quote")
			}
			return a, i, nil
		}
	}
	return arg{}, 0, q.errorAt(a.valueOffset-1, "missing closing quote")
}

// addArg appends an argument to the current embedded request.
func (q *query) addArg(a arg) error {
	if len(q.args)-q.requestStart(len(q.requestEnds)) == maxArgs {
		return q.errorAt(a.offset, "expected at most %d arguments in one request", maxArgs)
	}
	q.args = append(q.args, a)
	return nil
}

// endRequest ends the current embedded request.
func (q *query) endRequest() { q.requestEnds = append(q.requestEnds, len(q.args)) }

// requestStart returns the index in args at which embedded request i starts.
func (q *query) requestStart(i int) int {
	if i == 0 {
		return 0
	}
	return q.requestEnds[i-1]
}

// requestArgs returns the arguments of embedded request i.
func (q *query) requestArgs(i int) []arg { return q.args[q.requestStart(i):q.requestEnds[i]] }

// unquoteValue resolves \\ and \" in a quoted value. Formats have their own escapes.
func (q *query) unquoteValue(a *arg) (string, error) {
	if !a.quoted || strings.IndexByte(a.value, '\\') < 0 {
		return a.value, nil
	}
	var b strings.Builder
	for i := 0; i < len(a.value); i++ {
		if a.value[i] == '\\' {
			// scanQuotedValue guarantees that a byte follows the backslash.
			i++
			if a.value[i] != '\\' && a.value[i] != '"' {
				return "", q.errorAt(a.valueOffset+i-1, `invalid escape: only \\ and \" are allowed in this value`)
			}
		}
		b.WriteByte(a.value[i])
	}
	return b.String(), nil
}

// unescape decodes %XX, and + as a space. A percent sign without two hex digits is literal, because
// mod_athena's documented example Eh=app01,f="%h,%c" relies on that.
func unescape(s string) string {
	if strings.IndexByte(s, '%') < 0 && strings.IndexByte(s, '+') < 0 {
		return s
	}
	var b strings.Builder
	b.Grow(len(s))
	for s != "" {
		c, n := s[0], escapedLen(s)
		switch {
		case n > 1:
			c = byte(hexDigit(s[1])<<4 | hexDigit(s[2]))
		case c == '+':
			c = ' '
		}
		b.WriteByte(c)
		s = s[n:]
	}
	return b.String()
}

// escapedLen returns 3 if s starts with a %XX escape, and 1 otherwise.
func escapedLen(s string) int {
	if s[0] == '%' && len(s) > 2 && hexDigit(s[1]) >= 0 && hexDigit(s[2]) >= 0 {
		return 3
	}
	return 1
}

func hexDigit(c byte) int {
	switch {
	case '0' <= c && c <= '9':
		return int(c - '0')
	case 'a' <= c|0x20 && c|0x20 <= 'f':
		return int(c|0x20-'a') + 10
	}
	return -1
}

// indexInvalidChar returns the index of the first control character or invalid UTF-8 byte, or -1.
func indexInvalidChar(s string) int {
	for i, r := range s {
		if unicode.IsControl(r) || (r == utf8.RuneError && !strings.HasPrefix(s[i:], string(utf8.RuneError))) {
			return i
		}
	}
	return -1
}

// looksEscaped reports whether a query string lacks the E prefix but appears to be URL-encoded.
func (q *query) looksEscaped() bool {
	if q.isEscaped {
		return false
	}
	for _, sign := range []string{"%22", "%25", "%2C", "%2c", "%20", "%3D", "%3d", "%3B", "%3b", "%7B", "%7b"} {
		if strings.Contains(q.raw, sign) {
			return true
		}
	}
	return false
}
