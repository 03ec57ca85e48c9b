package setup

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"backhand/cmd/backhand/internal/webconf"
)

// nginxBlock is a file or a block in braces.
type nginxBlock struct {
	name       string // such as "server"; empty for a file
	directives []*webconf.Directive
}

// listNginxBlocks returns the file and all blocks in it.
func listNginxBlocks(text string) ([]nginxBlock, error) {
	directives, err := webconf.ParseNginx(text)
	if err != nil {
		return nil, err
	}
	return appendNginxBlocks(nil, nginxBlock{directives: directives}), nil
}

func appendNginxBlocks(all []nginxBlock, b nginxBlock) []nginxBlock {
	all = append(all, b)
	for _, d := range b.directives {
		if d.IsBlock {
			all = appendNginxBlocks(all, nginxBlock{d.Name(), d.Children})
		}
	}
	return all
}

// find returns the block's statements that have the name and at least one argument.
func (b *nginxBlock) find(name string) []*webconf.Directive {
	return slices.DeleteFunc(slices.Clone(b.directives), func(d *webconf.Directive) bool {
		return d.IsBlock || len(d.Words) < 2 || d.Name() != name
	})
}

func isDefaultServer(d *webconf.Directive) bool {
	return slices.Contains(d.Args(), "default_server") || slices.Contains(d.Args(), "default")
}

func scanNginx(text string, sites *siteInventory) error {
	blocks, err := listNginxBlocks(text)
	if err != nil {
		return err
	}
	for _, b := range blocks {
		var names []string
		for _, d := range b.find("server_name") {
			names = append(names, d.Args()...)
		}
		sites.names = append(sites.names, names...)
		for _, d := range b.find("ssl_certificate") {
			sites.certificateFiles = append(sites.certificateFiles, d.Args()[0])
		}
		for _, d := range b.find("listen") {
			if isHTTPSAddress(d.Args()[0]) {
				sites.httpsNames = append(sites.httpsNames, names...)
			}
			if port, _ := (ports{http: 80}).replacementFor(d.Args()[0]); port != 0 {
				sites.port80Names = append(sites.port80Names, names...)
				sites.hasPort80Default = sites.hasPort80Default || isDefaultServer(d)
			}
		}
	}
	return nil
}

// textEdit replaces the bytes from begin to end.
type textEdit struct {
	begin, end int
	text       string
}

func rewriteNginx(text string, to ports, keep bool) (string, error) {
	blocks, err := listNginxBlocks(text)
	if err != nil {
		return "", err
	}
	var edits []textEdit
	for _, b := range blocks {
		if err := b.checkMovable(to); err != nil {
			return "", err
		}
		listenEdits, err := b.moveListens(text, to, keep)
		if err != nil {
			return "", err
		}
		edits = append(edits, listenEdits...)
	}
	return applyEdits(text, edits), nil
}

// applyEdits returns text with the edits, which must not overlap.
func applyEdits(text string, edits []textEdit) string {
	slices.SortFunc(edits, func(a, b textEdit) int { return cmp.Compare(a.begin, b.begin) })
	var out strings.Builder
	done := 0
	for _, e := range edits {
		out.WriteString(text[done:e.begin] + e.text)
		done = e.end
	}
	return out.String() + text[done:]
}

func (b *nginxBlock) checkMovable(to ports) error {
	if b.name == "server" && len(b.find("listen")) == 0 {
		return errors.New("a server block has no listen directive, so it may use port 80")
	}
	for _, d := range b.directives {
		switch {
		case d.IsBlock, len(d.Words) < 2:
		case d.Name() == "set_real_ip_from" && !isLoopbackNetwork(d.Args()[0]),
			d.Name() == "real_ip_header" && !strings.EqualFold(d.Args()[0], forwardedFor):
			return errRealIPConfigured
		case d.Name() == "ssl_verify_client" && d.Args()[0] != "off" && to.https != 0:
			return errClientCertificates
		case d.Name() == "port_in_redirect" && d.Args()[0] != "off":
			return errors.New("port_in_redirect is on, so redirects would contain the new port")
		}
	}
	return nil
}

// moveListens replaces the block's listen directives for each moved port with a single one.
func (b *nginxBlock) moveListens(text string, to ports, keep bool) (edits []textEdit, err error) {
	byPort := map[uint16][]*webconf.Directive{}
	for _, d := range b.find("listen") {
		port, err := to.replacementFor(d.Args()[0])
		if err != nil {
			return nil, err
		}
		byPort[port] = append(byPort[port], d)
	}
	var settings []string
	if len(b.find("port_in_redirect")) == 0 {
		settings = append(settings, "port_in_redirect off;")
		for _, d := range byPort[0] {
			if address := d.Args()[0]; len(byPort) > 1 && !strings.HasPrefix(address, "unix:") &&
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
				lines = append([]string{text[d.Begin:d.End]}, added...)
			}
			indent := leadingWhitespace(text[strings.LastIndexByte(text[:d.Begin], '\n')+1:])
			edits = append(edits, textEdit{d.Begin, d.End, strings.Join(lines, "\n"+indent)})
			added, settings = nil, nil
		}
	}
	return edits, nil
}

// mergeNginxListens returns the loopback listen directive that replaces old.
func mergeNginxListens(old []*webconf.Directive, port uint16, isHTTPS bool) (string, error) {
	words := []string{"listen", fmt.Sprintf("127.0.0.1:%d", port)}
	for _, d := range old {
		for _, option := range d.Args()[1:] {
			switch option {
			case "default_server", "default":
				option = "default_server"
			case "ssl", "http2":
				if isHTTPS {
					break
				}
				fallthrough
			case "proxy_protocol", "udp", "quic":
				return "", fmt.Errorf("listen %s has the option %s", d.Args()[0], option)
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
