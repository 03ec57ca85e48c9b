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
	// rewrite edits a file to listen on the loopback port and, if keep is set, still on port 80. It
	// also makes the server trust X-Forwarded-For from the agent. Otherwise every client would
	// appear as 127.0.0.1 and could access local-only resources.
	rewrite func(text string, port uint16, keep bool) (string, error)
}

// webServers is keyed by program name, which is also the name of the systemd unit.
var webServers = map[string]webServer{
	"nginx": {[]string{"nginx", "-T"}, regexp.MustCompile(`(?m)^# configuration file (/.*):$`), []string{"nginx", "-t"}, rewriteNginx},
	"apache2": {
		[]string{"apache2ctl", "-t", "-D", "DUMP_INCLUDES"},
		regexp.MustCompile(`(?m)^ +\([*\d]+\) (/.*)$`),
		[]string{"apache2ctl", "-t"},
		rewriteApache,
	},
}

var errRealIPConfigured = errors.New(
	"it already reads the client address from a proxy, which you must list in proxy.trusted_proxies")

// isWildcardPort80 reports whether a listen address is port 80 on all addresses. Port 80 on a
// specific address is an error, because one loopback port would merge sites that were separate.
func isWildcardPort80(address string) (bool, error) {
	switch {
	case slices.Contains([]string{"80", "*:80", "0.0.0.0:80", "[::]:80", "_default_:80"}, address):
		return true, nil
	case strings.HasSuffix(address, ":80"), strings.Contains(address, "$"), !endsInPort.MatchString(address):
		return false, fmt.Errorf("%s is not clearly either port 80 on all addresses or another port",
			address)
	}
	return false, nil
}

var (
	endsInPort = regexp.MustCompile(`(^|:)\d+$|^unix:`)
	nginxToken = regexp.MustCompile(`#.*|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|[;{}]|(?:\$\{\w+\}|\\.|[^\s;{}])+`)
)

func rewriteNginx(text string, port uint16, keepPort80 bool) (string, error) {
	var out strings.Builder
	var words []string            // of the current directive
	begin, done := 0, 0           // offset of that directive; bytes of text copied to out
	moved := false                // the current server block already has its new port
	depth, noListenDepth := 0, -1 // brace depth; depth of a server block with no listen yet
	for _, at := range nginxToken.FindAllStringIndex(text, -1) {
		token := text[at[0]:at[1]]
		if token[0] == '#' {
			continue
		}
		if token != ";" && token != "{" && token != "}" {
			if words = append(words, strings.Trim(token, `"'`)); len(words) == 1 {
				begin = at[0]
			}
			continue
		}
		directive := words
		words = nil
		switch {
		case token == "{":
			if slices.Equal(directive, []string{"server"}) {
				moved, noListenDepth = false, depth
			}
			depth++
		case token == "}":
			if depth--; depth == noListenDepth {
				return "", errors.New("a server block has no listen directive, so it may use port 80")
			}
		case len(directive) == 0:
		case directive[0] == "set_real_ip_from", directive[0] == "real_ip_header":
			return "", errRealIPConfigured
		case directive[0] == "listen" && len(directive) > 1:
			noListenDepth = -1
			listen, err := rewriteNginxListen(directive[1:], port)
			if err != nil {
				return "", err
			} else if listen == "" {
				continue
			}
			var lines []string
			if keepPort80 {
				lines = append(lines, text[begin:at[1]])
			}
			if !moved {
				lines, moved = append(lines, listen, "set_real_ip_from 127.0.0.1;", "real_ip_header X-Forwarded-For;"), true
			}
			out.WriteString(text[done:begin] + strings.Join(lines, "\n"+leadingWhitespace(text[strings.LastIndexByte(text[:begin], '\n')+1:])))
			done = at[1]
		}
	}
	return out.String() + text[done:], nil
}

// rewriteNginxListen returns the replacement for a port 80 listen directive, or "" for others.
func rewriteNginxListen(arguments []string, port uint16) (string, error) {
	if isPort80, err := isWildcardPort80(arguments[0]); !isPort80 {
		return "", err
	}
	listen := fmt.Sprintf("listen 127.0.0.1:%d", port)
	for _, option := range arguments[1:] {
		switch option {
		case "default_server", "default":
			listen += " default_server"
		case "ssl", "http2", "proxy_protocol", "udp", "quic":
			return "", fmt.Errorf("port 80 has the option %s", option)
		}
	}
	return listen + ";", nil
}

func leadingWhitespace(line string) string {
	return line[:len(line)-len(strings.TrimLeft(line, " \t"))]
}

const apacheListenTemplate = `Listen 127.0.0.1:%d
<IfModule !remoteip_module>
	LoadModule remoteip_module /usr/lib/apache2/modules/mod_remoteip.so
</IfModule>
RemoteIPHeader X-Forwarded-For
RemoteIPInternalProxy 127.0.0.1
`

func rewriteApache(text string, port uint16, keepPort80 bool) (string, error) {
	var out strings.Builder
	moved := false
	for line := range strings.Lines(text) {
		words := strings.Fields(strings.NewReplacer(">", " ", `"`, "").Replace(line))
		switch {
		case len(words) < 2:
		case strings.HasPrefix(strings.ToLower(words[0]), "remoteip"):
			return "", errRealIPConfigured
		case strings.EqualFold(words[0], "Listen"):
			isPort80, err := isWildcardPort80(words[1])
			if err != nil {
				return "", err
			}
			if isPort80 && !moved {
				fmt.Fprintf(&out, apacheListenTemplate, port)
				moved = true
			}
			if isPort80 && !keepPort80 {
				continue
			}
		case strings.EqualFold(words[0], "<VirtualHost"):
			addresses, err := rewriteVirtualHostAddresses(words[1:], port, keepPort80)
			if err != nil {
				return "", err
			} else if addresses != nil {
				line = leadingWhitespace(line) + words[0] + " " + strings.Join(addresses, " ") + ">\n"
			}
		}
		out.WriteString(line)
	}
	return out.String(), nil
}

// rewriteVirtualHostAddresses returns the new addresses of a <VirtualHost>, or nil if unchanged.
func rewriteVirtualHostAddresses(old []string, port uint16, keepPort80 bool) (addresses []string, err error) {
	found := false
	for _, a := range old {
		isPort80, err := isWildcardPort80(a)
		// These addresses match any port.
		if err != nil && !slices.Contains([]string{"*", "*:*", "_default_", "_default_:*"}, a) {
			return nil, err
		}
		if found = found || isPort80; keepPort80 || !isPort80 {
			addresses = append(addresses, a)
		}
	}
	if !found {
		return nil, nil
	}
	return append(addresses, fmt.Sprintf("*:%d", port)), nil
}
