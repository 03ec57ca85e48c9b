package setup

import (
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
)

// webServer describes how to edit a server's configuration. Ambiguous configurations are rejected.
type webServer struct {
	listFilesCommand  []string       // prints the names of the configuration files
	filePattern       *regexp.Regexp // extracts the names from that output
	configTestCommand []string
	configOptions     []string // the options with which its command line selects a configuration
	reloadSignal      syscall.Signal
	// scan adds the sites of a file to the inventory.
	scan func(text string, sites *siteInventory) error
	// rewrite edits a file to listen on the loopback ports and, if keep is set, still on the old
	// ones. It is nil if the server cannot be moved.
	rewrite func(text string, to ports, keep bool) (string, error)
	// passVisitor implements [serverEdit.passVisitor]. It changes nothing the second time.
	passVisitor func(files *configFiles, o localOrigin) error
	advice      string // the lines that passVisitor would add, in short
	// listSites returns the virtual hosts at an origin.
	listSites  func(files configFiles, o localOrigin) []webSite
	loopRemedy string // for an endless redirect to HTTPS
}

// configFile is a file of a web server. The first one is the main file.
type configFile struct {
	names []string // by which the server includes it
	text  *string
}

type configFiles []configFile

// open returns the text of a file. It adds an empty one if the configuration has none by that name.
func (all *configFiles) open(name string) *string {
	for _, f := range *all {
		if slices.Contains(f.names, name) {
			return f.text
		}
	}
	*all = append(*all, configFile{[]string{name}, new(string)})
	return (*all)[len(*all)-1].text
}

// resolve returns the absolute form of a path in an include directive.
func (all configFiles) resolve(path string) string {
	if filepath.IsAbs(path) {
		return filepath.Clean(path)
	}
	return filepath.Join(filepath.Dir(all[0].names[0]), path)
}

func hasWildcard(path string) bool { return strings.ContainsAny(path, "*?[") }

// findDropIn returns the path of a file for setup's own lines that an include directive would load,
// or "". Unlike an edit of the package's files, it does not hold back the package's updates.
func (all configFiles) findDropIn(pattern string) string {
	dir, name := filepath.Split(all.resolve(pattern))
	if hasWildcard(dir) || strings.Contains(dir, "$") || (name != "*" && name != "*.conf") {
		return ""
	}
	return dir + "backhand.conf"
}

// webServers is keyed by program name, which is also the name of the systemd unit.
var webServers = map[string]webServer{
	"nginx": {
		listFilesCommand:  []string{"nginx", "-T"},
		filePattern:       regexp.MustCompile(`(?m)^# configuration file (/.*):$`),
		configTestCommand: []string{"nginx", "-t"},
		configOptions:     []string{"-c", "-p", "-e"},
		reloadSignal:      syscall.SIGHUP,
		scan:              scanNginx,
		rewrite:           rewriteNginx,
		passVisitor:       passVisitorInNginx,
		advice:            nginxAdvice,
		listSites:         listNginxSites,
		loopRemedy:        "remove that redirect, or let its rule or the application test X-Forwarded-Proto",
	},
	"apache2": newApache("apache2ctl", rewriteApache),
	"httpd":   newApache("httpd", nil),
}

func newApache(program string, rewrite func(string, ports, bool) (string, error)) webServer {
	return webServer{
		listFilesCommand:  []string{program, "-t", "-D", "DUMP_INCLUDES"},
		filePattern:       regexp.MustCompile(`(?m)^ +\([*\d]+\) (/.*)$`),
		configTestCommand: []string{program, "-t"},
		configOptions:     []string{"-f", "-d", "-D"},
		reloadSignal:      syscall.SIGUSR1,
		scan:              scanApache,
		rewrite:           rewrite,
		passVisitor:       passVisitorInApache,
		advice:            apacheAdvice,
		listSites:         listApacheSites,
		loopRemedy:        "put 'RewriteCond %{HTTP:X-Forwarded-Proto} !=https' before its RewriteRule, remove that redirect, or let the application trust that header",
	}
}

// siteInventory describes the sites in a web server's configuration.
type siteInventory struct {
	names            []string // server names as written, including patterns
	httpsNames       []string // the names of sites on port 443
	certificateFiles []string

	// Only for nginx: the server names on port 80, and whether that port has a default_server.
	port80Names      []string
	hasPort80Default bool
}

// namesServedWith returns the names of the HTTPS sites that a certificate is for. It omits the
// certificate's extra names, such as a mail server's. If no site has one of its names, it belongs
// to a default site, and all names count.
func (s *siteInventory) namesServedWith(certificateNames []string) (names []string) {
	for _, name := range certificateNames {
		if matchesAnyName(s.httpsNames, name) {
			names = append(names, name)
		}
	}
	for _, name := range s.httpsNames { // for wildcard certificates
		name = strings.TrimPrefix(strings.ToLower(name), ".")
		if matchesAnyName(certificateNames, name) && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	if names == nil {
		return certificateNames
	}
	return names
}

func isHTTPSAddress(address string) bool {
	return address == "443" || strings.HasSuffix(address, ":443")
}

// ports holds the ports that replace 80 and 443. If https is 0, port 443 is not moved.
type ports struct{ http, https uint16 }

var (
	errRealIPConfigured = errors.New("it already reads the client address from a proxy, which " +
		"you must list in proxy.trusted_proxies")
	errClientCertificates = errors.New("it requests client certificates, which cannot pass " +
		"through the agent")
)

var endsInPort = regexp.MustCompile(`(^|:)\d+$|^unix:`)

// replacementFor returns the new port for a listen address, or 0 if it stays. A specific address is
// an error, because one loopback port would merge sites that were separate.
func (p ports) replacementFor(address string) (uint16, error) {
	old, port := "80", p.http
	if p.https != 0 && isHTTPSAddress(address) {
		old, port = "443", p.https
	}
	host, hasOldPort := strings.CutSuffix(address, ":"+old)
	switch {
	case address == old, hasOldPort && slices.Contains([]string{"*", "0.0.0.0", "[::]", "_default_"}, host):
		return port, nil
	case hasOldPort, strings.Contains(address, "$"), !endsInPort.MatchString(address):
		return 0, fmt.Errorf("%s is not clearly either port %s on all addresses or another port",
			address, old)
	}
	return 0, nil
}

// appendParagraph adds lines at the end of a file.
func appendParagraph(text string, lines []string) string {
	if text != "" {
		text += "\n"
	}
	return text + strings.Join(lines, "\n") + "\n"
}

func leadingWhitespace(line string) string {
	return line[:len(line)-len(strings.TrimLeft(line, " \t"))]
}

const forwardedFor, forwardedProto = "X-Forwarded-For", "X-Forwarded-Proto"

// isLoopbackNetwork reports whether a web server's trusted proxy can only be on this host.
func isLoopbackNetwork(text string) bool {
	network, ok := parseNetwork(text)
	const loopbackBits = 8
	return text == "localhost" || (ok && network.Addr().IsLoopback() && (network.IsSingleIP() || (network.Addr().Is4() && network.Bits() >= loopbackBits)))
}
