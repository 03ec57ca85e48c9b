package when

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unsafe"

	"github.com/expr-lang/expr/ast"
	"golang.org/x/net/idna"
)

// subject names a part of a request: {"path", ""} or {"header", "origin"}.
type subject struct{ name, key string }

// operand is one side of a comparison.
type operand struct {
	subject     subject // zero for a constant
	constant    string
	caseFunc    func(string) string // strings.ToLower, strings.ToUpper or nil
	alsoDecoded bool                // the comparison is also tried on the decoded path
}

var (
	requestGetters = map[string]func(*Request) string{
		"method": func(r *Request) string { return r.Method },
		"scheme": func(r *Request) string { return r.Scheme },
		"host":   func(r *Request) string { return r.Host },
		"path":   func(r *Request) string { return r.Path },
		"query":  func(r *Request) string { return r.Query },
		"client": func(r *Request) string { return r.Client.String() },
	}
	multiValueGetters = map[string]func(RequestValues, []string, string) []string{
		"header": RequestValues.AppendHeader, "cookie": RequestValues.AppendCookies, "query": RequestValues.AppendQuery,
	}
	caseFuncs = map[string]func(string) string{"lower": strings.ToLower, "upper": strings.ToUpper}
)

// identifierName returns the identifier in lower case, or "" if p is not an identifier.
func identifierName(p scopedNode) string {
	if n, ok := p.Node.(*ast.IdentifierNode); ok {
		return strings.ToLower(n.Value)
	}
	return ""
}

func (c *compiler) compileOperand(p scopedNode) operand {
	var function string
	var args []ast.Node
	switch n := p.Node.(type) {
	case *ast.StringNode:
		return operand{constant: n.Value}
	case *ast.UnaryNode:
		c.errorf(p,
			"%s applies only to the next operand: put the comparison after it in parentheses",
			n.Operator)
	case *ast.CallNode:
		function, args = identifierName(p.child(n.Callee)), n.Arguments
	case *ast.BuiltinNode:
		function, args = n.Name, n.Arguments
	}
	switch {
	case requestGetters[identifierName(p)] != nil:
		return operand{subject: subject{name: identifierName(p)}}
	case multiValueGetters[function] != nil && len(args) == 1:
		key := c.stringLiteral(c.resolve(p.child(args[0])))
		if key == "" {
			return operand{} // no header, cookie or argument has an empty name
		}
		if function == "header" {
			key = strings.ToLower(key)
		}
		return operand{subject: subject{function, key}}
	case caseFuncs[function] != nil && len(args) == 1:
		o := c.compileOperand(c.resolve(p.child(args[0])))
		o.caseFunc, o.alsoDecoded = caseFuncs[function], o.subject.name == "path"
		return o
	}
	c.errorf(p,
		`unknown operand %s: use method, scheme, host, path, query, client, header("NAME"), `+
			`cookie("NAME"), query("NAME"), lower(...), upper(...) or a quoted string`, p.Node)
	return operand{}
}

// normalize returns a constant in the form that the operand's values have. Otherwise
// method == "post" or path == "/old files" could never hold.
func (o operand) normalize(s string) string {
	switch name := o.subject.name; {
	case name == "host" && !isASCII(s):
		domain := strings.TrimPrefix(s, ".")
		if ascii, err := idna.Lookup.ToASCII(domain); err == nil {
			return o.applyCase(s[:len(s)-len(domain)] + ascii)
		}
	case o.caseFunc != nil:
	case name == "method":
		return strings.ToUpper(s)
	case name == "host", name == "scheme":
		return strings.ToLower(s)
	case name == "path":
		var b []byte
		for _, c := range []byte(s) {
			if c < ' ' || c == 0x7f || isEncodedText(c) {
				b = fmt.Appendf(b, "%%%02X", c)
			} else {
				b = append(b, c)
			}
		}
		return string(b)
	}
	return s
}

func isASCII(s string) bool { return !strings.ContainsFunc(s, func(r rune) bool { return r > '~' }) }

// isEncodedText reports whether c is ordinary text that a path must percent-encode.
func isEncodedText(c byte) bool {
	return c == ' ' || c >= 0x80 || strings.IndexByte("\"<>[\\]^`{|}", c) >= 0
}

