package config

import (
	"errors"
	"net/netip"
	"path"
	"slices"
	"strings"
	"time"

	"backhand/proxy"
	"backhand/proxy/h1"
)

// Proxy bounds attempts, waiting and sizes, and says whom to believe about clients. The defaults are those of
// packages proxy and h1.
type Proxy struct {
	TrustedProxies []netip.Prefix // whose X-Forwarded-* and Forwarded are passed on. Default: nobody's
	ClientHeader   string         // in which trusted proxies send the client's address; "": X-Forwarded-For
	ClientIP       bool           // members are told who the client is in the field Client-IP, too (mod_athena's client-ip)
	Via            bool           // web servers are sent our Via, too, upon which many do not compress
	Tries          int            // members that one request is offered to at most
	Upgrade        []string       // protocols that a connection may be upgraded to; empty: none

	Connect      time.Duration // to make a connection, TLS included
	ResponseHead time.Duration // from the request's last byte to the response's head
	ResponseIdle time.Duration // for which a member may pause in a response's body
	Total        time.Duration // from a request's head to the response's last byte. 0: no limit
	TunnelIdle   time.Duration // for which an upgraded connection may be silent

	ClientHead time.Duration // from a request's first byte to the end of its head
	ClientIdle time.Duration // for which a client may pause in a body, or not take a response
	Idle       time.Duration // for which a client's connection waits for the next request
	Drain      time.Duration // for which a stopping agent waits for requests under way

	MaxBody    int64 // bytes of a request's body. 0: no limit
	MaxHead    int   // bytes of a head, in both directions
	MaxFields  int   // field lines of a head
	MaxLine    int   // bytes of a request line
	MaxStreams int   // concurrent streams of an HTTP/2 connection

	NoCompareAccess bool // compare_access = false: other agents may have other access rules

	BufferDir   string // for the temporary files of buffered bodies. "": node.state_dir
	BufferMax   int64  // bytes on disk per body
	BufferTotal int64  // bytes on disk in total
}

const maxHeaderBytesLimit = 1 << 20 // bytes, the most that proxy.max_head may be: each connection may make us hold as much

func (p *parser) readProxy(s *section) {
	const day = 24 * time.Hour
	x := &p.cfg.Proxy
	x.TrustedProxies = p.readNetworks(s, "trusted_proxies")
	x.ClientHeader = p.readClientHeader(s)
	x.ClientIP = s.Bool("client_ip")
	x.Via = s.Bool("via")
	x.NoCompareAccess = !s.BoolOr("compare_access", true)
	x.Tries = s.Integer("tries", proxy.DefaultTries, 1, 16)
	x.Upgrade = p.readUpgrade(s)

	x.Connect = s.Duration("connect", proxy.DefaultConnect, 10*time.Millisecond, time.Minute)
	x.ResponseHead = s.Duration("response_head", proxy.DefaultResponseHead, 100*time.Millisecond, day)
	x.ResponseIdle = s.Duration("response_idle", proxy.DefaultResponseIdle, 100*time.Millisecond, day)
	x.Total = s.Duration("total", 0, 0, day)
	x.TunnelIdle = s.Duration("tunnel_idle", proxy.DefaultTunnelIdle, time.Second, 7*day)

	x.ClientHead = s.Duration("client_head", proxy.DefaultClientHead, 100*time.Millisecond, time.Hour)
	x.ClientIdle = s.Duration("client_idle", proxy.DefaultClientIdle, 100*time.Millisecond, day)
	x.Idle = s.Duration("idle", proxy.DefaultKeepAlive, time.Second, day)
	x.Drain = s.Duration("drain", 30*time.Second, 0, time.Hour)

	x.MaxBody = s.Size("max_body", 0, 0, 1<<50)
	x.MaxHead = int(s.Size("max_head", h1.DefaultHead, 1<<10, maxHeaderBytesLimit))
	x.MaxFields = s.Integer("max_fields", h1.DefaultFields, 8, 4096)
	x.MaxLine = int(s.Size("max_line", int64(min(h1.DefaultLine, x.MaxHead)), 256, int64(x.MaxHead)))
	x.MaxStreams = s.Integer("max_streams", proxy.DefaultMaxStreams, 1, 5000)

	x.BufferDir = p.readBufferDir(s)
	x.BufferMax = s.Size("buffer_max", proxy.DefaultBufferMax, 64<<10, 1<<50)
	x.BufferTotal = s.Size("buffer_total", proxy.DefaultBufferTotal, 64<<10, 1<<50)
	s.ReportUnknownKeys()
}

