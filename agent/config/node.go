package config

import (
	"net/netip"
	"path"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/hashicorp/go-sockaddr"

	"backhand/gossip/node"
)

// Node configures this agent's identity.
type Node struct {
	// Address is where peers reach this agent. It is written as host:port, prefixed by https:// for
	// TLS; host may be a go-sockaddr template. It is required with [[serve]] or gossip.send.
	// With [Config.Hosts], an empty host is this host's entry, and the default port is 80.
	Address netip.AddrPort
	TLS     bool
	// Name is displayed and matched by byHostname. At most 255 bytes. Default: the host name.
	Name string
	// Zone is the node's location, for byZone. At most 32 bytes. Default: none.
	Zone string
	// Labels are matched by byLabel and sorted by key. There are at most 16, with keys of 1 to 32
	// bytes, values of up to 32 bytes, and 480 bytes in total. Default: none.
	Labels []node.Label
	// Speed is the speed of one CPU relative to other hosts, up to 1e9. Default: 0, which measures
	// it at the first start.
	Speed float64
	// StateDir holds the node ID, boot number and control socket. Default: /var/lib/backhand if
	// writable. Otherwise it is "", the ID changes on every start, and there is no control socket.
	StateDir string
	// Identity verifies other agents that use TLS. They are dialed by IP address, so their
	// certificates must all contain ServerName or, without it, each agent's own address.
	Identity Identity
	// Obey lists the commands accepted from other nodes: "drain", "undrain", "ban", "unban". The
	// last two take effect only together. Default: none.
	Obey []string
	// AnnounceOnly makes 'backhand run' behave like 'backhand announce': the agent proxies nothing,
	// and Address is the web server's own address. Default: false.
	AnnounceOnly bool
}

const defaultStateDir = "/var/lib/backhand"

// maxSpeed is far above measured speeds, which are around 100.
const maxSpeed = 1e9

// maxStateDirLen leaves room for "/control.sock" within the 107-byte limit of a socket path.
const maxStateDirLen = 107 - len("/control.sock")

func (p *parser) readNode(s *section) {
	n := &p.cfg.Node
	n.AnnounceOnly = s.Bool("announce_only")
	if n.AnnounceOnly {
		p.forRun, p.announceOnly = false, true
	}
	if text, ok := s.String("address", `"10.58.4.1:80"`); ok {
		p.readNodeAddress(text)
	}
	name, named := p.readTemplatedString(s, "name", `"www1"`)
	n.Name = name
	switch {
	case !named:
		n.Name = p.env.Hostname
		if n.Name == "" && !p.Broken {
			p.Errorf(s.Line(), `cannot determine the host name: set [node] name = "www1"`)
		}
	case name == "" || len(name) > node.MaxName:
		p.Errorf(s.LineOf("name"), "node.name has %d bytes: use 1 to %d bytes", len(name),
			node.MaxName)
	}
	n.Zone, _ = p.readTemplatedString(s, "zone", `"rack1"`)
	if len(n.Zone) > node.MaxZone {
		p.Errorf(s.LineOf("zone"), "node.zone has %d bytes: the maximum is %d", len(n.Zone),
			node.MaxZone)
	}
	if v := s.Get("labels"); v != nil && v.IsList {
		p.cfg.Node.Labels = p.readLabelList(s)
	} else {
		p.readLabels(s.Section("labels"))
	}
	p.checkLabelsSize(s)
	n.Speed = s.PositiveFloat("speed", 0, maxSpeed)
	n.Identity = p.readTLSIdentity(s)
	p.readObey(s)
	p.readStateDir(s)
	s.ReportUnknownKeys()
}

func (p *parser) readObey(s *section) {
	for _, it := range s.Strings("obey", `"drain", "undrain"`) {
		if word := strings.ToLower(it.Text); slices.Contains([]string{"drain", "undrain", "ban", "unban"}, word) {
			p.cfg.Node.Obey = append(p.cfg.Node.Obey, word)
		} else {
			p.Errorf(it.Line, `node.obey has %q: choose among "drain", "undrain", "ban" and "unban"`, it.Text)
		}
	}
	switch {
	case p.cfg.Node.Obey == nil:
	case p.announceOnly:
		p.Warnf(s.LineOf("obey"),
			"node.obey has no effect on an announcing agent, which receives no commands: remove it")
	case !p.gossipTable.Has("keys"):
		p.Warnf(s.LineOf("obey"), "node.obey has no effect without keys to authenticate commands: "+
			"set gossip.keys on all hosts")
	case slices.Contains(p.cfg.Node.Obey, "ban") != slices.Contains(p.cfg.Node.Obey, "unban"):
		p.Warnf(s.LineOf("obey"), `node.obey has only one of "ban" and "unban", so this host ignores `+
			"the bans of other hosts: list both")
	}
}

