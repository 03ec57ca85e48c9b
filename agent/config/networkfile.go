package config

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"backhand/agent/config/internal/document"
	"backhand/gossip/node"
)

// networkFile is the result of reading a file of networks.
type networkFile struct {
	networks []netip.Prefix
	err      error
}

// readClientNetworks reads route.allow or route.deny, in which an entry that begins with a slash
// names a file of networks. ok is false if a file cannot be used, and the route must then refuse
// all clients. The result is nil only if the setting is absent.
func (p *parser) readClientNetworks(s *section, key string) (networks []netip.Prefix, ok bool) {
	if s.Get(key); !s.Has(key) {
		return nil, true
	}
	var inline, files []document.Item
	for _, it := range s.Texts(key, `"10.58.4.0/24"`) {
		if strings.HasPrefix(it.Text, "/") {
			files = append(files, it)
		} else {
			inline = append(inline, it.Split()...)
		}
	}
	networks, _ = p.parseNetworks(s.Full(key), inline)
	ok = true
	for _, it := range files {
		f := p.readNetworkFile(it.Text)
		switch {
		case f.err != nil:
			ok = false
			a := Absent{What: s.Full(key) + " " + it.Text, Closes: "the route rejects all clients"}
			p.absent(it.Line, a, "%s: %v: correct the file or its path", s.Full(key), f.err)
		case networks == nil:
			networks = f.networks // shared, so that the proxy indexes a file only once
		default:
			networks = slices.Concat(networks, f.networks)
		}
	}
	if networks == nil {
		networks = []netip.Prefix{}
	}
	return networks, ok
}

func (p *parser) readNetworkFile(name string) networkFile {
	f, known := p.networkFiles[name]
	if known {
		return f
	}
	var text []byte
	if text, f.err = p.env.ReadFile(name); f.err == nil {
		f.networks, f.err = parseNetworkFile(name, text)
	}
	p.networkFiles[name] = f
	return f
}

// parseNetworkFile reads one address or network per line. # and ; begin a comment.
func parseNetworkFile(name string, text []byte) (networks []netip.Prefix, _ error) {
	lines := strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(node.PlainText(text)))
	number := 0
	for line := range strings.Lines(lines) {
		number++
		if i := strings.IndexAny(line, "#;"); i >= 0 {
			line = line[:i]
		}
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		n, err := prefix(line)
		if err != nil { // the line is not quoted, because the wrong file may hold secrets
			return nil, fmt.Errorf("%s:%d is not an address or a network such as 192.0.2.0/24", name, number)
		}
		networks = append(networks, n)
	}
	return slices.Clip(networks), nil
}
