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

// Proxy configures retries, timeouts, size limits and trusted proxies. The defaults come from
// packages proxy and h1.
type Proxy struct {
	TrustedProxies []netip.Prefix // their X-Forwarded-* and Forwarded headers are kept
	Cloudflare     bool           // trusted_proxies has "cloudflare"; see [proxy.Site.Cloudflare]
	ClientHeader   string         // client address header of trusted proxies; "": X-Forwarded-For
	ClientIP       bool           // also send the Client-IP header (mod_athena's client-ip)
	Via            bool           // send Via to web servers too; many then stop compressing
	ReloadPage     bool           // in an overload, ask browsers at unknown addresses to reload
	Tries          int            // maximum number of members tried per request
	Upgrade        []string       // protocols allowed in Upgrade; empty allows none

	Connect      time.Duration // dial timeout, including the TLS handshake
	ResponseHead time.Duration // timeout from the end of the request to the response headers
	ResponseIdle time.Duration // maximum pause in a response body
	Total        time.Duration // timeout from request headers to end of response; 0: none
	TunnelIdle   time.Duration // idle timeout of an upgraded connection

	ClientHead time.Duration // timeout from a request's first byte to the end of its headers
	ClientIdle time.Duration // maximum pause of a client in sending a body or reading a response
	Idle       time.Duration // keep-alive timeout of client connections
	Drain      time.Duration // graceful shutdown timeout for requests in flight

	ShutdownDelay time.Duration // how long a stopping agent fails readiness but accepts requests

	MaxBody    int64 // request body bytes; 0: no limit
	MaxHead    int   // header bytes of a request or response
	MaxFields  int   // header lines of a request or response
	MaxLine    int   // bytes of a request line
	MaxStreams int   // concurrent streams of an HTTP/2 connection

	NoCompareAccess bool // compare_access = false: other agents may have other access rules
	NoCompareRoutes bool // compare_routes = false: other agents may have other routes for a site

	BufferDir   string // for the temporary files of buffered bodies. "": node.state_dir
	BufferMax   int64  // bytes on disk per body
	BufferTotal int64  // bytes on disk in total

	Responses *proxy.ResponseRules // error pages and compression; may be nil
}

// maxHeaderBytesLimit caps proxy.max_head, because every connection can hold that much memory.
const maxHeaderBytesLimit = 1 << 20

func (p *parser) readProxy(s *section) {
	const day = 24 * time.Hour
	x := &p.cfg.Proxy
	p.readTrustedProxies(s)
	x.ClientHeader = p.readClientHeader(s)
	x.ClientIP = s.Bool("client_ip")
	x.Via = s.Bool("via")
	x.ReloadPage = s.BoolOr("reload_page", true)
	x.NoCompareAccess = !s.BoolOr("compare_access", true)
	x.NoCompareRoutes = !s.BoolOr("compare_routes", true)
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
	x.ShutdownDelay = s.Duration("shutdown_delay", 0, 0, time.Hour)

	x.MaxBody = s.Size("max_body", 0, 0, 1<<50)
	x.MaxHead = int(s.Size("max_head", h1.DefaultHead, 1<<10, maxHeaderBytesLimit))
	x.MaxFields = s.Integer("max_fields", h1.DefaultFields, 8, 4096)
	x.MaxLine = int(s.Size("max_line", int64(min(h1.DefaultLine, x.MaxHead)), 256, int64(x.MaxHead)))
	x.MaxStreams = s.Integer("max_streams", proxy.DefaultMaxStreams, 1, 5000)

	x.BufferDir = p.readBufferDir(s)
	x.BufferMax = s.Size("buffer_max", proxy.DefaultBufferMax, 64<<10, 1<<50)
	x.BufferTotal = s.Size("buffer_total", proxy.DefaultBufferTotal, 64<<10, 1<<50)
	x.Responses = p.readResponseRules(s)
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

// Site returns a new Site with only the settings of the [proxy] table filled in.
func (x *Proxy) Site() *proxy.Site {
	return &proxy.Site{
		Trusted: x.TrustedProxies, ClientIP: x.ClientIP, Via: x.Via, Tries: x.Tries, Protocols: x.Upgrade,
		Connect: x.Connect, ResponseHead: x.ResponseHead, ResponseIdle: x.ResponseIdle, Total: x.Total, TunnelIdle: x.TunnelIdle,
		ClientHead: x.ClientHead, ClientIdle: x.ClientIdle, KeepAlive: x.Idle,
		MaxStreams: x.MaxStreams, ClientHeader: x.ClientHeader, Cloudflare: x.Cloudflare, ReloadPage: x.ReloadPage,
		BufferDir: x.BufferDir, BufferMax: x.BufferMax, BufferTotal: x.BufferTotal, Responses: x.Responses,
		MaxBody: x.MaxBody, Limits: &h1.Limits{Head: x.MaxHead, Fields: x.MaxFields, Line: x.MaxLine},
	}
}

func (p *parser) readClientHeader(s *section) string {
	const key, example = "real_ip_header", `"CF-Connecting-IP"`
	name, ok := s.String(key, example)
	name = strings.TrimSpace(name)
	usable := []h1.ID{h1.Unknown, h1.XForwardedFor, h1.XForwardedOther, h1.Forwarded}
	switch {
	case !ok:
	case name == "" || !isAlnumOr(name, "-") || !slices.Contains(usable, h1.IDOf(name)):
		p.Errorf(s.LineOf(key),
			"%s is %q: use Forwarded or a header that contains only addresses, such as %s",
			s.FullKey(key), name, example)
	case !s.Has("trusted_proxies"):
		p.Warnf(s.LineOf(key), "%s is accepted only from trusted proxies: add their networks to "+
			"proxy.trusted_proxies", s.FullKey(key))
	}
	return name
}

// readUpgrade reads the allowed Upgrade protocols. An empty list yields a non-nil slice.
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

// checkProtocol validates an Upgrade protocol name (RFC 9110, section 7.8).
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