// readNodeAddress parses node.address: "[https://]host:port", where host may be a template.
func (p *parser) readNodeAddress(text string) {
	n, line := &p.cfg.Node, p.nodeTable.LineOf("address")
	rest := text
	if scheme, suffix, _ := strings.Cut(text, "://"); strings.EqualFold(scheme, "http") || strings.EqualFold(scheme, "https") {
		n.TLS, rest = strings.EqualFold(scheme, "https"), strings.TrimSuffix(suffix, "/")
	}
	a, port, ok := p.resolveHostPort("node.address", line, rest)
	if ok && !a.IsValid() && p.hasHosts {
		a, ok = p.findOwnHost()
	}
	switch {
	case !ok:
	case !a.IsValid() || a.IsUnspecified():
		p.Errorf(line, "node.address %q has no specific host: "+
			"use the address at which peers reach this host, one of %s", text,
			formatInterfaces(p.env.Interfaces))
	case p.isSharedAddress(a):
		p.Errorf(line,
			"node.address %v is in addresses.shared, so it can move to another host: use one of %s",
			a, formatInterfaces(p.env.Interfaces))
	case !p.env.isLocalAddr(a):
		hint := ""
		isPublic := func(i sockaddr.IfAddr) bool { return node.IsPublicAddr(interfaceAddr(i)) }
		if a.Is4() && node.IsPublicAddr(a) && !slices.ContainsFunc(p.env.addrsOfFamily(true), isPublic) {
			hint = `; if a router translates that address, see "Hosts behind NAT" in cluster.md`
		}
		p.reportAbsentAddress("node.address", line, text,
			"node.address %v is not an address of this host: use one of %s%s", a,
			formatInterfaces(p.env.Interfaces), hint)
	case isLinkLocal(a):
		p.Errorf(line,
			"node.address %v is link-local, so other hosts cannot use it: use another address from %s",
			a, formatInterfaces(p.env.Interfaces))
	default:
		n.Address = netip.AddrPortFrom(a, port)
	}
}

func (p *parser) readStateDir(s *section) {
	n := &p.cfg.Node
	dir, ok := readPathSetting(s, "state_dir", defaultStateDir)
	s.SetDefault("state_dir", defaultStateDir)
	switch {
	case !s.Has("state_dir"):
		n.StateDir = defaultStateDir
		if err := p.env.Writable(n.StateDir); err != nil {
			n.StateDir = ""
			p.Warnf(s.Line(), "no state_dir: %v: the node ID changes on every start, and commands "+
				"cannot reach the running agent; set [node] state_dir to a writable directory", err)
		}
	case !ok:
	case !path.IsAbs(dir):
		p.Errorf(s.LineOf("state_dir"), "node.state_dir is %q: use an absolute path", dir)
	case len(dir) > maxStateDirLen:
		p.Errorf(s.LineOf("state_dir"),
			"node.state_dir has %d bytes: the maximum is %d, so that the control socket's path fits",
			len(dir), maxStateDirLen)
	default:
		n.StateDir = path.Clean(dir)
		if err := p.env.Writable(n.StateDir + "/."); err != nil { // "/." requires a directory
			p.Warnf(s.LineOf("state_dir"), "node.state_dir %q is not writable: %v: the node ID and "+
				"drain state may be lost on restart; give the agent's user write access, "+
				"and check that the disk is not full or read-only", dir, err)
		}
	}
}

