// Package when decides conditions over a request, written in the language of byExpr.
//
// The library reads the text; what it finds is made into a Condition here, since its machine knows one value a name. A field, a cookie
// or an argument may come several times, and servers differ in which they take. So a comparison holds if it does for any of the
// values, and a negated one if that does: a second value never gets a request past a route that refuses the first.
package when

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"regexp"
	"strings"

	"github.com/expr-lang/expr/ast"
	"github.com/expr-lang/expr/file"
	"github.com/expr-lang/expr/parser"
)

// Fields gives all the values that a request has under a name.
type Fields interface {
	AppendHeader(dst []string, name string) []string
	AppendCookies(dst []string, name string) []string
	AppendQuery(dst []string, name string) []string
}

// Request is what a condition looks at. One that is used again allocates nothing.
type Request struct {
	Method, Scheme, Host, Path, Query string
	Client                            netip.Addr
	Fields                            Fields

	values  []string
	decoded []byte
}

const (
	mostBytes = 16 << 10 // lists of robots are long
	mostParts = 4096     // with what let has named counted each time
)

// Compile reads a condition. An error says where it is wrong.
func Compile(source string) (*Condition, error) {
	if len(source) > mostBytes {
		return nil, fmt.Errorf("the expression has %d bytes; the limit is %d", len(source), mostBytes)
	}
	tree, err := parser.Parse(source)
	if err == nil {
		c := compiler{}
		holds := c.condition(part{Node: tree.Node}, true)
		if c.err == nil {
			return holds, nil
		}
		err = c.err.Bind(file.NewSource(source))
	}
	fe, ok := errors.AsType[*file.Error](err)
	if !ok {
		return nil, err
	}
	at := fmt.Sprintf("column %d", fe.Column+1)
	if fe.Line > 1 {
		at = fmt.Sprintf("line %d, %s", fe.Line, at)
	}
	return nil, fmt.Errorf("%s of the expression: %s%s", at, fe.Message, remedy(fe.Message))
}

// remedy returns what to add to the library's words for what people write by habit.
func remedy(message string) string {
	switch {
	case strings.Contains(message, "char escape"):
		return ": double the backslash, or put the pattern between backquotes"
	case strings.Contains(message, `Operator("=")`):
		return ": use == to compare"
	case strings.Contains(message, "'~'"):
		return `: use matches "PATTERN"`
	}
	return ""
}

// part is one of an expression, with what let has named around it.
type part struct {
	ast.Node
	lets map[string]part
}

func (p part) at(n ast.Node) part { return part{n, p.lets} }

// compiler keeps the first mistake. What it returns after one is never called.
type compiler struct {
	parts int
	err   *file.Error
}

func (c *compiler) refuse(p part, format string, args ...any) {
	if c.err == nil {
		c.err = &file.Error{Location: p.Location(), Message: fmt.Sprintf(format, args...)}
	}
}

// resolve returns what a part stands for, through let and its names.
func (c *compiler) resolve(p part) part {
	if c.parts++; c.parts > mostParts {
		c.refuse(p, "the expression is too complex: split it into several routes")
		return part{Node: &ast.NilNode{}}
	}
	switch n := p.Node.(type) {
	case *ast.VariableDeclaratorNode:
		lets := map[string]part{}
		maps.Copy(lets, p.lets)
		lets[n.Name] = p.at(n.Value)
		return c.resolve(part{n.Expr, lets})
	case *ast.IdentifierNode:
		if named, ok := p.lets[n.Value]; ok {
			return c.resolve(named)
		}
	}
	return p
}

