package setup

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// webServer describes how to edit a server's configuration. Ambiguous configurations are rejected.
type webServer struct {
	listFilesCommand  []string       // prints the names of the configuration files
	filePattern       *regexp.Regexp // extracts the names from that output
	configTestCommand []string
	// scan adds the sites of a file to the inventory.
	scan func(text string, sites *siteInventory)
	// rewrite edits a file to listen on the loopback ports and, if keep is set, still on the old
	// ones. It also makes the server trust X-Forwarded-For from the agent. Otherwise every client
	// would appear as 127.0.0.1 and could access local-only resources.
	rewrite func(text string, to ports, keep bool) (string, error)
}

// webServers is keyed by program name, which is also the name of the systemd unit.
var webServers = map[string]webServer{
	"nginx": {
		[]string{"nginx", "-T"},
		regexp.MustCompile(`(?m)^# configuration file (/.*):$`),
		[]string{"nginx", "-t"},
		scanNginx, rewriteNginx,
	},
	"apache2": {
		[]string{"apache2ctl", "-t", "-D", "DUMP_INCLUDES"},
		regexp.MustCompile(`(?m)^ +\([*\d]+\) (/.*)$`),
		[]string{"apache2ctl", "-t"},
		scanApache, rewriteApache,
	},
}

// siteInventory describes the sites in a web server's configuration.
type siteInventory struct {
	names            []string // server names as written, including patterns
	certificateFiles []string

	// Only for nginx: the server names on port 80, and whether that port has a default_server.
	port80Names      []string
	hasPort80Default bool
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
	if p.https != 0 && (address == "443" || strings.HasSuffix(address, ":443")) {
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

func leadingWhitespace(line string) string {
	return line[:len(line)-len(strings.TrimLeft(line, " \t"))]
}
