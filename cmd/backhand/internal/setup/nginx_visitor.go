package setup

import (
	"fmt"
	"maps"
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
real_ip_recursive on;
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

// packagedSnippets are the files of nginx's packages that pass on the scheme and port. An edit would
// make the package manager hold back updates, and nginx cannot override a header that they set. So
// the sites get edited copies, whose names end in copySuffix.
var packagedSnippets = []string{"proxy_params", "fastcgi_params", "fastcgi.conf", "fastcgi-php.conf", "scgi_params", "uwsgi_params"}

const copySuffix = ".backhand"

// nginxEdit changes one http block.
type nginxEdit struct {
	*nginxTree
	origin  localOrigin
	http    nginxNode
	servers []nginxNode     // those at the origin
	targets map[string]bool // the variables from which the address of the next connection is built
	copies  map[string]int  // the source of each copy, by its path
	users   map[int]bool    // the files that get one of the public variables
}

func passVisitorInNginx(files *configFiles, o localOrigin) error {
	t, err := parseNginxTree(*files)
	if err != nil {
		return err
	}
	blocks := t.httpBlocks() // nginx allows only one
	if len(blocks) == 0 {
		return nil
	}
	e := &nginxEdit{nginxTree: t, origin: o, http: blocks[0], copies: map[string]int{}, users: map[int]bool{}}
	e.servers = t.serversAt(e.http, o)
	for _, server := range e.servers {
		if err := e.trustAgent(server); err != nil {
			return err
		}
	}
	e.findTargets()
	var missingMaps []string
	if len(e.servers) > 0 && e.replaceVariables(e.http.file, e.http.Children, 0) {
		missingMaps = e.completeMaps()
	}
	for _, path := range slices.Sorted(maps.Keys(e.copies)) {
		if text := files.open(path); *text == "" {
			*text = "# A copy by 'backhand setup', with the visitor's scheme and port.\n" + e.editedText(e.copies[path])
		}
	}
	for _, source := range e.copies {
		clear(e.edits[source])
		delete(e.users, source)
	}
	// Maps in a file of their own stay defined when any other file is restored.
	dropIn := e.findDropIn()
	if dropIn == "" && len(missingMaps) > 0 {
		delete(e.users, e.http.file)
		if len(e.users) > 0 {
			return fmt.Errorf(`%s: the http block loads no directory for a new file: end it with "include conf.d/*.conf;"`, e.locate(e.http))
		}
		e.appendTo(e.http, missingMaps...)
	}
	for i, f := range t.files {
		*f.text = e.editedText(i)
	}
	if dropIn != "" && len(missingMaps) > 0 {
		text := files.open(dropIn)
		*text = appendParagraph(*text, missingMaps)
	}
	return nil
}

// findDropIn returns the path of a file for the maps, or "". A map must follow map_hash_bucket_size.
func (e *nginxEdit) findDropIn() (file string) {
	setsHashSize := func(n nginxNode) bool { return strings.HasPrefix(n.Name(), "map_hash_") }
	for i, d := range e.http.Children {
		switch {
		case slices.ContainsFunc(e.expand(e.http.file, e.http.Children[i:i+1], 0), setsHashSize):
			file = ""
		case d.Name() == "include" && file == "":
			file = e.files.findDropIn(firstArg(nginxNode{Directive: d}))
		}
	}
	return file
}

// trustAgent lets a server block take the client's address from the agent. It leaves other blocks
// alone, because they may be behind another proxy.
func (e *nginxEdit) trustAgent(server nginxNode) error {
	find := func(name string) (values []string, isOwn bool) {
		found := named(e.children(server), name)
		isOwn = len(found) > 0
		if !isOwn {
			found = named(e.children(e.http), name)
		}
		for _, n := range found {
			values = append(values, firstArg(n))
		}
		return values, isOwn
	}
	proxies, hasOwnList := find("set_real_ip_from")
	header, _ := find("real_ip_header")
	missing := e.origin.missingFrom(proxies)
	if len(header) > 0 && !strings.EqualFold(header[0], forwardedFor) {
		return fmt.Errorf("%s: the server takes the client's address from %s, which the agent does not send", e.locate(server), header[0])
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
	// A front on another host may trust its own 127.0.0.1 too. But with a list from the operator,
	// recursion also applies to the clients of other proxies, so it is added only where it is needed.
	if recursive, _ := find("real_ip_recursive"); len(recursive) == 0 && (len(proxies) == 0 || len(e.origin.proxies) > 0) {
		lines = append(lines, "real_ip_recursive on;")
	}
	if len(lines) > 0 {
		e.appendTo(server, lines...)
	}
	return nil
}

var nginxVariable = regexp.MustCompile(`\$\{?(\w+)`)

// findTargets sets e.targets.
func (e *nginxEdit) findTargets() {
	e.targets = map[string]bool{}
	all := e.descendants(e.http, 0)
	for known := -1; known < len(e.targets); {
		known = len(e.targets)
		for _, n := range all {
			if !e.buildsTarget(n) {
				continue
			}
			for _, m := range nginxVariable.FindAllStringSubmatch((*e.files[n.file].text)[n.Begin:n.End], -1) {
				e.targets["$"+m[1]] = true
			}
		}
	}
}

// buildsTarget reports whether the scheme and port in a directive are those of the next connection.
func (e *nginxEdit) buildsTarget(n nginxNode) bool {
	return strings.HasSuffix(n.Name(), "_pass") || (n.Name() == "set" && e.targets[firstArg(n)]) ||
		(n.Name() == "map" && e.targets[n.Words[len(n.Words)-1].Value])
}

var number = regexp.MustCompile(`\b\d+\b`)

// testsOwnPort reports whether a condition names a port that visitors do not use. It then tells the
// server's own listeners apart, and must keep $server_port.
func testsOwnPort(n nginxNode) bool {
	var values []string
	switch n.Name() {
	case "if":
		values = n.Args()
	case "map":
		for _, entry := range n.Children {
			values = append(values, entry.Name())
		}
	}
	return slices.ContainsFunc(number.FindAllString(strings.Join(values, " "), -1), func(port string) bool { return port != "80" && port != "443" })
}

// replaceVariables edits directives of a file, and reports whether they use one of the public
// variables afterwards.
func (e *nginxEdit) replaceVariables(file int, directives []*webconf.Directive, depth int) (usesOne bool) {
	for _, d := range directives {
		switch n := (nginxNode{d, file}); {
		case depth == webconf.MaxDepth, definedVariable(n) != "", e.buildsTarget(n):
		case n.Name() == "server" && !slices.Contains(e.servers, n):
		case n.Name() == "include":
			for _, i := range e.listIncluded(n) {
				usesOne = e.replaceVariables(i, e.parsed[i], depth+1) || usesOne
				e.includeCopy(n, i)
			}
		default:
			usesOne = e.replaceInWords(n) || usesOne
			usesOne = e.replaceVariables(file, n.Children, depth+1) || usesOne
		}
	}
	return usesOne
}

func (e *nginxEdit) replaceInWords(n nginxNode) (usesOne bool) {
	for i, w := range n.Words {
		old := (*e.files[n.file].text)[w.Begin:w.End]
		word := nginxConnectionVariable.ReplaceAllString(old, "${1}public_$2$3")
		if strings.Contains(old, "server_port") && testsOwnPort(n) {
			word = old
		}
		if i == 2 && w.Value == "http" && strings.HasSuffix(n.Name(), "_set_header") && strings.EqualFold(firstArg(n), forwardedProto) {
			word = "$public_scheme"
		}
		if word != old {
			e.edits[n.file][w.Begin], e.users[n.file] = textEdit{w.Begin, w.End, word}, true
		}
		usesOne = usesOne || strings.Contains(word, "$public_") || strings.Contains(word, "${public_")
	}
	return usesOne
}

// includeCopy points an include directive at a copy of its file, if that is the package's and would
// change.
func (e *nginxEdit) includeCopy(include nginxNode, file int) {
	path := firstArg(include)
	name := filepath.Base(path)
	if !e.users[file] || hasWildcard(path) || !slices.Contains(packagedSnippets, name) {
		return
	}
	w := include.Words[1]
	if before, after, ok := strings.CutLast((*e.files[include.file].text)[w.Begin:w.End], name); ok {
		e.edits[include.file][w.Begin], e.users[include.file] = textEdit{w.Begin, w.End, before + name + copySuffix + after}, true
		e.copies[e.files.resolve(path)+copySuffix] = file
	}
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

// completeMaps updates the maps that exist, and returns the lines of the others.
func (e *nginxEdit) completeMaps() (lines []string) {
	defined := map[string]nginxNode{}
	for _, n := range e.children(e.http) {
		defined[definedVariable(n)] = n
	}
	var entries []string
	agents, hasAgents := defined["$agent_scheme"]
	for _, address := range e.origin.agentAddresses() {
		if !hasAgents || len(named(e.children(agents), address)) == 0 {
			entries = append(entries, address+" $http_x_forwarded_proto;")
		}
	}
	if !hasAgents {
		lines = []string{
			"# The scheme and port that the visitor has used, if backhand has forwarded the request.",
			"map $realip_remote_addr $agent_scheme { " + strings.Join(entries, " ") + " }",
		}
	} else if len(entries) > 0 {
		e.appendTo(agents, entries...)
	}
	for _, m := range nginxMaps {
		switch n, isDefined := defined[m.variable]; {
		case !isDefined:
			lines = append(lines, m.text)
		case firstArg(n) == "$server_port": // it does not know the visitor's scheme
			e.edits[n.file][n.Begin] = textEdit{n.Begin, n.End, m.text}
		}
	}
	return lines
}
