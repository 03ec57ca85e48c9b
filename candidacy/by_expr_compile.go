package candidacy

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/expr-lang/expr"
	"github.com/expr-lang/expr/ast"
	"github.com/expr-lang/expr/builtin"
	"github.com/expr-lang/expr/file"
	"github.com/expr-lang/expr/parser"

	"backhand/gossip/node"
	"backhand/gossip/text/regex"
)

const (
	maxExprLen   = 512 // bytes
	maxExprNodes = 256 // syntax tree nodes
)

// allowedExprFuncs returns the expr library functions that are cheap for any argument.
func allowedExprFuncs() []string { return []string{"abs", "ceil", "floor", "max", "min", "round"} }

// compileExpr compiles source and checks that it is a cheap numeric or boolean expression that
// cannot fail at run time. Errors include the position.
func compileExpr(source string) (*expression, error) {
	switch {
	case len(source) > maxExprLen:
		return nil, fmt.Errorf("EXPRESSION is %d bytes long, want at most %d", len(source), maxExprLen)
	case !utf8.ValidString(source):
		return nil, errors.New("EXPRESSION is not valid UTF-8")
	}
	if err := checkPatternSizes(source); err != nil {
		return nil, fmt.Errorf("EXPRESSION: %w", err)
	}
	names := exprVars()
	options := exprOptions(names)
	// Validate the unoptimized tree, because the optimizer rewrites the expression.
	asWritten, err := expr.Compile(source, append(slices.Clone(options), expr.Optimize(false))...)
	if err != nil {
		return nil, exprError(source, err)
	}
	c := exprChecker{vars: names, letTypes: map[string]exprType{}}
	e := &expression{resultType: c.check(asWritten.Node())}
	if c.err == nil && e.resultType != typeBool && e.resultType != typeNumber {
		c.rejectf(asWritten.Node(), "the expression is %v, want a condition or a number", e.resultType)
	}
	if c.err != nil {
		return nil, exprError(source, c.err)
	}
	e.program, err = expr.Compile(source, options...)
	if err != nil {
		return nil, exprError(source, err)
	}
	for _, n := range c.usedVars {
		if n.fromRequest {
			e.requestVars = append(e.requestVars, n)
		} else {
			e.memberVars = append(e.memberVars, n)
		}
	}
	e.evaluators.New = e.newEvaluator
	testsIdentity := slices.ContainsFunc(e.memberVars, func(v exprVar) bool { return v.isIdentity })
	if e.resultType != typeBool || (!testsIdentity && c.numberComparisons == nil) {
		return e, nil
	}
	accepts, err := compileIdentityTest(e, source, c.numberComparisons)
	if err != nil {
		return nil, exprError(source, err)
	}
	if testsIdentity {
		e.accepts = accepts
	}
	if c.numberComparisons != nil {
		e.atAnyLoad = keepWhere(accepts)
		e.atAnyLoad.accepts = e.accepts
	}
	return e, nil
}

// checkPatternSizes must precede the library's type check, which compiles the patterns. That also
// reports all other errors.
func checkPatternSizes(source string) error {
	tree, err := parser.Parse(source)
	if err != nil {
		return nil
	}
	var budget regex.Budget
	exceeds := func(n ast.Node) bool {
		b, ok := n.(*ast.BinaryNode)
		if !ok || b.Operator != "matches" {
			return false
		}
		pattern, ok := b.Right.(*ast.StringNode)
		return ok && errors.Is(budget.Add(pattern.Value), regex.ErrTooLarge)
	}
	if ast.Find(tree.Node, exceeds) != nil {
		return regex.ErrTooLarge
	}
	return nil
}

// exprOptions returns the library's options for an expression with the given variables.
func exprOptions(vars []exprVar) []expr.Option {
	options := []expr.Option{expr.Env(exprTypes(vars)), expr.MaxNodes(maxExprNodes), expr.DisableAllBuiltins()}
	for _, f := range allowedExprFuncs() {
		options = append(options, expr.EnableBuiltin(f))
	}
	return options
}

