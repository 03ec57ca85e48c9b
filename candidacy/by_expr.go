package candidacy

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/expr-lang/expr/vm"

	"backhand/gossip/node"
)

func byExpr() Spec {
	return Spec{
		Name: "byExpr", Usage: "byExpr EXPRESSION",
		Doc: "Filters or sorts the candidates by an expression. A condition keeps the candidates " +
			"for which it is true. A number sorts them, lowest first; ties keep their order.\n\n" +
			"EXPRESSION is at most 512 bytes long and uses a subset of the expr-lang/expr " +
			"language:\n\n" +
			"- Member metrics (numbers): every metric of byStat, such as `load1`, `cpus` and " +
			"`in_flight`. `stat(\"NAME\")` is a custom statistic pushed by a program.\n" +
			"- Member strings: `name`, `zone` and `label(\"KEY\")`.\n" +
			"- Member conditions: `self` (it is this host) and `has(\"KEY\")` (it has the " +
			"label).\n" +
			"- Request strings: `method`, `host`, `path` and `client`.\n" +
			"- Literals: numbers, quoted strings, `true` and `false`.\n" +
			"- Operators: `+ - * / **`, comparisons, `and`, `or`, `not`, `in`, `contains`, " +
			"`startsWith`, `endsWith`, `matches` (with a literal pattern), `? :` and `let`.\n" +
			"- Functions: `abs`, `ceil`, `floor`, `round`, `min` and `max`.\n\n" +
			"A metric without a value is NaN, so every comparison with it is false, except `!=`. " +
			"An example is a static server's load average. A candidate whose result is NaN, or " +
			"infinite like `1/0`, sorts last.",
		Source: "backhand; the language: expr-lang.org", Example: `byExpr load1 / cpus < 2 && zone != "b"`,
		Make: makeByExpr,
	}
}

func makeByExpr(a *Args) Step {
	text := a.Rest()
	if text == "" {
		a.Fail("EXPRESSION is missing")
		return Step{}
	}
	e, err := compileExpr(text)
	if err != nil {
		a.Fail("%w", err)
		return Step{}
	}
	if e.resultType == typeBool {
		return Step{
			Run: e.filter, Note: e.explain, Why: "condition is false", Ahead: e.precomputeMode(),
			accepts: e.accepts, atAnyLoad: e.atAnyLoad,
		}
	}
	return Step{Run: e.sort, First: e.moveBestToFront, Note: e.explain, Sorts: e.causesHerding()}
}

// expression is a compiled and validated byExpr expression. It is immutable.
type expression struct {
	resultType  exprType
	program     *vm.Program
	memberVars  []exprVar // member variables that it uses
	requestVars []exprVar // request variables that it uses

	// accepts is set for a condition on a member's name, zone or labels; see Chain.Accepts.
	accepts func(*Request, *node.Member) bool
	// atAnyLoad is set for a condition that compares numbers; see Chain.WithoutLoadFilters.
	atAnyLoad *Step

	evaluators sync.Pool // of *evaluator
}

// precomputeMode returns Once if the condition depends only on the snapshot, otherwise Never.
func (e *expression) precomputeMode() Ahead {
	isVolatile := func(n exprVar) bool { return n.isLocal || n.isTimeDependent }
	if len(e.requestVars) > 0 || slices.ContainsFunc(e.memberVars, isVolatile) {
		return Never
	}
	return Once
}

// causesHerding reports whether all nodes would compute the same sort key. A local variable makes
// the key differ between nodes, provided that all shared variables are nearly constant. An
// order by labels is a priority that the operator intends.
func (e *expression) causesHerding() bool {
	usesLocal := slices.ContainsFunc(e.memberVars, func(n exprVar) bool { return n.isLocal })
	usesShared := slices.ContainsFunc(e.memberVars, func(n exprVar) bool { return !n.isLocal && !n.isCall })
	changes := slices.ContainsFunc(e.memberVars, func(n exprVar) bool { return !n.isLocal && !n.rarelyChanges })
	return changes || (usesShared && !usesLocal)
}

func (e *expression) filter(req *Request, in []*node.Member) []*node.Member {
	m := e.acquireEvaluator(req)
	defer e.releaseEvaluator(m)
	return slices.DeleteFunc(in, func(c *node.Member) bool { return !m.evalBool(req, c) })
}

func (e *expression) sort(req *Request, in []*node.Member) []*node.Member {
	m := e.acquireEvaluator(req)
	defer e.releaseEvaluator(m)
	return sortBy(in, func(c *node.Member) float64 { return m.evalNumber(req, c) })
}

// moveBestToFront is like sort, but only the first candidate is in its final position.
func (e *expression) moveBestToFront(req *Request, in []*node.Member) []*node.Member {
	m := e.acquireEvaluator(req)
	defer e.releaseEvaluator(m)
	return moveMinToFront(in, func(c *node.Member) float64 { return m.evalNumber(req, c) })
}

