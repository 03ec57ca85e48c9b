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
			"Examples are the load average of a physical and a statistic that was never pushed. " +
			"A candidate whose result is NaN, or infinite like `1/0`, sorts last.",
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
		return Step{Run: e.filter, Note: e.explain, Why: "condition is false", Ahead: e.precomputeMode()}
	}
	return Step{Run: e.sort, First: e.moveBestToFront, Note: e.explain, Sorts: e.causesHerding()}
}

// expression is one that was found right. It does not change.
type expression struct {
	resultType  exprType
	program     *vm.Program
	memberVars  []exprVar // of the candidate, that it uses
	requestVars []exprVar // of the request

	evaluators sync.Pool // of *machine
}

// precomputeMode says whether the condition asks for nothing but what a snapshot has.
func (e *expression) precomputeMode() Ahead {
	isVolatile := func(n exprVar) bool { return n.isLocal || n.isTimeDependent }
	if len(e.requestVars) > 0 || slices.ContainsFunc(e.memberVars, isVolatile) {
		return Never
	}
	return Once
}

// causesHerding reports whether the number is one that all nodes hear alike: what this node itself knows makes it private, as long
// as all else in it is what a member always is.
func (e *expression) causesHerding() bool {
	usesLocal := slices.ContainsFunc(e.memberVars, func(n exprVar) bool { return n.isLocal })
	usesShared := slices.ContainsFunc(e.memberVars, func(n exprVar) bool { return !n.isLocal })
	changes := slices.ContainsFunc(e.memberVars, func(n exprVar) bool { return !n.isLocal && !n.rarelyChanges })
	return changes || usesShared && !usesLocal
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

// moveBestToFront brings forward the candidate that sort would make the moveBestToFront.
func (e *expression) moveBestToFront(req *Request, in []*node.Member) []*node.Member {
	m := e.acquireEvaluator(req)
	defer e.releaseEvaluator(m)
	return moveMinToFront(in, func(c *node.Member) float64 { return m.evalNumber(req, c) })
}

// explain says what the expression saw of a candidate: "0.0775: load1 0.31, cpus 4".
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

// formatMetric writes a figure as people read it.
func formatMetric(v float64) string {
	if math.IsNaN(v) {
		return "unknown"
	}
	return strconv.FormatFloat(v, 'g', 4, 64)
}

// evaluator evaluates one expression, for one decision at a time. It keeps what the library would else allocate for each
// candidate.
type evaluator struct {
	vm         vm.VM
	program    *vm.Program
	memberVars []exprVar // of the candidate
	values     map[string]any
	env        any       // the same
	numbers    []float64 // as they stand in values, by names
	strings    []string

	candidate *node.Member // that labels and statistics are read of
}

// maxExprMemory is how many values, roughly, one evaluation may make: an expression as long as allowed needs fewer.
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

// acquireEvaluator returns one that knows the request.
func (e *expression) acquireEvaluator(req *Request) *evaluator {
	m := e.evaluators.Get().(*evaluator)
	for _, n := range e.requestVars {
		m.values[n.name] = n.stringValue(req, nil)
	}
	return m
}

// releaseEvaluator forgets the request: its texts may be parts of a buffer that is used again.
func (e *expression) releaseEvaluator(m *evaluator) {
	for _, n := range e.requestVars {
		m.values[n.name] = ""
	}
	clear(m.vm.Stack[:cap(m.vm.Stack)])
	m.candidate = nil
	e.evaluators.Put(m)
}

// eval evaluates the expression for a candidate. An error is none that a user could do something about: compileExpr lets
// nothing pass that could fail.
func (m *evaluator) eval(req *Request, c *node.Member) (any, error) {
	m.candidate = c
	for i, n := range m.memberVars {
		switch n.typ {
		case typeNumber: // what is as it was need not be put into an interface once more, which allocates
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

// evalNumber returns NaN for what is none.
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

// formatValue returns what the name stands for, for people.
func (n exprVar) formatValue(req *Request, c *node.Member) string {
	switch n.typ {
	case typeNumber:
		return formatMetric(n.numberValue(req, c))
	case typeString:
		return strconv.Quote(n.stringValue(req, c))
	}
	return fmt.Sprint(n.boolValue(req, c))
}
