package config

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"

	"backhand/gossip/node"
	"backhand/proxy/route"
)

// Listen configures a listener for HTTP requests.
type Listen struct {
	// Address is host:port, where an empty host means all addresses, or "unix:" and a socket path.
	// In the file, the host may be a go-sockaddr template that yields one address.
	Address string
	// Peers trusts hops from other agents. Default: true. Disable it on public addresses.
	Peers bool
	// Certificates, at most 1000, enable TLS 1.2 or later. They are selected by SNI, then by the
	// local address, and finally by the names of the first certificate. Among several matches, one
	// that is currently valid and that the client supports is preferred. Default: plain HTTP.
	Certificates []Certificate
	// Auto obtains certificates through [ACME] for route hosts that no certificate file covers.
	Auto bool
	// ProxyProtocol lists the networks that must send a PROXY protocol header (version 1 or 2);
	// others must not. On a Unix socket, a non-empty list applies to all clients. Default: none.
	ProxyProtocol []netip.Prefix
	// Connections limits concurrent connections, from 1 to 10,000,000; excess ones are closed.
	// Default: 80% of the file descriptor limit, as each uses one, or two with its backend.
	Connections int
	// ConnectionsPerAddress limits concurrent connections per client address, which is taken from
	// the PROXY header if there is one. Default: 0, no limit, because many users may share a NAT.
	ConnectionsPerAddress int
	// HTTP3 also serves HTTP/3, on the same port over UDP. It requires TLS. Default: false.
	HTTP3 bool
	// Mode sets the permissions of a Unix socket; connecting requires write access. Default: 0660.
	Mode fs.FileMode

	// NoClients is clients = false: only hops, agent traffic and the status path are accepted. That
	// is the default for an agent that exchanges beats, has no route, and steers no other balancer.
	NoClients bool
	// StatusAllow lists the networks that may open the status page here, besides [Status.Allow].
	StatusAllow []netip.Prefix
	// BehindTLS declares that TLS ends in front of the listener, so its requests count as https.
	BehindTLS bool
	// ToHTTPS redirects clients to HTTPS; see [proxy.Listener].
	ToHTTPS bool
	// MinTLS is the minimum TLS version. Zero means 1.2.
	MinTLS uint16
	// StrictSNI refuses the TLS handshake for a name or address that no certificate covers.
	StrictSNI bool
	// ClientCAs, if not nil, makes the listener request client certificates. Routes require them.
	ClientCAs *x509.CertPool
	ClientCA  string // path of the ClientCAs file
	// ResponseFields are header edits for all responses except the agent's own pages.
	ResponseFields []route.Field
}

// TLS reports whether the listener uses TLS.
func (l Listen) TLS() bool { return l.Auto || len(l.Certificates) > 0 }

// UnixPath returns the socket path and whether the listener is a Unix socket.
func (l Listen) UnixPath() (string, bool) { return strings.CutPrefix(l.Address, unixPrefix) }

// Key returns a normalized address that is equal for listeners that can use the same socket, such
// as ":80" and "[::]:80".
func (l Listen) Key() string {
	if _, isUnix := l.UnixPath(); isUnix {
		return l.Address
	}
	host, port, err := parseAddrPort(l.Address)
	switch {
	case err != nil:
		return l.Address
	case !host.IsValid():
		host = netip.IPv6Unspecified()
	}
	return netip.AddrPortFrom(host, port).String()
}

const (
	maxConnections    = 10000000
	maxSocketPath     = 107 // bytes; the kernel's limit
	defaultSocketMode = 0o660
)

// listener is a parsed listen address. For a Unix socket, host and port are zero.
type listener struct {
	text string
	host netip.Addr // the zero Addr means all addresses
	port uint16

	section   *section
	conf      Listen
	certLines []int    // line of each conf.Certificates
	onlyAuto  bool     // no certificate file is listed, not even an unusable one
	conflicts []string // the settings in which later entries differ
}

