package setup

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// This file lets Apache pass on the visitor's address, scheme and host name.

const apacheAdvice = `RemoteIPHeader X-Forwarded-For
RemoteIPInternalProxy 127.0.0.1
SetEnvIf X-Forwarded-Proto "^https$" HTTPS=on
and with ProxyPass: RequestHeader unset X-Forwarded-Host`

var (
	apacheSetsHTTPS = regexp.MustCompile(`(?i)^\s*SetEnv(If\w*\s.*X-Forwarded-Proto.*\sHTTPS=|\s+HTTPS\s+)"?on\b`)
	apacheProxies   = regexp.MustCompile(`(?i)^\s*(ProxyPass(Match)?\s.*\b(https?|balancer|wss?|h2c?)://|RewriteRule\s.*[\[,]P(roxy)?[\],])`)
	// apacheSetsScheme matches a line that always replaces the agent's scheme or port.
	apacheSetsScheme = regexp.MustCompile(`(?i)^\s*RequestHeader\s+set\s+"?X-Forwarded-(?:Proto|Port)"?\s+("[^"]*"|[^"\s]+)\s*$`)
)

// apacheScope is the main server, or a virtual host that the origin leads to.
type apacheScope struct {
	header    string // of mod_remoteip
	proxies   []string
	last      apacheLine // the last one with such a setting
	setsHTTPS bool
}

type apacheLine struct{ file, line int }

// apacheScan holds what a configuration does with the agent's requests.
type apacheScan struct {
	lines            [][]string        // of each file
	modules          map[string]string // paths by name
	main             apacheScope
	hosts            []*apacheScope
	listenFile       int      // -1 if the server does not listen at the origin
	includes         []string // the patterns in the main file
	serverRoot       string
	proxies          bool
	unsetsHost       bool
	linesWithAScheme []apacheLine
}

func passVisitorInApache(all *configFiles, o localOrigin) error {
	files := *all
	s := scanApacheOrigin(files, o)
	if s.listenFile < 0 {
		return nil
	}
	if s.modules["remoteip"] == "" { // its settings are in sections that do not apply
		s.main.header, s.main.proxies = "", nil
	}
	for _, scope := range append(s.hosts, &s.main) {
		if scope.header != "" && !strings.EqualFold(scope.header, forwardedFor) {
			return fmt.Errorf("%s:%d: the server takes the client's address from %s, which the agent does not send",
				files[scope.last.file].names[0], scope.last.line+1, scope.header)
		}
	}
	for _, host := range s.hosts {
		if missing := o.missingFrom(host.proxies); len(host.proxies) > 0 && len(missing) > 0 { // it replaces the main list
			line := &s.lines[host.last.file][host.last.line]
			*line += leadingWhitespace(*line) + "RemoteIPInternalProxy " + strings.Join(missing, " ") + "\n"
		}
	}
	isAgent := "%{CONN_REMOTE_ADDR} in {'" + strings.Join(o.agentAddresses(), "', '") + "'}"
	for _, at := range s.linesWithAScheme {
		line := &s.lines[at.file][at.line]
		text := strings.TrimRight(*line, " \t\r\n")
		*line = text + ` "expr=!(` + isAgent + `)"` + (*line)[len(text):]
	}
	for i, f := range files {
		*f.text = strings.Join(s.lines[i], "")
	}
	if added := s.listMissingLines(o, isAgent); len(added) > 0 {
		text := all.open(s.chooseFile(files))
		*text = appendParagraph(*text, append([]string{"# Take the visitor's address, scheme and host name from backhand."}, added...))
	}
	return nil
}

// chooseFile returns the file for the main server's lines: a drop-in where Debian or Red Hat keep
// such settings, or else the file that has the origin's port.
func (s *apacheScan) chooseFile(files configFiles) string {
	for _, pattern := range s.includes {
		if s.serverRoot != "" && !filepath.IsAbs(pattern) {
			pattern = filepath.Join(s.serverRoot, pattern)
		}
		file := files.findDropIn(pattern)
		dir := filepath.Dir(file)
		if _, err := os.Stat(dir); err == nil && slices.Contains([]string{"conf-enabled", "conf.d"}, filepath.Base(dir)) {
			return file
		}
	}
	return files[s.listenFile].names[0]
}

// isApacheHostAt reports whether the addresses of a <VirtualHost> may include the origin.
func isApacheHostAt(addresses []string, o localOrigin) bool {
	return slices.ContainsFunc(addresses, func(a string) bool { return o.isAt(a) || (!endsInPort.MatchString(a) && o.isAt(a+":*")) })
}

