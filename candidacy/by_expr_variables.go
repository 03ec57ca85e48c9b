package candidacy

import (
	"fmt"
	"math"
	"slices"

	"github.com/expr-lang/expr/types"

	"backhand/gossip/node"
)

// exprType is the type of an expression or subexpression.
type exprType uint8

const (
	typeInvalid exprType = iota
	typeBool
	typeNumber
	typeString
	typeFunc
)

// String returns the name used in error messages.
func (c exprType) String() string {
	return [...]string{"an unsupported value", "a condition", "a number", "a string", "a function"}[c]
}

// exprVar is a variable available to expressions. typ selects which getter applies.
type exprVar struct {
	name string
	typ  exprType

	numberValue func(req *Request, c *node.Member) float64
	stringValue func(req *Request, c *node.Member) string
	boolValue   func(req *Request, c *node.Member) bool

	fromRequest     bool // describes the request, so c may be nil
	isLocal         bool // known only to this agent
	isTimeDependent bool // changes between snapshots
	isIdentity      bool // the member's name, zone or label
	rarelyChanges   bool
	isCall          bool // the result of a call with a constant argument, such as label("gpu")
}

// Names of the functions that read labels and pushed statistics.
const (
	labelFuncName = "label"
	hasFuncName   = "has"
	statFuncName  = "stat"
)

// exprVars returns all predeclared variables and functions.
func exprVars() []exprVar {
	names := []exprVar{
		{name: "name", typ: typeString, isIdentity: true, rarelyChanges: true, stringValue: func(_ *Request, c *node.Member) string { return c.Name }},
		{name: "zone", typ: typeString, isIdentity: true, rarelyChanges: true, stringValue: zoneOf},
		{name: "self", typ: typeBool, rarelyChanges: true, boolValue: func(_ *Request, c *node.Member) bool { return c.Self }},
		{name: labelFuncName, typ: typeFunc},
		{name: hasFuncName, typ: typeFunc},
		{name: statFuncName, typ: typeFunc},
		{name: "method", typ: typeString, fromRequest: true, stringValue: func(r *Request, _ *node.Member) string { return r.Method }},
		{name: "host", typ: typeString, fromRequest: true, stringValue: func(r *Request, _ *node.Member) string { return r.Host }},
		{name: "path", typ: typeString, fromRequest: true, stringValue: func(r *Request, _ *node.Member) string { return r.Path }},
		{name: "client", typ: typeString, fromRequest: true, stringValue: func(r *Request, _ *node.Member) string {
			return r.Client.Unmap().String()
		}},
	}
	steady := []string{"cpus", "speed", "mem_total", "slots", "weight", "mu", "workers"}
	for _, f := range node.Figures() {
		names = append(names, exprVar{
			name: f.Name, typ: typeNumber, isLocal: f.Own, isTimeDependent: f.Name == "age", rarelyChanges: slices.Contains(steady, f.Name),
			numberValue: func(r *Request, c *node.Member) float64 { return f.Read(c, r.Now) },
		})
	}
	return names
}

// labelCallVar returns the variable that represents label(key) or has(key).
func labelCallVar(fn, key string) exprVar {
	n := exprVar{name: fmt.Sprintf("%s(%q)", fn, key), typ: typeString, isIdentity: true, rarelyChanges: true, isCall: true}
	n.stringValue = func(_ *Request, c *node.Member) string {
		value, _ := c.Label(key)
		return value
	}
	if fn == hasFuncName {
		n.typ = typeBool
		n.boolValue = func(_ *Request, c *node.Member) bool {
			_, has := c.Label(key)
			return has
		}
	}
	return n
}

// statCallVar returns the variable that represents stat(name). It is constant within a snapshot.
func statCallVar(name string) exprVar {
	return exprVar{
		name: fmt.Sprintf("%s(%q)", statFuncName, name), typ: typeNumber, isCall: true,
		numberValue: func(_ *Request, c *node.Member) float64 { return pushedStat(c, name) },
	}
}

// pushedStat returns the member's named custom statistic, or NaN if none was pushed.
func pushedStat(m *node.Member, name string) float64 {
	if v, ok := m.Pushed(name); ok {
		return v
	}
	return math.NaN()
}

func zoneOf(_ *Request, c *node.Member) string {
	if c.Node == nil {
		return ""
	}
	return c.Node.Zone
}

// exprTypes returns the type environment for the expr library.
func exprTypes(names []exprVar) types.Map {
	all := types.Map{}
	for _, n := range names {
		switch n.typ {
		case typeBool:
			all[n.name] = types.Bool
		case typeNumber:
			all[n.name] = types.Float64
		case typeString:
			all[n.name] = types.String
		}
	}
	all[labelFuncName] = types.TypeOf(func(string) string { return "" })
	all[hasFuncName] = types.TypeOf(func(string) bool { return false })
	all[statFuncName] = types.TypeOf(func(string) float64 { return 0 })
	return all
}
