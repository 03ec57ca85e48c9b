package setup

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"backhand/cmd/backhand/internal/webconf"
)

// This file lets nginx pass on the visitor's address and scheme. nginx has no setting for the scheme,
// so maps define variables that replace those of its own connection.

const nginxAdvice = `set_real_ip_from 127.0.0.1;
real_ip_header X-Forwarded-For;
and use $http_x_forwarded_proto in place of $scheme`

// nginxConnectionVariable matches the variables from which applications build URLs.
var nginxConnectionVariable = regexp.MustCompile(`(\$\{?)(?:server_(port)|(scheme|https))\b`)

// nginxMaps follow the map for $agent_scheme. They use no pattern, which would reset the captures of
// a location.
var nginxMaps = []struct{ variable, text string }{
	{"$public_scheme", "map $agent_scheme $public_scheme { default $scheme; http http; https https; }"},
	{"$public_https", "map $public_scheme $public_https { https on; }"},
	{"$public_port", "map $agent_scheme $public_port { default $server_port; http 80; https 443; }"},
}

// nginxTree is a configuration whose includes can be followed, and the edits to its files.
type nginxTree struct {
	files  []configFile
	parsed [][]*webconf.Directive
	edits  []map[int]textEdit // by their offset, because a file can be included twice
}

// nginxNode is a directive in one of the files.
type nginxNode struct {
	*webconf.Directive
	file int
}

func passVisitorInNginx(files []configFile, o localOrigin) error {
	t := &nginxTree{files: files}
	for _, f := range files {
		directives, err := webconf.ParseNginx(*f.text)
		if err != nil {
			return fmt.Errorf("%s: %w", f.names[0], err)
		}
		t.parsed, t.edits = append(t.parsed, directives), append(t.edits, map[int]textEdit{})
	}
	for _, http := range named(t.expand(0, t.parsed[0], 0), "http") {
		isOrigin := false
		for _, server := range named(t.children(http), "server") {
			listens := named(t.children(server), "listen")
			if (len(listens) == 0 && o.port == 80) || slices.ContainsFunc(listens, func(d nginxNode) bool { return o.isAt(firstArg(d)) }) {
				isOrigin = true
				if err := t.trustAgent(http, server, o); err != nil {
					return err
				}
			}
		}
		if isOrigin && t.replaceVariables(http, 0) {
			t.defineVariables(http, o)
		}
	}
	for i, f := range files {
		var edits []textEdit
		for _, e := range t.edits[i] {
			edits = append(edits, e)
		}
		*f.text = applyEdits(*f.text, edits)
	}
	return nil
}

// expand returns the directives of a file, with those of the included files in place of each include.
func (t *nginxTree) expand(file int, directives []*webconf.Directive, depth int) (all []nginxNode) {
	for _, d := range directives {
		n := nginxNode{d, file}
		if d.Name() != "include" || depth == webconf.MaxDepth {
			all = append(all, n)
			continue
		}
		pattern := firstArg(n)
		if !filepath.IsAbs(pattern) {
			pattern = filepath.Join(filepath.Dir(t.files[0].names[0]), pattern)
		}
		matches := func(name string) bool {
			ok, _ := filepath.Match(filepath.Clean(pattern), filepath.Clean(name)) // nginx has accepted the pattern
			return ok
		}
		for i, f := range t.files {
			if i != file && slices.ContainsFunc(f.names, matches) {
				all = append(all, t.expand(i, t.parsed[i], depth+1)...)
			}
		}
	}
	return all
}

func (t *nginxTree) children(n nginxNode) []nginxNode { return t.expand(n.file, n.Children, 0) }

func named(all []nginxNode, name string) []nginxNode {
	return slices.DeleteFunc(all, func(n nginxNode) bool { return n.Name() != name })
}

func firstArg(n nginxNode) string {
	if len(n.Words) < 2 {
		return ""
	}
	return n.Words[1].Value
}

// appendTo adds lines at the end of a block.
func (t *nginxTree) appendTo(block nginxNode, lines ...string) {
	text := *t.files[block.file].text
	outer := leadingWhitespace(text[strings.LastIndexByte(text[:block.Begin], '\n')+1:])
	indent := outer + "\t"
	if len(block.Children) > 0 && block.Children[0].Line > block.Line {
		indent = leadingWhitespace(text[strings.LastIndexByte(text[:block.Children[0].Begin], '\n')+1:])
	}
	end := len(strings.TrimRight(text[:block.End-1], " \t\r\n"))
	added := "\n" + indent + strings.Join(lines, "\n"+indent)
	if !strings.Contains(text[end:block.End], "\n") {
		added += "\n" + outer
	}
	t.edits[block.file][end] = textEdit{end, end, added}
}