// explain returns the result and inputs for a candidate: "0.0775: load1 0.31, cpus 4".
func (e *expression) explain(req *Request, c *node.Member) string {
	m := e.acquireEvaluator(req)
	defer e.releaseEvaluator(m)
	var parts []string
	if e.resultType == typeNumber {
		parts = append(parts, formatMetric(m.evalNumber(req, c)))
	}
	for _, n := range e.memberVars {
		parts = append(parts, n.name+" "+n.formatValue(req, c))
	}
	if e.resultType == typeNumber && len(parts) > 1 {
		return parts[0] + ": " + strings.Join(parts[1:], ", ")
	}
	return strings.Join(parts, ", ")
}

func formatMetric(v float64) string {
	if math.IsNaN(v) {
		return "unknown"
	}
	return strconv.FormatFloat(v, 'g', 4, 64)
}

// evaluator evaluates one expression for one decision at a time. It holds the memory that the expr
// library would otherwise allocate for each candidate.
type evaluator struct {
	vm         vm.VM
	program    *vm.Program
	memberVars []exprVar
	values     map[string]any
	env        any       // values, converted to an interface once
	numbers    []float64 // current entries of values, indexed like memberVars
	strings    []string

	candidate *node.Member // read by label, has and stat
}

// maxExprMemory roughly limits the values per evaluation. The longest expression needs fewer.
const maxExprMemory = 4096

func (e *expression) newEvaluator() any {
	names := slices.DeleteFunc(slices.Clone(e.memberVars), func(n exprVar) bool { return n.isCall })
	m := &evaluator{
		program: e.program, memberVars: names, values: map[string]any{},
		numbers: make([]float64, len(names)), strings: make([]string, len(names)),
	}
	m.vm.MemoryBudget = maxExprMemory
	m.env = m.values
	for i, n := range names {
		switch n.typ {
		case typeNumber:
			m.values[n.name] = m.numbers[i]
		case typeString:
			m.values[n.name] = m.strings[i]
		}
	}
	m.values[labelFuncName] = func(key string) string {
		value, _ := m.candidate.Label(key)
		return value
	}
	m.values[hasFuncName] = func(key string) bool {
		_, has := m.candidate.Label(key)
		return has
	}
	m.values[statFuncName] = func(name string) float64 { return pushedStat(m.candidate, name) }
	return m
}

// acquireEvaluator returns a pooled evaluator with the request variables set.
func (e *expression) acquireEvaluator(req *Request) *evaluator {
	m := e.evaluators.Get().(*evaluator)
	for _, n := range e.requestVars {
		m.values[n.name] = n.stringValue(req, nil)
	}
	return m
}

// releaseEvaluator clears the request's strings, which may alias a reused buffer, and pools m.
func (e *expression) releaseEvaluator(m *evaluator) {
	for _, n := range e.requestVars {
		m.values[n.name] = ""
	}
	clear(m.vm.Stack[:cap(m.vm.Stack)])
	m.candidate = nil
	e.evaluators.Put(m)
}

// eval evaluates the expression for a candidate. An error is never the user's, because compileExpr
// rejects everything that could fail.
func (m *evaluator) eval(req *Request, c *node.Member) (any, error) {
	m.candidate = c
	for i, n := range m.memberVars {
		switch n.typ {
		case typeNumber: // storing in an interface allocates, so skip unchanged values
			if v := n.numberValue(req, c); math.Float64bits(v) != math.Float64bits(m.numbers[i]) {
				m.numbers[i], m.values[n.name] = v, v
			}
		case typeString:
			if v := n.stringValue(req, c); v != m.strings[i] {
				m.strings[i], m.values[n.name] = v, v
			}
		default:
			m.values[n.name] = n.boolValue(req, c)
		}
	}
	return m.vm.Run(m.program, m.env)
}

func (m *evaluator) evalBool(req *Request, c *node.Member) bool {
	v, err := m.eval(req, c)
	result, _ := v.(bool)
	return err == nil && result
}

// evalNumber returns NaN if the result is not a number.
func (m *evaluator) evalNumber(req *Request, c *node.Member) float64 {
	v, err := m.eval(req, c)
	switch v := v.(type) {
	case float64:
		if err == nil {
			return v
		}
	case int:
		if err == nil {
			return float64(v)
		}
	}
	return math.NaN()
}

func (n exprVar) formatValue(req *Request, c *node.Member) string {
	switch n.typ {
	case typeNumber:
		return formatMetric(n.numberValue(req, c))
	case typeString:
		return strconv.Quote(n.stringValue(req, c))
	}
	return fmt.Sprint(n.boolValue(req, c))
}
