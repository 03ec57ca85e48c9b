package convert

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"backhand/gossip/text/regex"
)

// nginxAssignments are the directives that assign to the variable in their first argument.
const nginxAssignments = "set set_* *_set"

var namedGroup = regexp.MustCompile(`\(\?P?[<'](\w+)[>']`)

// variableName returns the name in $name or ${name}. nginx ignores its case.
func variableName(reference string) string { return strings.ToLower(strings.Trim(reference, "${}")) }

// assignedValues maps a variable to the text that all its assignments have, or to varyingValue.
type assignedValues map[string]string

const varyingValue = "$"

// collect adds the assignments in d and its descendants.
func (a assignedValues) collect(d *directive) {
	d.containsFunc(func(e *directive) bool {
		if e.matches(nginxAssignments) {
			name, value := variableName(e.arg(0)), e.arg(1)
			// Equal texts with variables can still have different values.
			if old, found := a[name]; e.name != "set" || (found && (old != value || strings.Contains(value, "$"))) {
				value = varyingValue
			}
			a[name] = value
		}
		return false
	})
}

// findComputedVariables returns the variables that maps and captures define for all servers.
func findComputedVariables(http *directive) map[string]bool {
	names := map[string]bool{}
	http.containsFunc(func(d *directive) bool {
		if d.parent == http && d.matches("map geo split_clients") {
			names[variableName(d.arg(len(d.args)-1))] = true
		} else if d.parent == http && d.matches(nginxAssignments) {
			names[variableName(d.arg(0))] = true
		}
		for _, m := range namedGroup.FindAllStringSubmatch(d.name+" "+strings.Join(d.args, " "), -1) {
			names[variableName(m[1])] = true
		}
		return false
	})
	return names
}

// constants maps the variables that have the same value for every request to their set directives.
type constants map[string]*directive

// substituteConstants replaces the variables of a server whose values are certain.
func (n nginxConverter) substituteConstants(server *directive) {
	const scripts = "*_by_lua* js_* perl*" // they can assign to any variable
	if len(n.assigned) == 0 || server.contains(scripts) || n.httpBlock.findAll(scripts) != nil {
		return
	}
	// A subrequest shares the request's variables, and runs the server's assignments again.
	shared, uris := assignedValues{}, map[string]bool{}
	(&directive{children: append(n.httpBlock.findAll("auth_request mirror"), server)}).containsFunc(func(d *directive) bool {
		if d.matches("auth_request mirror") && d.arg(0) != "off" && !uris[d.arg(0)] {
			uris[d.arg(0)] = true
			shared.collect(nginxLocationFor(server, d.arg(0)))
		}
		return false
	})
	shared.collect(&directive{children: server.findAll("if " + nginxAssignments)})

	inherited := n.substituteInBlock(server, constants{}, n.assigned)
	server.containsFunc(func(d *directive) bool {
		if d.name == "location" {
			assigned := maps.Clone(shared)
			assigned.collect(&directive{children: d.findAll("if " + nginxAssignments)})
			for outer := d.parent; outer != server; outer = outer.parent {
				assigned.collect(&directive{children: outer.findAll("*_set")})
			}
			n.substituteInBlock(d, inherited, assigned)
		}
		return false
	})
}

// substituteInBlock substitutes constants in a server or location, without its nested locations.
// It returns the constants that hold after the block's rewrite phase.
func (n nginxConverter) substituteInBlock(block *directive, inherited constants, assigned assignedValues) constants {
	known := maps.Clone(inherited)
	mayBeSkipped := block.findAll("limit_except") != nil // other methods skip the rewrite phase
	for _, d := range block.findAll("set if return rewrite break") {
		d.containsFunc(func(e *directive) bool {
			known.substitute(e)
			mayBeSkipped = mayBeSkipped || e.name == "break" ||
				(e.name == "rewrite" && (e.arg(2) == "break" || e.arg(2) == "last"))
			return false
		})
		if name := variableName(d.arg(0)); d.name == "set" && !mayBeSkipped && !strings.Contains(d.arg(1), "$") &&
			assigned[name] != varyingValue && !n.computed[name] && name != "args" { // rewrite sets $args
			known[name] = d
		}
	}
	for _, d := range block.findAll("proxy_pass grpc_pass") {
		known.substitute(d)
	}
	forHeaders := known
	if block.name == "location" && block.findAll("location") != nil {
		forHeaders = inherited // nested locations inherit the headers, but not the assignments
	}
	for _, d := range block.findAll("*_set_header add_header") {
		forHeaders.substitute(d)
	}
	return known
}

// substitute replaces the constants in the argument of d in which nginx evaluates variables.
func (c constants) substitute(d *directive) {
	i := 1
	switch {
	case d.name == "if":
		d.expandedIf = ifWords(d)
		if words := d.expandedIf; len(words) == 3 && strings.HasSuffix(words[1], "=") {
			words[2] = c.expand(words[2])
		}
		if operand := d.expandedIf[0]; strings.HasPrefix(operand, "$") && c[variableName(operand)] != nil {
			d.expandedIf[0], d.hasConstants = c.expand(operand), true
		}
		return
	case d.matches("proxy_pass grpc_pass"), d.name == "return" && len(d.args) == 1:
		i = 0
	case !d.matches("set return rewrite *_set_header add_header"):
		return
	}
	old, text := d.arg(i), c.expand(d.arg(i))
	// nginx finds a rewrite's query, and decides whether it redirects, before it evaluates variables.
	redirects := d.arg(2) == "permanent" || d.arg(2) == "redirect"
	if d.name == "rewrite" && (strings.Count(text, "?") != strings.Count(old, "?") ||
		(!redirects && strings.Contains(text, "://"))) {
		return
	}
	if text != old {
		d.args[i], d.hasConstants = text, true
	}
}

// expand returns text with its constants replaced.
func (c constants) expand(text string) string {
	var remaining []string
	size := 0
	result := nginxVariable.ReplaceAllStringFunc(text, func(reference string) string {
		set := c[variableName(reference)]
		size += len(set.arg(1))
		if set == nil || size > maxExpandedSize {
			remaining = append(remaining, reference)
			return reference
		}
		set.setDefaultNote(NotNeeded, "its value is a constant")
		return set.arg(1)
	})
	if !slices.Equal(nginxVariable.FindAllString(result, -1), remaining) {
		return text // a value would extend the name of the variable before it
	}
	return result
}

// evaluateConstantIf returns the result of an if that tests a constant.
func evaluateConstantIf(d *directive) truth {
	switch words := ifWords(d); {
	case !d.hasConstants || strings.ContainsAny(words[0], "$\n"):
	case len(words) == 1:
		return truthOf(words[0] != "" && words[0] != "0")
	case len(words) != 3:
	case strings.HasSuffix(words[1], "=") && !strings.Contains(words[2], "$"):
		return truthOf((words[0] == words[2]) == (words[1] == "="))
	case strings.Contains(words[1], "~"):
		if re, err := regex.Compile(withIgnoreCase(words[2], strings.HasSuffix(words[1], "*"))); err == nil {
			return truthOf(re.MatchString(words[0]) == (words[1][0] == '~'))
		}
	}
	return isUnknown
}