func (p *parser) readBufferDir(s *section) string {
	const key = "buffer_dir"
	dir, ok := readPathSetting(s, key, "/var/tmp")
	if !ok {
		return ""
	}
	if !path.IsAbs(dir) {
		p.Errorf(s.LineOf(key), "%s is %q: use an absolute path", s.FullKey(key), dir)
	} else if err := p.env.Writable(path.Join(dir, ".buffer")); err != nil {
		p.Warnf(s.LineOf(key), "%s %q is not writable: %v: give the agent's user write access",
			s.FullKey(key), dir, err)
	}
	return dir
}

// Site returns a site with all that [proxy] says, and nothing else yet.
func (x *Proxy) Site() *proxy.Site {
	return &proxy.Site{
		Trusted: x.TrustedProxies, ClientIP: x.ClientIP, Via: x.Via, Tries: x.Tries, Protocols: x.Upgrade,
		Connect: x.Connect, ResponseHead: x.ResponseHead, ResponseIdle: x.ResponseIdle, Total: x.Total, TunnelIdle: x.TunnelIdle,
		ClientHead: x.ClientHead, ClientIdle: x.ClientIdle, KeepAlive: x.Idle,
		MaxStreams: x.MaxStreams, ClientHeader: x.ClientHeader,
		BufferDir: x.BufferDir, BufferMax: x.BufferMax, BufferTotal: x.BufferTotal,
		MaxBody: x.MaxBody, Limits: &h1.Limits{Head: x.MaxHead, Fields: x.MaxFields, Line: x.MaxLine},
	}
}

func (p *parser) readClientHeader(s *section) string {
	const key, example = "real_ip_header", `"CF-Connecting-IP"`
	name, ok := s.String(key, example)
	name = strings.TrimSpace(name)
	usable := []h1.ID{h1.Unknown, h1.XForwardedFor, h1.XForwardedOther}
	switch {
	case !ok:
	case name == "" || !isAlnumOr(name, "-") || !slices.Contains(usable, h1.IDOf(name)):
		p.Errorf(s.LineOf(key),
			"%s is %q: use the name of a header that contains only addresses, such as %s",
			s.FullKey(key), name, example)
	case !s.Has("trusted_proxies"):
		p.Warnf(s.LineOf(key), "%s is accepted only from trusted proxies: add their networks to "+
			"proxy.trusted_proxies", s.FullKey(key))
	}
	return name
}

// readUpgrade reads the protocols that a connection may be upgraded to. An empty list is not nil.
func (p *parser) readUpgrade(s *section) []string {
	s.SetDefault("upgrade", proxy.DefaultProtocols())
	if !s.Has("upgrade") {
		return proxy.DefaultProtocols()
	}
	out := []string{}
	for _, it := range s.Strings("upgrade", `"websocket"`) {
		name := strings.ToLower(it.Text)
		switch err := checkProtocol(name); {
		case err != nil:
			p.Errorf(it.Line, "proxy.upgrade: %q: %v", it.Text, err)
		case slices.Contains(out, name):
			p.Errorf(it.Line, "proxy.upgrade has %q twice: remove one", it.Text)
		default:
			out = append(out, name)
		}
	}
	return out
}

// checkProtocol says what is wrong with the name of a protocol (RFC 9110, section 7.8).
func checkProtocol(name string) error {
	proto, version, hasVersion := strings.Cut(name, "/")
	const others = "!#$%&'*+-.^_`|~"
	switch {
	case proto == "" || !isAlnumOr(proto, others), hasVersion && (version == "" || !isAlnumOr(version, others)), len(name) > 64:
		return errors.New(`use a protocol name, such as "websocket"`)
	case proto == "h2c" || proto == "http" || proto == "tls":
		return errors.New("requests on such a connection would bypass the routes: remove it")
	}
	return nil
}