func (p *parser) readListeners(all []*section) {
	for _, key := range []string{"address", "certificates"} {
		p.None("listen").Get(key) // for the advice if the only [[listen]] header is missing
	}
	for _, s := range all {
		p.readListen(s)
	}
	for _, l := range p.listeners {
		p.warnExpiringCertificates(l.conf.Certificates, l.certLines)
		// Without a usable certificate, stay closed rather than serve plain HTTP.
		if l.conf.TLS() || !l.usesTLS() {
			p.cfg.Listen = append(p.cfg.Listen, l.conf)
		}
	}
}

func (p *parser) readListen(s *section) {
	before := len(p.cfg.Absent)
	text, ok := s.String("address", `":80"`)
	file, isUnix := cutUnixPrefix(text)
	p.hasUnixListener = p.hasUnixListener || isUnix
	l, certLines := p.readListenOptions(s)
	p.readListenPolicy(s, &l)
	s.ReportUnknownKeys()
	if !ok {
		if !s.Has("address") {
			s.ReportMissing("address", `":80"`)
		}
		return
	}
	l.Address = text
	if isUnix {
		l.Address = unixPrefix + file
	}
	read := listener{text: text, section: s, conf: l, certLines: certLines, onlyAuto: s.IsEmptyList("certificates")}
	if isUnix {
		ok = p.checkUnixListener(&read)
	} else {
		ok = p.checkTCPListener(&read)
	}
	if ok {
		read.conf.Address = p.addListener(read)
	}
	for i := range p.cfg.Absent[before:] {
		if x := &p.cfg.Absent[before+i]; x.Certificate {
			x.Listen = read.conf.Address
		}
	}
}

// readListenOptions reads the TLS certificates and the connection-level settings of a listener.
func (p *parser) readListenOptions(s *section) (_ Listen, certLines []int) {
	auto := removeAutoCertificate(s)
	certificates, certLines := p.readCertificates(s, auto)
	l := Listen{
		Peers:                 s.BoolOr("peers", true),
		Certificates:          certificates,
		Auto:                  auto,
		ProxyProtocol:         p.readNetworks(s, "proxy_protocol"),
		Connections:           s.Integer("connections", p.defaultConnections(), 1, maxConnections),
		ConnectionsPerAddress: s.Integer("connections_per_address", 0, 0, maxConnections),
		HTTP3:                 s.Bool("http3"),
		Mode:                  defaultSocketMode,
	}
	if s.Has("connections") && p.env.OpenFiles > 0 && l.Connections > p.env.OpenFiles {
		p.Warnf(s.LineOf("connections"), "listen.connections is %d, but this process is limited to "+
			"%d file descriptors: raise the limit (ulimit -n, LimitNOFILE), or use less than %d",
			l.Connections, p.env.OpenFiles, p.env.OpenFiles)
	}
	if text, ok := s.StringOr("mode", fmt.Sprintf("%#o", defaultSocketMode)); ok {
		mode, err := strconv.ParseUint(text, 8, 32)
		if err != nil || mode > 0o777 {
			p.Errorf(s.LineOf("mode"),
				`listen.mode is %q: use octal permissions as for chmod, from "0" to "0777"`, text)
		}
		l.Mode = fs.FileMode(mode)
	}
	return l, certLines
}

// checkHTTP3 reports the settings that HTTP/3 cannot work with.
func (p *parser) checkHTTP3(l *listener) {
	if !l.conf.HTTP3 {
		return
	}
	switch line := l.section.LineOf("http3"); {
	case l.port == 0:
		p.Errorf(line, "listen.http3 needs a UDP port, but the address is a Unix socket: remove it")
	case !l.usesTLS():
		p.Errorf(line, "listen.http3 applies only to a TLS listener: add certificates, or remove it")
	case len(l.conf.ProxyProtocol) > 0:
		p.Errorf(line, "listen.http3 cannot be combined with proxy_protocol, because QUIC has no PROXY "+
			"header and clients would have the proxy's address: remove one of them")
	}
}