// SeesDecodedPath reports whether a pattern is matched against the decoded path too. A pattern such
// as ^[^%]*$ is about the encoding, and must not be.
func SeesDecodedPath(pattern string) bool {
	return !strings.Contains(pattern, "%") || !isASCII(pattern) || strings.Contains(pattern, " ")
}

// DecodePath returns the decoded form of a normalized path that patterns see.
func DecodePath(path string) string {
	if !strings.Contains(path, "%") {
		return path
	}
	return string(appendDecoded(nil, path))
}

// appendDecoded decodes the ordinary text in a path. Delimiters, percent signs and control
// characters stay encoded, so the path keeps its structure.
func appendDecoded(b []byte, path string) []byte {
	for i := 0; i < len(path); i++ {
		c := path[i]
		if c == '%' && i+2 < len(path) && isHex(path[i+1]) && isHex(path[i+2]) {
			if n, _ := strconv.ParseUint(path[i+1:i+3], 16, 8); isEncodedText(byte(n)) {
				c, i = byte(n), i+2
			}
		}
		b = append(b, c)
	}
	return b
}

func isHex(c byte) bool { return ('0' <= c && c <= '9') || ('A' <= c && c <= 'F') }

func (o operand) applyCase(s string) string {
	if o.caseFunc == nil {
		return s
	}
	return o.caseFunc(s)
}

// valuesFunc appends at least one value, which is "" for a missing part of the request.
type valuesFunc func(dst []string, r *Request) []string

// valuesGetter returns the function that reads the operand's values, before any change of case.
func (o operand) valuesGetter() valuesFunc {
	switch get, lookup := requestGetters[o.subject.name], multiValueGetters[o.subject.name]; {
	case o.subject.key != "":
		return func(dst []string, r *Request) []string {
			if all := lookup(r.Fields, dst, o.subject.key); len(all) > len(dst) {
				return all
			}
			return append(dst, "")
		}
	case get != nil:
		return func(dst []string, r *Request) []string { return append(dst, get(r)) }
	}
	return func(dst []string, _ *Request) []string { return append(dst, o.constant) }
}

// compare returns the condition that match returns want for any value of the operand. pattern is a
// regular expression that is equivalent to match.
func (o operand) compare(match func(string) bool, pattern string, want bool) *Condition {
	accepts := func(value string, scratch *[]byte) bool {
		if match(o.applyCase(value)) {
			return true
		}
		if !o.alsoDecoded || !strings.Contains(value, "%") {
			return false
		}
		*scratch = appendDecoded((*scratch)[:0], value)
		return match(o.applyCase(unsafe.String(unsafe.SliceData(*scratch), len(*scratch))))
	}
	values := o.valuesGetter()
	t := &predicate{want: want, operand: o, pattern: pattern}
	t.eval = func(r *Request) bool {
		r.values = values(r.values[:0], r)
		return slices.ContainsFunc(r.values, func(v string) bool { return accepts(v, &r.decoded) == want })
	}
	if name := o.subject.name; name != "" && name != "client" {
		t.accepts = func(value string) bool { return accepts(value, new([]byte)) }
	}
	return &Condition{op: opPredicate, predicate: t}
}

// comparePair is like compare, for two operands that both depend on the request.
func comparePair(left, right operand, match func(a, b string) bool, want bool) *Condition {
	leftValues, rightValues := left.valuesGetter(), right.valuesGetter()
	holds := func(r *Request) bool {
		as := leftValues(r.values[:0], r)
		r.values = rightValues(as, r)
		for i, v := range r.values {
			if i < len(as) {
				r.values[i] = left.applyCase(v)
			} else {
				r.values[i] = right.applyCase(v)
			}
		}
		as, bs := firstAndLast(r.values[:len(as)]), firstAndLast(r.values[len(as):])
		return slices.ContainsFunc(as, func(a string) bool {
			return slices.ContainsFunc(bs, func(b string) bool { return match(a, b) == want })
		})
	}
	return &Condition{op: opPredicate, predicate: &predicate{eval: holds, want: want, operand: left, other: right.subject}}
}

// firstAndLast keeps the first few values and the last, one of which a server will use. A header
// section is large enough for millions of pairs.
func firstAndLast(values []string) []string {
	const maxValues = 16
	if len(values) <= maxValues {
		return values
	}
	return append(values[:maxValues-1], values[len(values)-1])
}
