package setup

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

var (
	nginxToken      = regexp.MustCompile(`#.*|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|[;{}]|(?:\$\{\w+\}|\\.|[^\s;{}])+`)
	nginxServerPort = regexp.MustCompile(`(\$\{?)server_port\b`)
)

// nginxBlock is a file or a block in braces.
type nginxBlock struct {
	name       string // such as "server"; empty for a file
	directives []nginxDirective
	end        int // offset of the closing brace
}

type nginxDirective struct {
	name       string
	args       []string // not empty
	begin, end int      // offsets in the file
}

// parseNginx returns the file and all blocks in it. It omits directives without arguments.
func parseNginx(text string) []*nginxBlock {
	all := []*nginxBlock{{}}
	open := slices.Clone(all)
	var words []string
	begin := 0
	for _, at := range nginxToken.FindAllStringIndex(text, -1) {
		token, current := text[at[0]:at[1]], open[len(open)-1]
		switch {
		case token[0] == '#':
			continue
		case token == "{":
			b := &nginxBlock{name: strings.Join(words, " "), end: len(text)}
			all, open = append(all, b), append(open, b)
		case token == "}":
			if len(open) > 1 {
				current.end, open = at[0], open[:len(open)-1]
			}
		case token == ";":
			if len(words) > 1 {
				current.directives = append(current.directives, nginxDirective{words[0], words[1:], begin, at[1]})
			}
		default:
			if words = append(words, strings.Trim(token, `"'`)); len(words) == 1 {
				begin = at[0]
			}
			continue
		}
		words = nil
	}
	return all
}

func (b *nginxBlock) find(name string) []nginxDirective {
	return slices.DeleteFunc(slices.Clone(b.directives), func(d nginxDirective) bool { return d.name != name })
}

func (d nginxDirective) isDefaultServer() bool {
	return slices.Contains(d.args, "default_server") || slices.Contains(d.args, "default")
}

func scanNginx(text string, sites *siteInventory) {
	for _, b := range parseNginx(text) {
		var names []string
		for _, d := range b.find("server_name") {
			names = append(names, d.args...)
		}
		sites.names = append(sites.names, names...)
		for _, d := range b.find("ssl_certificate") {
			sites.certificateFiles = append(sites.certificateFiles, d.args[0])
		}
		for _, d := range b.find("listen") {
			if isHTTPSAddress(d.args[0]) {
				sites.httpsNames = append(sites.httpsNames, names...)
			}
			if port, _ := (ports{http: 80}).replacementFor(d.args[0]); port != 0 {
				sites.port80Names = append(sites.port80Names, names...)
				sites.hasPort80Default = sites.hasPort80Default || d.isDefaultServer()
			}
		}
	}
}

// textEdit replaces the bytes from begin to end.
type textEdit struct {
	begin, end int
	text       string
}

func rewriteNginx(text string, to ports, keep bool) (string, error) {
	// Applications build URLs from $server_port, as SERVER_PORT for example.
	text = nginxToken.ReplaceAllStringFunc(text, func(token string) string {
		if token[0] == '#' {
			return token
		}
		return nginxServerPort.ReplaceAllString(token, "${1}public_port")
	})
	var edits []textEdit
	for _, b := range parseNginx(text) {
		if err := b.checkMovable(to); err != nil {
			return "", err
		}
		listenEdits, err := b.moveListens(text, to, keep)
		if err != nil {
			return "", err
		}
		edits = append(edits, listenEdits...)
		if b.name == "http" { // at the end, because a map must follow map_hash_bucket_size
			edits = append(edits, textEdit{b.end, b.end, nginxPublicPortMap(to)})
		}
	}
	slices.SortFunc(edits, func(a, b textEdit) int { return cmp.Compare(a.begin, b.begin) })
	var out strings.Builder
	done := 0
	for _, e := range edits {
		out.WriteString(text[done:e.begin] + e.text)
		done = e.end
	}
	return out.String() + text[done:], nil
}

func nginxPublicPortMap(to ports) string {
	entries := fmt.Sprintf("\t\t%d 80;\n", to.http)
	if to.https != 0 {
		entries += fmt.Sprintf("\t\t%d 443;\n", to.https)
	}
	return "\n\t# The port to which the client connected.\n\tmap $server_port $public_port {\n" +
		"\t\tdefault $server_port;\n" + entries + "\t}\n"
}

func (b *nginxBlock) checkMovable(to ports) error {
	if b.name == "server" && len(b.find("listen")) == 0 {
		return errors.New("a server block has no listen directive, so it may use port 80")
	}
	for _, d := range b.directives {
		switch {
		case d.name == "set_real_ip_from", d.name == "real_ip_header":
			return errRealIPConfigured
		case d.name == "ssl_verify_client" && d.args[0] != "off" && to.https != 0:
			return errClientCertificates
		case d.name == "port_in_redirect" && d.args[0] != "off":
			return errors.New("port_in_redirect is on, so redirects would contain the new port")
		}
	}
	return nil
}

// moveListens replaces the block's listen directives for each moved port with a single one.
func (b *nginxBlock) moveListens(text string, to ports, keep bool) (edits []textEdit, err error) {
	byPort := map[uint16][]nginxDirective{}
	for _, d := range b.find("listen") {
		port, err := to.replacementFor(d.args[0])
		if err != nil {
			return nil, err
		}
		byPort[port] = append(byPort[port], d)
	}
	settings := []string{"set_real_ip_from 127.0.0.1;", "real_ip_header X-Forwarded-For;"}
	if len(b.find("port_in_redirect")) == 0 {
		settings = append(settings, "port_in_redirect off;")
		for _, d := range byPort[0] {
			if address := d.args[0]; len(byPort) > 1 && !strings.HasPrefix(address, "unix:") &&
				!strings.HasSuffix(":"+address, ":443") {
				return nil, fmt.Errorf("a server block also listens on %s, whose redirects would "+
					"lose their port: give that port its own block", address)
			}
		}
	}
	for _, port := range []uint16{to.http, to.https} {
		if port == 0 || len(byPort[port]) == 0 {
			continue
		}
		listen, err := mergeNginxListens(byPort[port], port, port == to.https)
		if err != nil {
			return nil, err
		}
		added := append([]string{listen}, settings...)
		for _, d := range byPort[port] {
			lines := added
			if keep {
				lines = append([]string{text[d.begin:d.end]}, added...)
			}
			indent := leadingWhitespace(text[strings.LastIndexByte(text[:d.begin], '\n')+1:])
			edits = append(edits, textEdit{d.begin, d.end, strings.Join(lines, "\n"+indent)})
			added, settings = nil, nil
		}
	}
	return edits, nil
}

// mergeNginxListens returns the loopback listen directive that replaces old.
func mergeNginxListens(old []nginxDirective, port uint16, isHTTPS bool) (string, error) {
	words := []string{"listen", fmt.Sprintf("127.0.0.1:%d", port)}
	for _, d := range old {
		for _, option := range d.args[1:] {
			switch option {
			case "default_server", "default":
				option = "default_server"
			case "ssl", "http2":
				if isHTTPS {
					break
				}
				fallthrough
			case "proxy_protocol", "udp", "quic":
				return "", fmt.Errorf("listen %s has the option %s", d.args[0], option)
			default:
				continue // socket options
			}
			if !slices.Contains(words, option) {
				words = append(words, option)
			}
		}
	}
	return strings.Join(words, " ") + ";", nil
}