// defaultConnections returns 80% of the file descriptor limit.
func (p *parser) defaultConnections() int {
	return min(max(p.env.OpenFiles/5*4, 1), maxConnections)
}

// checkUnixListener reports whether the socket path is valid.
func (p *parser) checkUnixListener(l *listener) bool {
	file, _ := l.conf.UnixPath()
	line := l.section.LineOf("address")
	if err := checkSocketPath(file); err != nil {
		p.Errorf(line, "listen.address is %q: %v", l.text, err)
		return false
	}
	l.conf.Address = unixPrefix + path.Clean(file)
	if l.conf.ConnectionsPerAddress > 0 && len(l.conf.ProxyProtocol) == 0 {
		p.Warnf(l.section.LineOf("connections_per_address"), "listen.connections_per_address has no "+
			"effect on a Unix socket, whose clients have no address: "+
			"remove it, or set proxy_protocol to receive their addresses")
	}
	return true
}

// checkTCPListener reports whether the TCP address is valid and local.
func (p *parser) checkTCPListener(l *listener) bool {
	line := l.section.LineOf("address")
	if !p.parseTCPAddress(l, line) {
		return false
	}
	if l.section.Has("mode") {
		p.Errorf(l.section.LineOf("mode"), "listen.mode applies only to Unix sockets: remove it")
	}
	return p.canListen("listen.address", line, l.text, *l)
}

// parseTCPAddress parses "host:port", where host may be a template.
func (p *parser) parseTCPAddress(l *listener, line int) (ok bool) {
	if isTemplate(l.text) {
		l.host, l.port, ok = p.resolveHostPort("listen.address", line, l.text)
		if ok {
			l.conf.Address = l.address()
		}
		return ok
	}
	var err error
	l.host, l.port, err = parseAddrPort(l.text)
	if err == nil {
		l.conf.Address = l.address()
		return true
	}
	_, noPort := parsePort(l.text)
	switch {
	case noPort == nil:
		err = fmt.Errorf(`%q has no colon: use ":%s" for all addresses of this host`, l.text, l.text)
	case path.IsAbs(l.text):
		err = fmt.Errorf("%q is a path: use %q for a Unix socket", l.text, unixPrefix+l.text)
	}
	p.Errorf(line, "listen.address: %v", err)
	return false
}

// address returns host:port in the form that net.Listen accepts.
func (l listener) address() string {
	if !l.host.IsValid() {
		return fmt.Sprintf(":%d", l.port)
	}
	return netip.AddrPortFrom(l.host, l.port).String()
}

// acceptsAddr reports whether l receives connections to a. [::] also accepts IPv4.
func (l listener) acceptsAddr(a netip.Addr) bool {
	switch {
	case l.port == 0:
		return false
	case !l.host.IsValid() || l.host == netip.IPv6Unspecified():
		return true
	case l.host.IsUnspecified():
		return a.Is4()
	}
	return l.host == a
}

// ownListenerFor returns the address of this agent's listener that u points to, or "".
func (p *parser) ownListenerFor(u *url.URL) string {
	if u == nil {
		return ""
	}
	for _, l := range p.listeners {
		if l.port == 0 && l.conf.Address == node.HostPort(u) {
			return l.text
		}
	}
	_, digits, _ := net.SplitHostPort(node.HostPort(u)) // u is already validated
	port, err := parsePort(digits)
	if err != nil {
		return ""
	}
	for _, a := range p.localAddrs(u.Hostname()) {
		for _, l := range slices.Concat(p.listeners, p.athenaListeners) {
			if l.port == port && l.acceptsAddr(a) {
				return l.text
			}
		}
	}
	return ""
}

