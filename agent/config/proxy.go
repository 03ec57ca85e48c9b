package config

import (
	"errors"
	"path"
	"slices"
	"strings"
	"time"

	"backhand/proxy"
	"backhand/proxy/h1"
)

// Proxy is the table [proxy]. The defaults come from packages proxy and h1.
type Proxy struct {
	// Site has only the settings of this table. An empty BufferDir stands for node.state_dir.
	proxy.Settings

	Drain         time.Duration // graceful shutdown timeout for requests in flight
	ShutdownDelay time.Duration // how long a stopping agent fails readiness but accepts requests

	NoCompareAccess bool // compare_access = false: other agents may have other access rules
	NoCompareRoutes bool // compare_routes = false: other agents may have other routes for a site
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
	x.Protocols = p.readUpgrade(s)

	x.Connect = s.Duration("connect", proxy.DefaultConnect, 10*time.Millisecond, time.Minute)
	x.ResponseHead = s.Duration("response_head", proxy.DefaultResponseHead, 100*time.Millisecond, day)
	x.ResponseIdle = s.Duration("response_idle", proxy.DefaultResponseIdle, 100*time.Millisecond, day)
	x.Total = s.Duration("total", 0, 0, day)
	x.TunnelIdle = s.Duration("tunnel_idle", proxy.DefaultTunnelIdle, time.Second, 7*day)

	x.ClientHead = s.Duration("client_head", proxy.DefaultClientHead, 100*time.Millisecond, time.Hour)
	x.ClientIdle = s.Duration("client_idle", proxy.DefaultClientIdle, 100*time.Millisecond, day)
	x.KeepAlive = s.Duration("idle", proxy.DefaultKeepAlive, time.Second, day)
	x.Drain = s.Duration("drain", 30*time.Second, 0, time.Hour)
	x.ShutdownDelay = s.Duration("shutdown_delay", 0, 0, time.Hour)

	x.MaxBody = s.Size("max_body", 0, 0, 1<<50)
	x.Limits = new(h1.Limits)
	x.Limits.Head = int(s.Size("max_head", h1.DefaultHead, 1<<10, maxHeaderBytesLimit))
	x.Limits.Fields = s.Integer("max_fields", h1.DefaultFields, 8, 4096)
	x.Limits.Line = int(s.Size("max_line", int64(min(h1.DefaultLine, x.Limits.Head)), 256, int64(x.Limits.Head)))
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
