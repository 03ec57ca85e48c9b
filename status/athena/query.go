package athena

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Limits of what one request over HTTP may ask.
const (
	maxRequestsPerGET = 16   // embedded requests of a GET; mod_athena's ATH_MAX_EMBED
	maxRequests       = 1000 // embedded requests of a POST, and updates of either
	maxArgs           = 128  // arguments of one embedded request
	maxQueryBytes     = 8192 // bytes of a query string
)

// query is what one request over HTTP holds: embedded requests, each a list of arguments. Query strings, forms and JSON all
// become this. It is used again for other requests.
type query struct {
	args        []arg
	requestEnds []int  // where in args each embedded request ends
	raw         string // the query string as it was sent; "" for a body
	decoded     string // the query string that args point into, escapes resolved
	isEscaped   bool   // raw begins with E
}

// arg is one argument.
type arg struct {
	key         string // "" for a word that stands alone
	value       string // the word, or what follows the equals sign; of quoted ones what is between the quotes, backslashes included
	quoted      bool
	inStats     bool // it stands among statistics, and is nothing else
	offset      int  // offset of the argument
	valueOffset int  // offset of the value
}

// syntaxError says what is wrong with the arguments, and where.
type syntaxError struct {
	position int // byte of the query string or the body as it was sent, from 1
	message  string
}

func (e *syntaxError) Error() string { return fmt.Sprintf("at byte %d: %s", e.position, e.message) }

// errorAt returns an error about what is at an offset.
func (q *query) errorAt(at int, format string, args ...any) error {
	return &syntaxError{position: q.rawPosition(at), message: fmt.Sprintf(format, args...)}
}

// rawPosition returns which byte of what was sent, from 1, stands at an offset.
func (q *query) rawPosition(at int) int {
	if !q.isEscaped {
		return at + 1
	}
	i := 1 // behind the mark
	for ; at > 0 && i < len(q.raw); at-- {
		i += escapedLen(q.raw[i:])
	}
	return i + 1
}

// reset empties the query for a body, or for a query string if there is one.
func (q *query) reset(raw string) {
	clear(q.args)
	*q = query{args: q.args[:0], requestEnds: q.requestEnds[:0], raw: raw, decoded: raw}
}

// parseQueryString reads a query string, all that follows the question mark. An empty one holds no request.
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

// scanArgs takes the text of a query string apart.
func (q *query) scanArgs() error {
	for at := 0; ; at++ {
		a, end, err := q.scanArg(at)
		if err == nil {
			err = q.addArg(a)
		}
		if err != nil {
			return err
		}
		if at = end; at == len(q.decoded) {
			q.endRequest()
			return nil
		}
		if q.decoded[at] == ';' {
			if q.endRequest(); len(q.requestEnds) == maxRequestsPerGET {
				return q.errorAt(at+1, "request %d exceeds the limit of %d per GET, so none was "+
					"processed: send several GETs or a POST",
					maxRequestsPerGET+1, maxRequestsPerGET)
			}
		}
	}
}

// scanArg reads one scanArg, and returns the offset of what follows it.
func (q *query) scanArg(at int) (a arg, end int, err error) {
	a = arg{offset: at, valueOffset: at}
	for end = at; end < len(q.decoded) && !isArgSeparator(q.decoded[end]) && q.decoded[end] != '"' && q.decoded[end] != '='; end++ {
	}
	if end < len(q.decoded) && q.decoded[end] == '=' {
		if a.key = q.decoded[at:end]; a.key == "" {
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
	if a.value = q.decoded[a.valueOffset:end]; a.value == "" {
		if a.key == "" {
			return arg{}, 0, q.errorAt(at, "expected a name or key=value")
		}
		return arg{}, 0, q.errorAt(end, `expected a value for %.40q (use "" for an empty value)`, a.key)
	}
	return a, end, nil
}

// isArgSeparator reports whether an argument isArgSeparator before that byte.
func isArgSeparator(c byte) bool { return c == ',' || c == ';' }

// scanQuotedValue reads the rest of an argument whose value begins with a quote.
func (q *query) scanQuotedValue(a arg) (arg, int, error) {
	a.quoted = true
	a.valueOffset++
	for i := a.valueOffset; i < len(q.decoded); i++ {
		switch q.decoded[i] {
		case '\\':
			i++ // whatever it is, it does not end the value
		case '"':
			a.value = q.decoded[a.valueOffset:i]
			if i++; i < len(q.decoded) && !isArgSeparator(q.decoded[i]) {
				return arg{}, 0, q.errorAt(i, "expected a comma, a semicolon or the end after a closing quote")
			}
			return a, i, nil
		}
	}
	return arg{}, 0, q.errorAt(a.valueOffset-1, "missing closing quote")
}

// addArg appends an argument to the request that is being read.
func (q *query) addArg(a arg) error {
	if len(q.args)-q.requestStart(len(q.requestEnds)) == maxArgs {
		return q.errorAt(a.offset, "expected at most %d arguments in one request", maxArgs)
	}
	q.args = append(q.args, a)
	return nil
}

// endRequest ends the request that is being read.
func (q *query) endRequest() { q.requestEnds = append(q.requestEnds, len(q.args)) }

// requestStart returns where in args an embedded request begins.
func (q *query) requestStart(i int) int {
	if i == 0 {
		return 0
	}
	return q.requestEnds[i-1]
}

// requestArgs returns the arguments of an embedded requestArgs, counted from 0.
func (q *query) requestArgs(i int) []arg { return q.args[q.requestStart(i):q.requestEnds[i]] }

// unquoteValue returns a value that is no format: in quotes, a backslash stands before another one, or before a quote.
func (q *query) unquoteValue(a *arg) (string, error) {
	if !a.quoted || strings.IndexByte(a.value, '\\') < 0 {
		return a.value, nil
	}
	var b strings.Builder
	for i := 0; i < len(a.value); i++ {
		if a.value[i] == '\\' {
			if i++; a.value[i] != '\\' && a.value[i] != '"' { // there is one more: quotedValue saw to it
				return "", q.errorAt(a.valueOffset+i-1, `invalid escape: only \\ and \" are allowed in this value`)
			}
		}
		b.WriteByte(a.value[i])
	}
	return b.String(), nil
}

// unescape resolves %XX, and plus signs, which most clients write for blanks. A percent sign without two digits stays one: the
// manual's own example, Eh=app01,f="%h,%c", has two of these.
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

// escapedLen returns how many bytes of an escaped text its first byte takes.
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

// indexInvalidChar returns the offset of the first control character, or byte that is no UTF-8; -1 if there is none.
func indexInvalidChar(s string) int {
	for i, r := range s {
		if unicode.IsControl(r) || r == utf8.RuneError && !strings.HasPrefix(s[i:], string(utf8.RuneError)) {
			return i
		}
	}
	return -1
}

// looksEscaped reports whether a query string without the mark holds what a client is likely to have escaped.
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