// localAddrs returns the local addresses that a URL host refers to. It does not use DNS.
func (p *parser) localAddrs(host string) []netip.Addr {
	loopback := []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 0, 1}), netip.IPv6Loopback()}
	if a, err := netip.ParseAddr(host); err == nil {
		a = a.Unmap()
		switch {
		case a.IsUnspecified(): // the kernel treats it as loopback
			return loopback
		case p.env.isLocalAddr(a):
			return []netip.Addr{a}
		}
		return nil
	}
	switch {
	case strings.EqualFold(host, "localhost"):
		return loopback
	case strings.EqualFold(host, p.env.Hostname):
		out := loopback
		for _, i := range p.env.Interfaces {
			out = append(out, interfaceAddr(i))
		}
		return out
	}
	return nil
}

// Port returns the listener's port, or 0 for a Unix socket.
func (l Listen) Port() uint16 {
	_, port, _ := parseAddrPort(l.Address)
	return port
}

func (l listener) usesTLS() bool { return l.section.Has("certificates") }

// mayServeHTTPS reports whether requests can count as https without a trusted proxy's header.
func (l listener) mayServeHTTPS() bool {
	return l.usesTLS() || l.conf.BehindTLS || len(l.conf.ProxyProtocol) > 0
}

// readListenPolicy reads a listener's settings for redirects, headers, client access and TLS.
func (p *parser) readListenPolicy(s *section, l *Listen) {
	l.ToHTTPS = s.Enum("redirect", "", "https") != ""
	l.ResponseFields = p.readHeaderEdits(s, "response_headers")
	l.NoClients = !s.BoolOr("clients", p.takesClients)
	p.cfg.refusesClientsByDefault = p.cfg.refusesClientsByDefault || (l.NoClients && !s.Has("clients"))
	l.StatusAllow = p.readNetworks(s, "status_allow")
	l.BehindTLS = s.Bool("behind_tls")
	if l.BehindTLS && l.ToHTTPS {
		p.Warnf(s.LineOf("redirect"), "listen.redirect has no effect with behind_tls, because "+
			"requests count as https: move it to the listener for plain HTTP")
	}
	l.MinTLS = p.readMinTLS(s)
	l.StrictSNI = s.Bool("strict_sni")
	if file, ok := s.String("client_ca", `"/etc/backhand/clients.pem"`); ok {
		l.ClientCA, l.ClientCAs = file, p.readClientCAs(s, file)
	}
	if l.ToHTTPS && s.Has("certificates") {
		p.Errorf(s.LineOf("redirect"),
			"listen.redirect is set on a TLS listener: move it to the listener without certificates")
	}
	for _, key := range []string{"min_tls", "client_ca", "strict_sni"} {
		if s.Has(key) && !s.Has("certificates") {
			p.Errorf(s.LineOf(key),
				"listen.%s applies only to a TLS listener: add certificates, or remove it", key)
		}
	}
}

// readClientCAs loads listen.client_ca. An agent can start without the file; only the routes that
// require a client certificate then reject requests.
func (p *parser) readClientCAs(s *section, file string) *x509.CertPool {
	if _, err := p.env.ReadFile(file); err != nil && path.IsAbs(file) {
		p.reportUnreadable(s, "client_ca", file, err)
		return nil
	}
	return p.readCAFile(s, "client_ca", file)
}

func (p *parser) readMinTLS(s *section) uint16 {
	s.SetDefault("min_tls", "1.2")
	v := s.Get("min_tls")
	if v == nil {
		return 0
	}
	switch fmt.Sprint(v.Raw) {
	case "1.2":
		return tls.VersionTLS12
	case "1.3":
		return tls.VersionTLS13
	}
	p.Errorf(s.LineOf("min_tls"),
		`listen.min_tls is %s: use "1.2" or "1.3"; older versions are not supported`, v.Describe())
	return 0
}

// httpsPort computes [Config.HTTPSPort]. It includes listeners whose certificates are missing.
func (p *parser) httpsPort() uint16 {
	var ports []uint16
	for _, l := range p.listeners {
		if l.usesTLS() {
			ports = append(ports, l.port)
		}
	}
	if slices.Contains(ports, 443) {
		return 0
	}
	return cmp.Or(ports...)
}
