// Package when compiles and evaluates route conditions, written in the expr language like byExpr.
//
// The expr library only parses the source, because its VM allows just one value per name. A header,
// cookie or query argument may be repeated, and servers differ in which value they use. So a
// comparison, negated or not, holds if it holds for any of the values. Adding a second value
// therefore never gets a request past a route that denies the first.
package when

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/expr-lang/expr/ast"
	"github.com/expr-lang/expr/file"
	"github.com/expr-lang/expr/parser"

	"backhand/gossip/text/regex"
)

// RequestValues provides all values of a request's headers, cookies and query arguments by name.
type RequestValues interface {
	AppendHeader(dst []string, name string) []string
	AppendCookies(dst []string, name string) []string
	AppendQuery(dst []string, name string) []string
}

// Request is the input of a condition. Reusing a Request avoids allocation.
type Request struct {
	Method, Scheme, Host, Path, Query string
	Client                            netip.Addr
	Fields                            RequestValues

	values  []string
	decoded []byte
}

// MaxLength limits the source of a condition, in bytes. Lists of bot names are long.
const MaxLength = 16 << 10

const maxNodes = 4096 // a let binding counts each time it is used

// Compile compiles a condition. Errors include the position in the source.
func Compile(source string) (*Condition, error) {
	if len(source) > MaxLength {
		return nil, fmt.Errorf("the expression has %d bytes; the limit is %d", len(source), MaxLength)
	}
	tree, err := parser.Parse(source)
	if err == nil {
		c := compiler{}
		holds := c.compileCondition(scopedNode{Node: tree.Node}, true)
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
	return nil, fmt.Errorf("%s of the expression: %s%s", at, fe.Message, syntaxHint(fe.Message))
}

// syntaxHint returns a suggested fix to append to the parser's message for a common error.
func syntaxHint(message string) string {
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

// scopedNode is a syntax node with the let bindings that are in scope.
type scopedNode struct {
	ast.Node
	bindings map[string]scopedNode
}

func (p scopedNode) child(n ast.Node) scopedNode { return scopedNode{n, p.bindings} }

// compiler records the first error. Conditions that it returns after an error are never evaluated.
type compiler struct {
	nodeCount int
	err       *file.Error
	patterns  []string // those in budget; a bound name repeats its pattern at no cost
	budget    regex.Budget
}

// compilePattern returns the pattern in p, and its compiled form unless there is an error.
func (c *compiler) compilePattern(p scopedNode) (pattern string, re *regexp.Regexp) {
	var err error
	pattern = c.stringLiteral(p)
	if !slices.Contains(c.patterns, pattern) {
		c.patterns = append(c.patterns, pattern)
		err = c.budget.Add(pattern)
	}
	if err == nil && c.err == nil {
		re, err = CompileRegexp(pattern)
	}
	if err != nil {
		c.errorf(p, "%v", err)
	}
	return pattern, re
}

func (c *compiler) errorf(p scopedNode, format string, args ...any) {
	if c.err == nil {
		c.err = &file.Error{Location: p.Location(), Message: fmt.Sprintf(format, args...)}
	}
}

// resolve expands let declarations and bound names, and returns the node that p stands for.
func (c *compiler) resolve(p scopedNode) scopedNode {
	c.nodeCount++
	if c.nodeCount > maxNodes {
		c.errorf(p, "the expression is too complex: split it into several routes")
		return scopedNode{Node: &ast.NilNode{}}
	}
	switch n := p.Node.(type) {
	case *ast.VariableDeclaratorNode:
		lets := map[string]scopedNode{}
		maps.Copy(lets, p.bindings)
		lets[n.Name] = p.child(n.Value)
		return c.resolve(scopedNode{n.Expr, lets})
	case *ast.IdentifierNode:
		if named, ok := p.bindings[n.Value]; ok {
			return c.resolve(named)
		}
	}
	return p
}

// compileCondition returns the condition that p can equal want, pushing negations to the leaves.
func (c *compiler) compileCondition(p scopedNode, want bool) *Condition {
	p = c.resolve(p)
	switch n := p.Node.(type) {
	case *ast.BoolNode:
		if n.Value == want {
			return All()
		}
		return Any()
	case *ast.UnaryNode:
		if n.Operator == "!" || n.Operator == "not" {
			return c.compileCondition(p.child(n.Node), !want)
		}
	case *ast.ConditionalNode:
		yes, no := c.compileCondition(p.child(n.Cond), true), c.compileCondition(p.child(n.Cond), false)
		return Any(All(yes, c.compileCondition(p.child(n.Exp1), want)), All(no, c.compileCondition(p.child(n.Exp2), want)))
	case *ast.BinaryNode:
		and := n.Operator == "&&" || n.Operator == "and"
		if !and && n.Operator != "||" && n.Operator != "or" {
			return c.compileComparison(p, n, want)
		}
		a, b := c.compileCondition(p.child(n.Left), want), c.compileCondition(p.child(n.Right), want)
		if and == want {
			return All(a, b)
		}
		return Any(a, b)
	}
	c.errorf(p,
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

func (c *compiler) compileComparison(p scopedNode, n *ast.BinaryNode, want bool) *Condition {
	op := n.Operator
	left := c.resolve(p.child(n.Left))
	right := c.resolve(p.child(n.Right))
	if op == "!=" {
		op, want = "==", !want
	}
	_, isLiteral := right.Node.(*ast.StringNode)
	cmp, known := comparisons[op]
	switch {
	case identifierName(left) == "client" && (op == "in" || (op == "==" && isLiteral)):
		return clientCondition(c.parseNetworks(right), want)
	case !known && op != "in" && op != "matches":
		c.errorf(p,
			"unsupported operator %s: use ==, !=, in, contains, startsWith, endsWith or matches",
			op)
		return nil
	}
	switch o := c.compileOperand(left); {
	case op == "in":
		set := map[string]bool{}
		var quoted []string
		for _, item := range c.listItems(right) {
			s := o.normalize(c.stringLiteral(item))
			set[s], quoted = true, append(quoted, regexp.QuoteMeta(s))
		}
		pattern := "^(?:" + strings.Join(quoted, "|") + ")$"
		return o.compare(func(s string) bool { return set[s] }, pattern, want)
	case op == "matches":
		pattern, re := c.compilePattern(right)
		o.alsoDecoded = o.subject.name == "path" && SeesDecodedPath(pattern)
		return o.compare(re.MatchString, pattern, want)
	case isLiteral:
		literal := o.normalize(c.stringLiteral(right))
		pattern := fmt.Sprintf(cmp.format, regexp.QuoteMeta(literal))
		return o.compare(func(s string) bool { return cmp.match(s, literal) }, pattern, want)
	default:
		return comparePair(o, c.compileOperand(right), cmp.match, want)
	}
}

// listItems returns the items of a list literal. A string literal counts as a list of one.
func (c *compiler) listItems(p scopedNode) (items []scopedNode) {
	switch n := p.Node.(type) {
	case *ast.StringNode:
		return []scopedNode{p}
	case *ast.ArrayNode:
		for _, item := range n.Nodes {
			items = append(items, c.resolve(p.child(item)))
		}
	default:
		c.errorf(p, `expected a list, such as ["GET", "HEAD"]`)
	}
	return items
}

func (c *compiler) stringLiteral(p scopedNode) string {
	if n, ok := p.Node.(*ast.StringNode); ok {
		return n.Value
	}
	c.errorf(p, "expected a quoted string")
	return ""
}

func (c *compiler) parseNetworks(p scopedNode) (list []netip.Prefix) {
	for _, item := range c.listItems(p) {
		network, err := netip.ParsePrefix(c.stringLiteral(item))
		if a, errAddr := netip.ParseAddr(c.stringLiteral(item)); errAddr == nil {
			network = netip.PrefixFrom(a.Unmap(), a.Unmap().BitLen())
		} else if err != nil {
			c.errorf(item, `expected an address or a network, such as "10.58.4.0/24"`)
		}
		list = append(list, network)
	}
	return list
}
