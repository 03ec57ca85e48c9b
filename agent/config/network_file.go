package config

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"backhand/gossip/text/document"
	"backhand/gossip/text/human"
)

// networkFile is the result of reading a file of networks.
type networkFile struct {
	networks []netip.Prefix
	warnings []string // about single lines
	isBlank  bool     // it has not even a comment
	err      error
}

const (
	maxNetworkFileWarnings = 5
	// maxCheckedAddresses is the most single addresses that a file can have before it counts as a
	// generated list of hosts. Some hosts in such a list have an address that ends in .0.
	maxCheckedAddresses = 100
)

// readClientNetworks reads route.allow or route.deny, in which an entry that begins with a slash
// names a file of networks. ok is false if a file cannot be used, and the route must then refuse
// all clients. The result is nil only if the setting is absent.
func (p *parser) readClientNetworks(s *section, key string) (networks []netip.Prefix, ok bool) {
	s.Get(key)
	if !s.Has(key) {
		return nil, true
	}
	inline, files := splitNetworkFiles(s, key)
	networks, _ = p.parseNetworks(s.FullKey(key), inline)
	ok = true
	sources, hasBlankFile := fmt.Sprint(networks), false
	for _, it := range files {
		f := p.readNetworkFile(s.FullKey(key), it)
		hasBlankFile = hasBlankFile || f.isBlank
		sources += "\x00" + it.Text
		switch {
		case f.err != nil:
			ok = false
			a := Absent{What: s.FullKey(key) + " " + it.Text, Closes: "the route rejects all clients"}
			p.reportAbsent(it.Line, a, "%s: %v: correct the file or its path", s.FullKey(key), f.err)
		case networks == nil:
			networks = f.networks // shared, so that the proxy indexes a file only once
		default:
			// Routes with the same entries share the combined list too.
			if _, known := p.networkFiles[sources]; !known {
				p.networkFiles[sources] = networkFile{networks: slices.Concat(networks, f.networks)}
			}
			networks = p.networkFiles[sources].networks
		}
	}
	if networks == nil {
		networks = []netip.Prefix{}
	}
	if !ok || (key == "allow" && hasBlankFile && len(networks) == 0) {
		p.closeRule(len(p.cfg.Route), key) // of the route that is being read
	}
	return networks, ok
}

// splitNetworkFiles separates the entries of a list of networks from those that name a file.
func splitNetworkFiles(s *section, key string) (inline, files []document.Item) {
	for _, it := range s.Strings(key, `"10.58.4.0/24"`) {
		if strings.HasPrefix(it.Text, "/") {
			files = append(files, it)
		} else {
			inline = append(inline, it.Split()...)
		}
	}
	return inline, files
}

// readNetworkFile reads the file that an entry of the setting key names. A file is read once, and
// its warnings appear at the first entry that names it.
func (p *parser) readNetworkFile(key string, entry document.Item) networkFile {
	name := entry.Text
	f, known := p.networkFiles[name]
	if known {
		return f
	}
	content, err := p.env.ReadFile(name)
	text := string(human.Decode(content))
	switch {
	case err != nil:
		f.err = err
	case strings.TrimSpace(text) == "":
		f.isBlank = true
		p.warnAccess(entry.Line, fmt.Sprintf("%s: %s is empty, as after a failed download", key, name),
			"restore the file, or write a comment in it if it should list no networks")
	default:
		f = p.parseNetworkFile(name, text)
	}
	for _, w := range f.warnings {
		p.Warnf(entry.Line, "%s: %s", key, w)
	}
	p.networkFiles[name] = f
	return f
}

// parseNetworkFile reads one address or network per line. # and ; begin a comment. Messages quote
// only text that is an address, because the wrong file may hold secrets.
func (p *parser) parseNetworkFile(name, text string) (f networkFile) {
	var aboutAddresses []string
	number, addresses := 0, 0
	for line := range strings.Lines(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(text)) {
		number++
		line, _, _ = strings.Cut(line, "#")
		line, comment, _ := strings.Cut(line, ";")
		line = strings.TrimSpace(line)
		if line == "" {
			continue
		}
		n, err := parseNetwork(line)
		if err != nil {
			hint := networkHint(line)
			if isNetworkList(line) {
				hint = "put each on its own line, and write a netmask after a /"
			}
			return networkFile{err: fmt.Errorf("%s:%d is not an address or a network (%s)", name, number, hint)}
		}
		f.networks = append(f.networks, n)
		list := &f.warnings
		if n.IsSingleIP() {
			list, addresses = &aboutAddresses, addresses+1
		}
		if odd := p.describeOddNetwork("", line, n); odd != "" && len(*list) < maxNetworkFileWarnings {
			*list = append(*list, fmt.Sprintf("%s:%d has %s", name, number, odd))
		}
		if isNetworkList(comment) && len(f.warnings) < maxNetworkFileWarnings {
			f.warnings = append(f.warnings, fmt.Sprintf("%s:%d has an address after a semicolon, which "+
				"begins a comment: put it on its own line, or begin the comment with #", name, number))
		}
	}
	if addresses <= maxCheckedAddresses {
		f.warnings = append(f.warnings, aboutAddresses...)
	}
	f.networks = slices.Clip(f.networks)
	return f
}

// isNetworkList reports whether text has one or more networks and nothing else but separators.
func isNetworkList(text string) (found bool) {
	for word := range strings.FieldsFuncSeq(text, func(c rune) bool { return c <= ' ' || c == ',' || c == ';' }) {
		if _, err := parseNetwork(word); err != nil {
			return false
		}
		found = true
	}
	return found
}
