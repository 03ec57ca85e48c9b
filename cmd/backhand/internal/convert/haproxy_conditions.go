package convert

import (
	"regexp"
	"strings"
)

// truth is a value of three-valued logic, ordered so that min is AND and max is OR.
type truth int

const (
	isFalse truth = iota
	isUnknown
	isTrue
)

func (t truth) not() truth { return isTrue - t }

func truthOf(b bool) truth {
	if b {
		return isTrue
	}
	return isFalse
}

// conditionTerm matches an integer, or a predicate whose arguments need no further unquoting.
var conditionTerm = regexp.MustCompile(`^(?:-?(\d{1,9})|(\w+)\(([^()"'\\]*)\))`)

// evaluateHAProxyCondition evaluates the expression of .if or .elif. The result is unknown if it
// depends on HAProxy's build or environment, or cannot be parsed.
func evaluateHAProxyCondition(text string, env haproxyEnv) truth {
	if text == "" {
		return isFalse
	}
	p := conditionParser{rest: text, env: env}
	result := p.parseOr(0)
	if !p.failed && p.rest == "" {
		return result
	}
	return isUnknown
}

type conditionParser struct {
	rest   string
	env    haproxyEnv
	failed bool
}

func (p *conditionParser) accept(token string) (found bool) {
	p.rest, found = strings.CutPrefix(strings.TrimLeft(p.rest, " \t"), token)
	return found
}

func (p *conditionParser) parseOr(depth int) truth {
	result := isFalse
	for more := true; more; more = p.accept("||") {
		all := p.parseTerm(depth)
		for p.accept("&&") {
			all = min(all, p.parseTerm(depth))
		}
		result = max(result, all)
	}
	return result
}

func (p *conditionParser) parseTerm(depth int) truth {
	if depth < maxNestingDepth && p.accept("!") {
		return p.parseTerm(depth + 1).not()
	}
	if depth < maxNestingDepth && p.accept("(") {
		result := p.parseOr(depth + 1)
		p.failed = p.failed || !p.accept(")")
		return result
	}
	m := conditionTerm.FindStringSubmatch(p.rest)
	if m == nil {
		p.failed = true
		return isUnknown
	}
	p.rest = p.rest[len(m[0]):]
	switch args, v := strings.Split(m[3], ","), p.env.get(m[3]); {
	case m[1] != "":
		return truthOf(strings.Trim(m[1], "0") != "")
	case m[2] == "defined" && (v.certain || v.text != "") && !strings.HasPrefix(m[3], "."):
		return truthOf(v.text != "")
	case m[2] == "streq" && len(args) == 2:
		return truthOf(args[0] == args[1])
	case m[2] == "strneq" && len(args) == 2:
		return truthOf(args[0] != args[1])
	}
	return isUnknown
}
