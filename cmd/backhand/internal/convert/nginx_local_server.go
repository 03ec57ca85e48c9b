package convert

import (
	"slices"
	"strings"
	"time"

	"backhand/proxy"
)

// This file handles the locations that nginx keeps serving behind the agent.

// findInternalTargets returns the locations that nginx may use for a request that another location
// has matched, through try_files, index, error_page or rewrite.
func findInternalTargets(server scope) (targets []scope) {
	var fallbacks []string
	server[len(server)-1].containsFunc(func(d *directive) bool {
		if d.name == "try_files" {
			fallbacks = append(fallbacks, d.arg(len(d.args)-1))
		}
		return false
	})
	slices.Sort(fallbacks)
	var visit func(s scope)
	visit = func(s scope) {
		for _, d := range s[len(s)-1].findAll("location") {
			kind, path := parseLocation(d)
			i, _ := slices.BinarySearch(fallbacks, path)
			isFallback := i < len(fallbacks) && strings.HasPrefix(fallbacks[i], path)
			isProxied := d.findAll("proxy_pass grpc_pass") != nil
			if kind == "@" || (d.findAll("*_pass") != nil && (isFallback || !isProxied)) {
				targets = append(targets, s.with(d))
			}
			visit(s.with(d))
		}
	}
	visit(server)
	return targets
}

// applicationSettings returns the directives with a suffix, such as "_read_timeout", that apply to
// the *_pass directive of a location.
func applicationSettings(location scope, suffix string) []*directive {
	for _, pass := range location[len(location)-1].findAll("*_pass") {
		for _, block := range slices.Backward(location) {
			if found := block.findAll(strings.TrimSuffix(pass.name, "_pass") + suffix); found != nil {
				return found
			}
		}
	}
	return nil
}

func readTimeout(d *directive) time.Duration {
	if d == nil {
		return proxy.DefaultResponseHead
	}
	return parseDuration(d.arg(0), time.Second)
}

// longestReadTimeout returns the longest read timeout that one of the locations sets, or nil.
func longestReadTimeout(locations []scope) (longest *directive) {
	for _, s := range locations {
		for _, d := range applicationSettings(s, "_read_timeout") {
			if longest == nil || readTimeout(d) > readTimeout(longest) {
				longest = d
			}
		}
	}
	return longest
}

// findReadTimeout returns the directive that limits the wait for a location's response, or nil. If
// nginx may pass the request on to another location, the agent must wait as long as any of them.
func (n nginxConverter) findReadTimeout(s scope) *directive {
	own, in := s.findEffective("*_read_timeout"), s[len(s)-1]
	if in.name == "limit_except" {
		in = in.parent
	}
	mayPassOn := in.findAll("*_pass") == nil && s.findAll("root alias try_files") != nil
	if mayPassOn && n.internalTimeout != nil && readTimeout(n.internalTimeout) > readTimeout(own) {
		return n.internalTimeout
	}
	return own
}

// noteMovedVariables reports the directives that stay in nginx and read a variable that describes
// the agent's connection instead of the client's.
func (n nginxConverter) noteMovedVariables(targets []scope) {
	if !slices.ContainsFunc(n.site.rules, func(r *rule) bool { return r.viaLocalServer }) {
		return
	}
	var kept []*directive
	for _, r := range n.site.rules {
		if r.viaLocalServer {
			kept = append(kept, r.scope.findAll("add_header set try_files")...)
		}
	}
	for _, s := range targets {
		kept = append(kept, applicationSettings(s, "_param")...)
		kept = append(kept, applicationSettings(s, "_set_header")...)
		if in := s[len(s)-1]; in.matches("location/@*") {
			in.containsFunc(func(d *directive) bool { kept = append(kept, d); return false })
		}
	}
	hadTLS := slices.ContainsFunc(n.site.addresses, func(a siteAddress) bool {
		return slices.Contains(a.source.args, "ssl") || (n.listeners[a.addr] != nil && n.listeners[a.addr].usesTLS())
	})
	for _, d := range kept {
		for _, v := range nginxVariable.FindAllString(strings.Join(d.args, " "), -1) {
			if reason := movedVariableReason(strings.Trim(v, "${}"), hadTLS); reason != "" {
				d.addNote(Approximated, reason)
			}
		}
	}
}

// movedVariableReason says how a variable changes behind the agent, or returns "" if it does not.
func movedVariableReason(name string, hadTLS bool) string {
	switch {
	case name == "server_port":
		return "behind the agent, $server_port is nginx's new port: use $http_x_forwarded_port"
	case !hadTLS:
	case name == "scheme":
		return `behind the agent, $scheme is always "http": use $http_x_forwarded_proto`
	case name == "https":
		return "behind the agent, $https is empty, so the application does not see HTTPS: " +
			"set it from $http_x_forwarded_proto, as in applications.md"
	case strings.HasPrefix(name, "ssl_"):
		return "behind the agent, $" + name + " is empty: use request_headers to send what is needed"
	}
	return ""
}
