package config

import (
	"fmt"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"time"

	"backhand/gossip/node"
)

// Mirror is another Athena API to which this agent forwards state updates and statistics.
type Mirror struct {
	To    *url.URL      // http or https URL without a trailing slash
	Every time.Duration // send interval, 500ms to 1h. Default: 2s
	// TokenFile holds the token to send. Other users must not have access to it. Default: none.
	TokenFile string
	Token     string // contents of TokenFile
	Identity  Identity
	Closed    bool // disabled because TokenFile is unreadable; see [Lenient]
}

const (
	exampleMirror = "http://10.58.4.2:4446/athena"
	maxMirrors    = 8

	defaultMirrorInterval = 2 * time.Second
	minMirrorInterval     = 500 * time.Millisecond
	maxMirrorInterval     = time.Hour
)

func (p *parser) readMirrors(all []*section) {
	if len(all) > maxMirrors {
		p.Errorf(all[maxMirrors].Line(), "[[mirror]] appears %d times: the maximum is %d", len(all),
			maxMirrors)
		return
	}
	for _, s := range all {
		m := Mirror{Every: s.Duration("every", defaultMirrorInterval, minMirrorInterval, maxMirrorInterval), Identity: p.readTLSIdentity(s)}
		kind := secretKind{noun: "token", examplePath: "/etc/backhand/mirror.token"}
		m.TokenFile = p.readSecretSetting(s, "token_file", kind, func(file string, text []byte) (err error) {
			m.Token, err = parseOneToken(file, text)
			return err
		})
		m.Closed = s.Has("token_file") && m.TokenFile == ""
		text, ok := s.String("to", strconv.Quote(exampleMirror))
		s.ReportUnknownKeys()
		switch {
		case !s.Has("to"):
			s.ReportMissing("to", strconv.Quote(exampleMirror))
			continue
		case !ok:
			continue
		}
		var err error
		m.To, err = ParseMirror(text)
		if err != nil {
			p.Errorf(s.LineOf("to"), "mirror.to: %v", err)
			continue
		}
		if p.checkMirror(s, &m) {
			p.cfg.Mirror = append(p.cfg.Mirror, m)
			p.mirrorLines = append(p.mirrorLines, s.LineOf("to"))
		}
	}
}

// ParseMirror parses the URL of a mirror target, including its path.
func ParseMirror(text string) (*url.URL, error) {
	u, err := url.Parse(text)
	invalid := func(problem string) (*url.URL, error) {
		return nil, fmt.Errorf("%.200q %s: use the URL of the other Athena API, "+
			"including its path, such as %q", text, problem, exampleMirror)
	}
	switch {
	case err != nil, len(text) > maxMirrorURLLen, strings.ContainsFunc(text, isControl):
		return invalid("is not a URL")
	case u.Scheme != "http" && u.Scheme != "https":
		return invalid("is neither http:// nor https://")
	case u.User != nil:
		return invalid("contains credentials (put the token in token_file instead)")
	case !isHost(u.Hostname()):
		return invalid("has no host")
	case u.Port() != "" && !isPort(u.Port()):
		return invalid("has a port outside 1 to 65535")
	case u.RawQuery != "" || u.ForceQuery || u.Fragment != "":
		return invalid("has a query or fragment")
	}
	return &url.URL{Scheme: u.Scheme, Host: strings.TrimSuffix(u.Host, ":"), Path: strings.TrimRight(u.Path, "/")}, nil
}

const maxMirrorURLLen = 1024

func isControl(r rune) bool { return r < ' ' || r == 0x7f }

func isPort(text string) bool {
	n, err := strconv.ParseUint(text, 10, 16)
	return err == nil && n > 0
}

// checkMirror checks m against the rest of the configuration and reports whether it is usable.
func (p *parser) checkMirror(s *section, m *Mirror) bool {
	line := s.LineOf("to")
	for i := range p.cfg.Mirror {
		if p.cfg.Mirror[i].To.String() == m.To.String() {
			p.ReportDuplicate(line, p.mirrorLines[i], "mirror.to %s appears twice: remove one", m.To)
			return false
		}
	}
	if by := p.ownAthenaListenerFor(m.To); by != "" {
		p.Errorf(line, "mirror.to %s points to this agent's own athena.listen %q: "+
			"use the URL of the other Athena API", m.To, by)
		return false
	}
	p.warnMirrorLag(s, m)
	if m.To.Scheme != "https" {
		for _, key := range []string{"ca", "server_name"} {
			if s.Has(key) {
				p.Warnf(s.LineOf(key),
					"%s has no effect, because mirror.to is not https://: remove it, or use https://",
					s.FullKey(key))
			}
		}
		if a, err := netip.ParseAddr(m.To.Hostname()); m.Token != "" && (err != nil || !a.IsLoopback()) {
			p.Warnf(s.LineOf("token_file"), "mirror.token_file: the token is sent unencrypted over "+
				"http: use https:// if the other Athena API is behind a TLS proxy, "+
				"or restrict access to that network")
		}
	}
	return true
}

// warnMirrorLag warns if statistics would reach the mirror target too late for expect_update.
func (p *parser) warnMirrorLag(s *section, m *Mirror) {
	for _, f := range p.cfg.Farm {
		for _, v := range f.Member {
			if v.ExpectUpdate > 0 && m.Every >= v.ExpectUpdate {
				p.Warnf(s.LineOf("every"), "mirror.every is %v, but statistics for %s are expected "+
					"within %v, so the mirror would usually consider it out of service: "+
					"shorten every until it plus the push interval is less than expect_update",
					m.Every, v.Name, v.ExpectUpdate)
				return
			}
		}
	}
}

// ownAthenaListenerFor returns the athena.listen address that u points to, or "".
func (p *parser) ownAthenaListenerFor(u *url.URL) string {
	addr, err := netip.ParseAddrPort(node.HostPort(u))
	if err != nil {
		return ""
	}
	for _, l := range p.athenaListeners {
		anywhere := !l.host.IsValid() || l.host.IsUnspecified()
		if l.port == addr.Port() && (l.host == addr.Addr() || (anywhere && p.env.isLocalAddr(addr.Addr()))) {
			return l.text
		}
	}
	return ""
}