// exprError rewords a library error and adds its position, counted in characters.
func exprError(source string, err error) error {
	fe, ok := errors.AsType[*file.Error](err)
	if !ok {
		return fmt.Errorf("EXPRESSION: %w", err)
	}
	fe.Bind(file.NewSource(source))
	at := fmt.Sprintf("column %d", fe.Column+1)
	if strings.Contains(source, "\n") {
		at = fmt.Sprintf("line %d, %s", fe.Line, at)
	}
	message := fe.Message
	switch name, isName := strings.CutPrefix(message, "unknown name "); {
	case isName:
		message = unknownNameHint(name)
	case strings.Contains(message, "exceeds maximum allowed nodes"):
		message = fmt.Sprintf("too complex, want at most %d operands and operators", maxExprNodes)
	case strings.HasPrefix(message, statFieldMessage):
		message = fmt.Sprintf("use %s(%q) to read a pushed statistic", statFuncName, strings.TrimPrefix(message, statFieldMessage))
	case strings.Contains(message, typeMismatchMessage):
		before, after, _ := strings.Cut(message, typeMismatchMessage)
		message = before + typeMismatchMessage + strings.NewReplacer("float64", "number", "int", "number", "bool", "condition").Replace(after)
	}
	return fmt.Errorf("%s of the expression: %s", at, message)
}

// Fragments of the expr library's messages for a type mismatch and for the syntax stat.NAME.
const (
	typeMismatchMessage = "(mismatched types "
	statFieldMessage    = "type func(string) float64 has no field "
)

func unknownNameHint(name string) string {
	for _, n := range exprVars() {
		if strings.EqualFold(n.name, name) || n.name == strings.ReplaceAll(strings.ToLower(name), "-", "_") {
			return fmt.Sprintf("unknown metric %q; did you mean %s?", name, n.name)
		}
	}
	if _, ok := builtin.Index[name]; ok {
		return name + " is not supported"
	}
	return fmt.Sprintf("unknown metric %q; 'backhand functions byStat' lists them", name)
}

// exprChecker restricts an expression that passed the library's type check to the allowed subset.
type exprChecker struct {
	vars     []exprVar
	letTypes map[string]exprType // types of the variables declared with let
	usedVars []exprVar
	err      *file.Error // first error

	numberComparisons []file.Location
}

func (c *exprChecker) rejectf(n ast.Node, format string, args ...any) exprType {
	if c.err == nil {
		c.err = &file.Error{Location: n.Location(), Message: fmt.Sprintf(format, args...)}
	}
	return typeInvalid
}

// check returns the type of n and rejects constructs that could be expensive or fail.
func (c *exprChecker) check(n ast.Node) exprType {
	switch n := n.(type) {
	case *ast.IntegerNode, *ast.FloatNode:
		return typeNumber
	case *ast.BoolNode:
		return typeBool
	case *ast.StringNode:
		return typeString
	case *ast.IdentifierNode:
		return c.checkIdentifier(n)
	case *ast.UnaryNode:
		return c.checkUnary(n)
	case *ast.BinaryNode:
		return c.checkBinary(n)
	case *ast.BuiltinNode:
		return c.checkBuiltin(n)
	case *ast.CallNode:
		return c.checkCall(n)
	case *ast.ConditionalNode:
		return c.checkConditional(n)
	case *ast.VariableDeclaratorNode:
		c.letTypes[n.Name] = c.check(n.Value)
		return c.check(n.Expr)
	}
	return c.rejectf(n, "%s is not supported", cmp.Or(strings.TrimSpace(n.String()), "this"))
}

// checkBuiltin allows only numeric functions.
func (c *exprChecker) checkBuiltin(n *ast.BuiltinNode) exprType {
	if !slices.Contains(allowedExprFuncs(), n.Name) {
		return c.rejectf(n, "%s is not supported", n.Name)
	}
	for _, a := range n.Arguments {
		c.expectType(a, typeNumber)
	}
	return typeNumber
}

func (c *exprChecker) expectType(n ast.Node, want exprType) {
	if got := c.check(n); got != want {
		c.rejectf(n, "this is %v, want %v", got, want)
	}
}

func (c *exprChecker) checkIdentifier(n *ast.IdentifierNode) exprType {
	if typ, ok := c.letTypes[n.Value]; ok {
		return typ
	}
	i := slices.IndexFunc(c.vars, func(e exprVar) bool { return e.name == n.Value })
	if i < 0 {
		return c.rejectf(n, "%s is not supported", n.Value)
	}
	if c.vars[i].typ == typeFunc {
		word, _, example := describeArgument(n.Value)
		return c.rejectf(n, `%s is a function and needs a %s, as in %s(%q)`, n.Value, word, n.Value, example)
	}
	c.markUsed(c.vars[i])
	return c.vars[i].typ
}