// readLabels reads node.labels, a table with user-defined keys.
func (p *parser) readLabels(s *section) {
	if !s.Exists() {
		return
	}
	for _, key := range s.Keys() {
		value, ok := s.String(key, `"r1"`)
		if isTemplate(value) {
			value, ok = p.readTemplatedString(s, key, `"r1"`)
		}
		switch line := s.LineOf(key); {
		case !ok:
		case key == "" || len(key) > node.MaxLabel:
			p.Errorf(line, "%s has a label name of %d bytes: use 1 to %d bytes", s.Name(), len(key),
				node.MaxLabel)
		case !isAlnumOr(key, "._-"):
			p.Errorf(line,
				"%s has the label name %q: use only letters, digits, dots, hyphens and underscores",
				s.Name(), key)
		case len(value) > node.MaxLabel:
			p.Errorf(line, "%s has %d bytes: the maximum is %d", s.FullKey(key), len(value),
				node.MaxLabel)
		case !isPrintableWord(value):
			p.Errorf(line,
				"%s is %q: remove spaces and control characters, so that a chain can refer to it",
				s.FullKey(key), value)
		default:
			p.cfg.Node.Labels = append(p.cfg.Node.Labels, node.Label{Key: key, Value: value})
		}
	}
	if n := len(s.Keys()); n > node.MaxLabels {
		p.Errorf(s.Line(), "%s has %d labels: the maximum is %d", s.Name(), n, node.MaxLabels)
	}
}

func (p *parser) checkLabelsSize(s *section) {
	size := 0
	for _, l := range p.cfg.Node.Labels {
		size += len(l.Key) + len(l.Value)
	}
	if size > node.MaxLabelsSize {
		p.Errorf(s.LineOf("labels"), "%s has %d bytes of names and values: at most %d fit in a beat",
			s.FullKey("labels"), size, node.MaxLabelsSize)
	}
}

// isPrintableWord reports whether s can be used as one argument of a chain step.
func isPrintableWord(s string) bool {
	isInvalid := func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) }
	return utf8.ValidString(s) && strings.IndexFunc(s, isInvalid) < 0
}

// checkNode reports a missing node.address or gossip.accept if other settings require it.
func (p *parser) checkNode() {
	const address = `set [node] address = "10.58.4.1:80", where peers reach this host`
	const accept = `set accept = ["10.58.4.0/24"], the network of the other hosts`
	by := p.beatDestinationKey()
	line := p.gossipTable.LineOf(by)
	switch {
	case by == "":
	case !p.gossipTable.Has("accept"):
		p.Errorf(line, "gossip.%s requires gossip.accept, or all beats are dropped: %s", by, accept)
	case p.gossipTable.IsEmptyList("accept"):
		p.Errorf(p.gossipTable.LineOf("accept"),
			"gossip.accept is empty, so all beats would be dropped: %s", accept)
	}
	switch {
	case p.nodeTable.Has("address"):
	case by != "":
		p.Errorf(line, "gossip.%s requires node.address: %s", by, address)
	case len(p.serveTables) > 0:
		p.Errorf(p.serveTables[0].Line(), "[[serve]] requires node.address: %s", address)
	}
}

// warnUnreachableNode warns if no listener accepts hops at node.address.
func (p *parser) warnUnreachableNode() {
	n := p.cfg.Node
	if p.announceOnly || !n.Address.IsValid() || len(p.listeners) == 0 {
		return
	}
	line := p.nodeTable.LineOf("address")
	i := slices.IndexFunc(p.listeners, func(l listener) bool {
		return l.port == n.Address.Port() && l.acceptsAddr(n.Address.Addr())
	})
	if i < 0 {
		p.Warnf(line, "node.address %v has no [[listen]], so requests from peers would fail: "+
			`add [[listen]] address = ":%d"`, n.Address, n.Address.Port())
		return
	}
	l := p.listeners[i].conf
	switch hasTLS := l.TLS(); {
	case !l.Peers:
		p.Warnf(line, "node.address %v is [[listen]] %q, which has peers = false and rejects hops "+
			"from other nodes: remove peers, or point node.address to another listener", n.Address,
			l.Address)
	case hasTLS && !n.TLS:
		p.Warnf(line,
			"node.address %v is [[listen]] %q, which uses TLS: add https:// before the address",
			n.Address, l.Address)
	case !hasTLS && n.TLS && !p.listeners[i].section.Has("certificates"):
		p.Warnf(line, "node.address is https://%v, but [[listen]] %q has no certificates: "+
			"add them, or remove https://", n.Address, l.Address)
	}
}
