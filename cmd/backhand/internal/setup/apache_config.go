package setup

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

var apachePunctuation = strings.NewReplacer(">", " ", `"`, "")

// splitApacheLine returns a line's directive in lower case, and its arguments.
func splitApacheLine(line string) (directive string, args []string) {
	words := strings.Fields(apachePunctuation.Replace(line))
	if len(words) == 0 {
		return "", nil
	}
	return strings.ToLower(words[0]), words[1:]
}

func scanApache(text string, sites *siteInventory) error {
	inHTTPSSite := false
	for line := range strings.Lines(text) {
		switch directive, args := splitApacheLine(line); directive {
		case "<virtualhost", "</virtualhost":
			inHTTPSSite = slices.ContainsFunc(args, isHTTPSAddress)
		case "servername", "serveralias":
			sites.names = append(sites.names, args...)
			if inHTTPSSite {
				sites.httpsNames = append(sites.httpsNames, args...)
			}
		case "sslcertificatefile", "gnutlscertificatefile":
			sites.certificateFiles = append(sites.certificateFiles, strings.Join(args, " "))
		}
	}
	return nil
}

// trustsOnlyTheAgent reports whether a file's settings of mod_remoteip are those for an agent on
// this host. Without a list of proxies, the module trusts everybody.
func trustsOnlyTheAgent(text string) (hasList bool) {
	for line := range strings.Lines(text) {
		switch directive, args := splitApacheLine(line); {
		case !strings.HasPrefix(directive, "remoteip"), len(args) == 0:
		case directive == "remoteipheader" && strings.EqualFold(args[0], forwardedFor):
		case (directive == "remoteipinternalproxy" || directive == "remoteiptrustedproxy") &&
			!slices.ContainsFunc(args, func(a string) bool { return !isLoopbackNetwork(a) }):
			hasList = true
		default:
			return false
		}
	}
	return hasList
}

func rewriteApache(text string, to ports, keep bool) (string, error) {
	var out strings.Builder
	// Debian's ports.conf has a Listen 443 in each of two conditional sections.
	var movedInSection []uint16
	for line := range strings.Lines(text) {
		directive, args := splitApacheLine(line)
		if strings.HasPrefix(directive, "<") {
			movedInSection = nil
		}
		switch {
		case len(args) == 0:
		case strings.HasPrefix(directive, "remoteip") && !trustsOnlyTheAgent(text):
			return "", errRealIPConfigured
		case directive == "sslverifyclient" && !strings.EqualFold(args[0], "none") && to.https != 0:
			return "", errClientCertificates
		case directive == "usecanonicalphysicalport" && strings.EqualFold(args[0], "on"):
			return "", errors.New("UseCanonicalPhysicalPort is on, so redirects would contain the new port")
		case directive == "listen":
			port, err := to.replacementFor(args[0])
			switch {
			case err != nil:
				return "", err
			case port == 0, slices.Contains(movedInSection, port):
			case port == to.http:
				fmt.Fprintf(&out, "%sListen 127.0.0.1:%d\n", leadingWhitespace(line), port)
			default:
				fmt.Fprintf(&out, "%sListen 127.0.0.1:%d https\n", leadingWhitespace(line), port)
			}
			movedInSection = append(movedInSection, port)
			if port != 0 && !keep {
				continue
			}
		case directive == "<virtualhost":
			addresses, err := addVirtualHostAddresses(args, to)
			if err != nil {
				return "", err
			} else if len(addresses) > len(args) {
				line = leadingWhitespace(line) + "<VirtualHost " + strings.Join(addresses, " ") + ">\n"
			}
		}
		out.WriteString(line)
	}
	return out.String(), nil
}

// addVirtualHostAddresses appends the new ports to the addresses of a <VirtualHost>. The old ones
// stay, because a site without ServerName uses its first port in redirects and SERVER_PORT.
func addVirtualHostAddresses(old []string, to ports) ([]string, error) {
	addresses := slices.Clone(old)
	for _, a := range old {
		port, err := to.replacementFor(a)
		// These addresses match any port.
		if err != nil && !slices.Contains([]string{"*", "*:*", "_default_", "_default_:*"}, a) {
			return nil, err
		}
		if added := fmt.Sprintf("*:%d", port); port != 0 && !slices.Contains(addresses, added) {
			addresses = append(addresses, added)
		}
	}
	return addresses, nil
}