// condition returns the condition that p can come out as want. This pushes negations down to the
// comparisons.
func (c *compiler) condition(p part, want bool) *Condition {
	p = c.resolve(p)
	switch n := p.Node.(type) {
	case *ast.BoolNode:
		if n.Value == want {
			return All()
		}
		return Any()
	case *ast.UnaryNode:
		if n.Operator == "!" || n.Operator == "not" {
			return c.condition(p.at(n.Node), !want)
		}
	case *ast.ConditionalNode:
		yes, no := c.condition(p.at(n.Cond), true), c.condition(p.at(n.Cond), false)
		return Any(All(yes, c.condition(p.at(n.Exp1), want)), All(no, c.condition(p.at(n.Exp2), want)))
	case *ast.BinaryNode:
		and := n.Operator == "&&" || n.Operator == "and"
		if !and && n.Operator != "||" && n.Operator != "or" {
			return c.comparison(p, n, want)
		}
		a, b := c.condition(p.at(n.Left), want), c.condition(p.at(n.Right), want)
		if and == want {
			return All(a, b)
		}
		return Any(a, b)
	}
	c.refuse(p,
		`not a condition: use a comparison such as header("X-Key") != "", `+
			`in parentheses if it follows "not"`)
	return nil
}

// comparisons has each string operator, and the format of the equivalent regular expression.
var comparisons = map[string]struct {
	match  func(a, b string) bool
	format string
}{
	"==":         {func(a, b string) bool { return a == b }, "^%s$"},
	"contains":   {strings.Contains, "%s"},
	"startsWith": {strings.HasPrefix, "^%s"},
	"endsWith":   {strings.HasSuffix, "%s$"},
}

func (c *compiler) comparison(p part, n *ast.BinaryNode, want bool) *Condition {
	op, left, right := n.Operator, c.resolve(p.at(n.Left)), c.resolve(p.at(n.Right))
	if op == "!=" {
		op, want = "==", !want
	}
	_, isFixed := right.Node.(*ast.StringNode)
	how, known := comparisons[op]
	switch {
	case nameOf(left) == "client" && (op == "in" || op == "==" && isFixed):
		return clientTest(c.networks(right), want)
	case !known && op != "in" && op != "matches":
		c.refuse(p,
			"unsupported operator %s: use ==, !=, in, contains, startsWith, endsWith or matches",
			op)
		return nil
	}
	switch o := c.operand(left); {
	case op == "in":
		set := map[string]bool{}
		var quoted []string
		for _, item := range c.list(right) {
			s := o.normalize(c.fixed(item))
			set[s], quoted = true, append(quoted, regexp.QuoteMeta(s))
		}
		pattern := "^(?:" + strings.Join(quoted, "|") + ")$"
		return o.compare(func(s string) bool { return set[s] }, pattern, want)
	case op == "matches":
		pattern := c.fixed(right)
		re, err := regexp.Compile(pattern)
		if err != nil {
			c.refuse(right, "%v", err)
		}
		// A pattern such as ^[^%]*$ is about the encoding, and must not see the decoded path.
		encoded := strings.Contains(pattern, "%") && isASCII(pattern) && !strings.Contains(pattern, " ")
		o.decodes = o.subject.name == "path" && !encoded
		return o.compare(re.MatchString, pattern, want)
	case isFixed:
		with := o.normalize(c.fixed(right))
		pattern := fmt.Sprintf(how.format, regexp.QuoteMeta(with))
		return o.compare(func(s string) bool { return how.match(s, with) }, pattern, want)
	default:
		return comparePair(o, c.operand(right), how.match, want)
	}
}

// list returns the items of a list that is written out. A text is a list of one.
func (c *compiler) list(p part) (items []part) {
	switch n := p.Node.(type) {
	case *ast.StringNode:
		return []part{p}
	case *ast.ArrayNode:
		for _, item := range n.Nodes {
			items = append(items, c.resolve(p.at(item)))
		}
	default:
		c.refuse(p, `expected a list, such as ["GET", "HEAD"]`)
	}
	return items
}

func (c *compiler) fixed(p part) string {
	if n, ok := p.Node.(*ast.StringNode); ok {
		return n.Value
	}
	c.refuse(p, "expected a quoted string")
	return ""
}

// networks reads a list of addresses and networks.
func (c *compiler) networks(p part) (list []netip.Prefix) {
	for _, item := range c.list(p) {
		network, err := netip.ParsePrefix(c.fixed(item))
		if a, errAddr := netip.ParseAddr(c.fixed(item)); errAddr == nil {
			network = netip.PrefixFrom(a.Unmap(), a.Unmap().BitLen())
		} else if err != nil {
			c.refuse(item, `expected an address or a network, such as "10.58.4.0/24"`)
		}
		list = append(list, network)
	}
	return list
}
