package convert

import (
	"slices"
	"strings"
)

// haproxyEnv is what a file reveals about HAProxy's environment. The converter's own environment is
// never read, because it may differ from the service's and may hold secrets.
type haproxyEnv struct {
	variables   map[string]envValue
	wasReset    bool // variables without an entry are unset, rather than unknown
	useDefaults bool // assume that the environment overrides no presetenv or ${NAME-default}
}

type envValue struct {
	text    string // "" if unset; HAProxy's setenv rejects empty values
	certain bool   // otherwise text, if any, is a default from presetenv
}

func (e haproxyEnv) get(name string) envValue {
	if v, ok := e.variables[name]; ok {
		return v
	}
	// HAProxy supplies these itself.
	builtIn := strings.HasPrefix(name, ".") || strings.HasPrefix(name, "HAPROXY_")
	return envValue{certain: e.wasReset && !builtIn}
}

// lookup returns the value of a variable. fallback is "-default", or "" if there is none.
func (e haproxyEnv) lookup(name, fallback string) (value string, known bool) {
	v := e.get(name)
	known = v.certain || (e.useDefaults && v.text+fallback != "")
	if v.text == "" {
		return strings.TrimPrefix(fallback, "-"), known
	}
	return v.text, known
}

// apply records the effect of setenv, presetenv, unsetenv or resetenv. certain is false if HAProxy
// may skip the directive.
func (e *haproxyEnv) apply(d *directive, certain bool) {
	names := d.args
	if d.matches("setenv presetenv") {
		names = []string{d.arg(0)}
	}
	switch old := e.get(d.arg(0)); {
	case slices.ContainsFunc(names, d.isUnresolved), !certain && d.name == "resetenv":
		*e = haproxyEnv{variables: map[string]envValue{}}
	case !certain || d.unresolved != "":
		for _, name := range names {
			e.variables[name] = envValue{}
		}
	case d.name == "setenv":
		e.variables[d.arg(0)] = envValue{d.arg(1), true}
	case d.name == "presetenv" && old.text == "":
		e.variables[d.arg(0)] = envValue{d.arg(1), old.certain}
	case d.name == "unsetenv":
		for _, name := range names {
			e.variables[name] = envValue{certain: true}
		}
	case d.name == "resetenv":
		kept := map[string]envValue{}
		for _, name := range names {
			kept[name] = e.get(name)
		}
		e.variables, e.wasReset = kept, true
	}
}

// isUnresolved reports whether a word of d has an environment variable with an unknown value.
func (d *directive) isUnresolved(word string) bool {
	return d.unresolved != "" && variableReference.MatchString(word)
}

func reasonUnresolved(d *directive) string {
	return "$" + d.unresolved + " depends on HAProxy's environment: write its value, or add setenv " +
		"at the start of the global section"
}

// mayUseDefaults reports whether a wrong value for d's variables cannot admit more clients.
func mayUseDefaults(d *directive) bool {
	if d.name == "bind" { // only in the port
		host, _, hasPort := strings.Cut(d.arg(0), ":${")
		return hasPort && !strings.ContainsAny(d.arg(0)[len(host)+1:], ":,") &&
			!d.isUnresolved(host) && !variableHidesRule(d)
	}
	return d.matches("server default-server timeout maxconn retries balance option/httpchk http-check")
}

// variableHidesRule reports whether an unknown variable could turn d into an access rule, or change
// the meaning of one elsewhere. splitHAProxyRule handles the variables of the rules themselves.
func variableHidesRule(d *directive) bool {
	switch {
	case d.unresolved == "":
		return false
	case d.name == "bind":
		for i := 1; i < len(d.args); i++ {
			if d.isUnresolved(d.args[i]) && d.args[i-1] != "crt" {
				return true
			}
		}
	case d.matches("acl stats tcp-re*"):
		return d.isUnresolved(d.arg(0))
	case d.matches("http-request/*-header http-request/replace-value"):
		return d.isUnresolved(d.arg(1))
	}
	return d.isUnresolved(d.name) || d.matches("defaults monitor-uri") || d.isUnresolved(d.argAfter("from"))
}

// reportUnresolvedVariables runs after conversion. It adds a remark for each variable that matters,
// and closes the section if the variable could hide an access rule.
func reportUnresolvedVariables(top *directive) {
	top.containsFunc(func(d *directive) bool {
		switch {
		case d.unresolved == "" || d.denyChecked:
		case d.isUnresolved(d.name) || d.name == "defaults": // it could start any section
			d.parent = top
			d.requireFailClosed(reasonUnresolved(d))
		case d.defaultNote != conversionNote{} && d.notes == nil && !d.matches("default-server mode"):
		case variableHidesRule(d):
			d.requireFailClosed(reasonUnresolved(d))
		case d.matches("acl *-base") || (!haproxyCanDeny(d) && !d.matches(haproxyIgnoredDirectives)):
			d.addNote(NotConverted, reasonUnresolved(d))
		}
		return false
	})
}