func scanApacheOrigin(files []configFile, o localOrigin) *apacheScan {
	s := &apacheScan{modules: map[string]string{}, listenFile: -1}
	for i, f := range files {
		s.lines = append(s.lines, slices.Collect(strings.Lines(*f.text)))
		scope := &s.main // nil in the virtual hosts of other addresses
		for n, line := range s.lines[i] {
			switch directive, args := splitApacheLine(line); {
			case directive == "</virtualhost":
				scope = &s.main
			case len(args) == 0, scope == nil:
			case directive == "<virtualhost":
				scope = nil
				if isApacheHostAt(args, o) {
					scope = new(apacheScope)
					s.hosts = append(s.hosts, scope)
				}
			default:
				s.scanLine(scope, apacheLine{i, n}, directive, args, o)
			}
		}
	}
	return s
}

func (s *apacheScan) scanLine(scope *apacheScope, at apacheLine, directive string, args []string, o localOrigin) {
	line := s.lines[at.file][at.line]
	switch scheme := apacheSetsScheme.FindStringSubmatch(line); {
	case directive == "loadmodule":
		s.modules[strings.TrimSuffix(args[0], "_module")] = args[len(args)-1]
	case directive == "listen" && o.isAt(args[0]) && s.listenFile < 0:
		s.listenFile = at.file
	case directive == "serverroot":
		s.serverRoot = args[0]
	case strings.HasPrefix(directive, "include") && at.file == 0 && scope == &s.main:
		s.includes = append(s.includes, args[0])
	case directive == "remoteipheader":
		scope.header, scope.last = args[0], at
	case strings.HasPrefix(directive, "remoteipinternalproxy"), strings.HasPrefix(directive, "remoteiptrustedproxy"): // or their lists
		scope.proxies, scope.last = append(scope.proxies, args...), at
	case directive == "requestheader" && len(args) > 1 && strings.EqualFold(args[0]+" "+args[1], "unset X-Forwarded-Host"),
		directive == "proxyaddheaders" && strings.EqualFold(args[0], "off"):
		s.unsetsHost = true
	case apacheSetsHTTPS.MatchString(line):
		scope.setsHTTPS = true
	case apacheProxies.MatchString(line):
		s.proxies = true
	case scheme != nil && !slices.Contains([]string{"https", "443"}, strings.Trim(scheme[1], `"`)):
		s.linesWithAScheme = append(s.linesWithAScheme, at)
	}
}

// holdsEverywhere reports whether the main server has a setting, or else each of its virtual hosts.
func (s *apacheScan) holdsEverywhere(has func(*apacheScope) bool) bool {
	return has(&s.main) || (len(s.hosts) > 0 && !slices.ContainsFunc(s.hosts, func(h *apacheScope) bool { return !has(h) }))
}

// listMissingLines returns the lines for the main server. isAgent is a condition for the agent's
// requests.
func (s *apacheScan) listMissingLines(o localOrigin, isAgent string) (lines []string) {
	add := func(module string, added ...string) {
		if s.modules[module] == "" {
			dir := filepath.Dir(cmp.Or(s.modules["authz_core"], "/usr/lib/apache2/modules/mod_authz_core.so"))
			lines = append(lines, "<IfModule !"+module+"_module>",
				fmt.Sprintf("\tLoadModule %s_module %s/mod_%[1]s.so", module, dir), "</IfModule>")
		}
		lines = append(lines, added...)
	}
	// Without a list of proxies, mod_remoteip trusts everybody.
	if s.modules["remoteip"] == "" || !s.holdsEverywhere(func(h *apacheScope) bool { return h.header != "" }) {
		add("remoteip", "RemoteIPHeader "+forwardedFor, "RemoteIPInternalProxy "+strings.Join(o.missingFrom(nil), " "))
	} else if missing := o.missingFrom(s.main.proxies); len(s.main.proxies) > 0 && len(missing) > 0 {
		add("remoteip", "RemoteIPInternalProxy "+strings.Join(missing, " "))
	}
	if !s.holdsEverywhere(func(h *apacheScope) bool { return h.setsHTTPS }) {
		add("setenvif", `SetEnvIfExpr "`+isAgent+` && req_novary('`+forwardedProto+`') == 'https'" HTTPS=on`)
	}
	if s.proxies && !s.unsetsHost { // mod_proxy would append the name a second time
		add("headers", `RequestHeader unset X-Forwarded-Host "expr=`+isAgent+`"`)
	}
	return lines
}