func (c *exprChecker) markUsed(n exprVar) {
	if !slices.ContainsFunc(c.usedVars, func(u exprVar) bool { return u.name == n.name }) {
		c.usedVars = append(c.usedVars, n)
	}
}

func (c *exprChecker) checkUnary(n *ast.UnaryNode) exprType {
	switch n.Operator {
	case "!", "not":
		c.expectType(n.Node, typeBool)
		return typeBool
	case "-", "+":
		c.expectType(n.Node, typeNumber)
		return typeNumber
	}
	return c.rejectf(n, "%s is not supported", n.Operator)
}

func (c *exprChecker) checkBinary(n *ast.BinaryNode) exprType {
	both := func(want, result exprType) exprType {
		c.expectType(n.Left, want)
		c.expectType(n.Right, want)
		return result
	}
	switch n.Operator {
	case "+", "-", "*", "/", "**", "^":
		return both(typeNumber, typeNumber)
	case "<", "<=", ">", ">=":
		c.recordComparison(n, typeNumber)
		return both(typeNumber, typeBool)
	case "&&", "and", "||", "or":
		return both(typeBool, typeBool)
	case "contains", "startsWith", "endsWith":
		return both(typeString, typeBool)
	case "matches":
		c.expectType(n.Left, typeString)
		if _, isLiteral := n.Right.(*ast.StringNode); !isLiteral {
			return c.rejectf(n.Right, "the pattern is %s, want a quoted string", n.Right)
		}
		return typeBool
	case "==", "!=":
		left := c.check(n.Left)
		c.expectType(n.Right, left)
		c.recordComparison(n, left)
		return typeBool
	case "in":
		return c.checkInOperator(n)
	}
	return c.rejectf(n, "%s is not supported", n.Operator)
}

// checkInOperator allows only list literals, which bounds the length of the list.
func (c *exprChecker) checkInOperator(n *ast.BinaryNode) exprType {
	left := c.check(n.Left)
	list, isList := n.Right.(*ast.ArrayNode)
	if !isList {
		return c.rejectf(n.Right, `expected a list such as ["a", "b"]`)
	}
	if left != typeNumber && left != typeString {
		return c.rejectf(n.Left, "this is %v, want a number or a string", left)
	}
	for _, v := range list.Nodes {
		c.expectType(v, left)
	}
	c.recordComparison(n, left)
	return typeBool
}

func (c *exprChecker) recordComparison(n *ast.BinaryNode, operands exprType) {
	if operands == typeNumber {
		c.numberComparisons = append(c.numberComparisons, n.Location())
	}
}

// describeArgument describes the argument of stat, label or has for error messages.
func describeArgument(fn string) (word, subject, example string) {
	if fn == statFuncName {
		return "name", "the statistic", "queue"
	}
	return "key", "the label", "gpu"
}

func (c *exprChecker) checkCall(n *ast.CallNode) exprType {
	callee, isName := n.Callee.(*ast.IdentifierNode)
	if !isName || (callee.Value != labelFuncName && callee.Value != hasFuncName && callee.Value != statFuncName) {
		return c.rejectf(n, "%s is not supported", n.Callee)
	}
	word, subject, _ := describeArgument(callee.Value)
	if len(n.Arguments) != 1 { // already rejected by the library
		return c.rejectf(n, "%s needs the %s of %s", callee.Value, word, subject)
	}
	literal, isLiteral := n.Arguments[0].(*ast.StringNode)
	if !isLiteral {
		return c.rejectf(n.Arguments[0], "the %s of %s is %s, want a quoted string", word, subject, n.Arguments[0])
	}
	used := labelCallVar(callee.Value, literal.Value)
	if callee.Value == statFuncName {
		if !node.ValidStatName(literal.Value) {
			return c.rejectf(literal, "%v", invalidStatNameError(literal.Value))
		}
		used = statCallVar(literal.Value)
	}
	c.markUsed(used)
	return used.typ
}

func (c *exprChecker) checkConditional(n *ast.ConditionalNode) exprType {
	c.expectType(n.Cond, typeBool)
	typ := c.check(n.Exp1)
	c.expectType(n.Exp2, typ)
	return typ
}
