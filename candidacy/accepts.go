package candidacy

import (
	"fmt"

	"github.com/expr-lang/expr"
	"github.com/expr-lang/expr/ast"
	"github.com/expr-lang/expr/file"

	"backhand/gossip/node"
)

// Accepts reports whether the chain may choose m for the request, apart from its load, age and
// health. It is false if byHostname, byLabel or a byExpr condition excludes m by its name, zone or
// labels. m need not be a candidate. If it is nil, only a chain without such steps accepts it.
func (c *Chain) Accepts(req *Request, m *node.Member) bool {
	isAccepted := true
	for i := range c.steps {
		switch s := &c.steps[i]; {
		case s.accepts != nil:
			isAccepted = isAccepted && m != nil && s.accepts(req, m)
		case s.addsSelf && m != nil && m.Self:
			isAccepted = true
		}
	}
	return isAccepted
}

// A condition can mix identity and load, as in has("primary") && load1 < 4. It accepts a member if
// it is true for some load. To find out, a copy of it has a variable in place of each comparison of
// numbers, and is evaluated for all values of these variables.

// maxAssumptions limits those variables. Further comparisons use the member's actual metrics.
const maxAssumptions = 8

func assumptionName(i int) string { return fmt.Sprint("assumption ", i) }

// assumptionPatcher replaces the comparisons at the given locations with variables.
type assumptionPatcher []file.Location

// Visit implements ast.Visitor.
func (p assumptionPatcher) Visit(n *ast.Node) {
	for i, location := range p {
		if _, isBinary := (*n).(*ast.BinaryNode); isBinary && (*n).Location() == location {
			ast.Patch(n, &ast.IdentifierNode{Value: assumptionName(i)})
		}
	}
}

// compileIdentityTest returns the function for Step.accepts of the condition e.
func compileIdentityTest(
	e *expression, source string, comparisons []file.Location,
) (func(*Request, *node.Member) bool, error) {
	vars := exprVars()
	comparisons = comparisons[:min(len(comparisons), maxAssumptions)]
	for i := range comparisons {
		vars = append(vars, exprVar{name: assumptionName(i), typ: typeBool})
	}
	program, err := expr.Compile(source, append(exprOptions(vars), expr.Patch(assumptionPatcher(comparisons)))...)
	if err != nil {
		return nil, err
	}
	assumptions := vars[len(vars)-len(comparisons):]
	test := &expression{program: program, memberVars: e.memberVars, requestVars: e.requestVars}
	test.evaluators.New = test.newEvaluator
	return func(req *Request, m *node.Member) bool {
		evaluator := test.acquireEvaluator(req)
		defer test.releaseEvaluator(evaluator)
		for values := range 1 << len(assumptions) {
			for i := range assumptions {
				evaluator.values[assumptions[i].name] = values>>i&1 != 0
			}
			if evaluator.evalBool(req, m) {
				return true
			}
		}
		return false
	}, nil
}