// trustAgent lets a server block take the client's address from the agent. It leaves other blocks
// alone, because they may be behind another proxy.
func (t *nginxTree) trustAgent(http, server nginxNode, o localOrigin) error {
	find := func(name string) (values []string, isOwn bool) {
		found := named(t.children(server), name)
		isOwn = len(found) > 0
		if !isOwn {
			found = named(t.children(http), name)
		}
		for _, n := range found {
			values = append(values, firstArg(n))
		}
		return values, isOwn
	}
	proxies, hasOwnList := find("set_real_ip_from")
	header, _ := find("real_ip_header")
	missing := o.missingFrom(proxies)
	if len(header) > 0 && !strings.EqualFold(header[0], forwardedFor) {
		return fmt.Errorf("%s:%d: the server takes the client's address from %s, which the agent does not send",
			t.files[server.file].names[0], server.Line, header[0])
	}
	if len(missing) > 0 && !hasOwnList {
		missing = append(missing, proxies...) // its list replaces the inherited one
	}
	var lines []string
	for _, address := range missing {
		lines = append(lines, "set_real_ip_from "+address+";")
	}
	if len(header) == 0 {
		lines = append(lines, "real_ip_header "+forwardedFor+";")
	}
	if len(lines) > 0 {
		t.appendTo(server, lines...)
	}
	return nil
}

// replaceVariables reports whether the block uses one of the public variables afterwards.
func (t *nginxTree) replaceVariables(block nginxNode, depth int) (usesOne bool) {
	for _, n := range t.children(block) {
		// The scheme in proxy_pass is that of the next connection.
		if definedVariable(n) != "" || strings.HasSuffix(n.Name(), "_pass") || depth == webconf.MaxDepth {
			continue
		}
		for i, w := range n.Words {
			old := (*t.files[n.file].text)[w.Begin:w.End]
			word := nginxConnectionVariable.ReplaceAllString(old, "${1}public_$2$3")
			if i == 2 && w.Value == "http" && strings.HasSuffix(n.Name(), "_set_header") && strings.EqualFold(firstArg(n), forwardedProto) {
				word = "$public_scheme"
			}
			if word != old {
				t.edits[n.file][w.Begin] = textEdit{w.Begin, w.End, word}
			}
			usesOne = usesOne || strings.Contains(word, "$public_") || strings.Contains(word, "${public_")
		}
		usesOne = t.replaceVariables(n, depth+1) || usesOne
	}
	return usesOne
}

// definedVariable returns the variable of this file that a directive defines, or "".
func definedVariable(n nginxNode) string {
	if n.Name() != "map" || len(n.Words) != 3 {
		return ""
	}
	if name := n.Words[2].Value; name == "$agent_scheme" || strings.HasPrefix(name, "$public_") {
		return name
	}
	return ""
}

// defineVariables adds the maps that are missing. They come last, because a map must follow
// map_hash_bucket_size.
func (t *nginxTree) defineVariables(http nginxNode, o localOrigin) {
	defined := map[string]nginxNode{}
	for _, n := range t.children(http) {
		defined[definedVariable(n)] = n
	}
	var entries, lines []string
	agents, hasAgents := defined["$agent_scheme"]
	for _, address := range o.agentAddresses() {
		if !hasAgents || len(named(t.children(agents), address)) == 0 {
			entries = append(entries, address+" $http_x_forwarded_proto;")
		}
	}
	if !hasAgents {
		lines = []string{
			"# The scheme and port that the visitor has used, if backhand has forwarded the request.",
			"map $realip_remote_addr $agent_scheme { " + strings.Join(entries, " ") + " }",
		}
	} else if len(entries) > 0 {
		t.appendTo(agents, entries...)
	}
	for _, m := range nginxMaps {
		switch n, isDefined := defined[m.variable]; {
		case !isDefined:
			lines = append(lines, m.text)
		case firstArg(n) == "$server_port": // it does not know the visitor's scheme
			t.edits[n.file][n.Begin] = textEdit{n.Begin, n.End, m.text}
		}
	}
	if len(lines) > 0 {
		t.appendTo(http, lines...)
	}
}
