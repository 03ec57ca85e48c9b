package proxy

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/h2"
	"backhand/proxy/internal/hop"
	"backhand/proxy/internal/pool"
	"backhand/proxy/internal/urlpath"
)

// Site is all that a reload replaces. It does not change. Tries and times that are 0 have their defaults: [DefaultTries] and its like.
type Site struct {
	Routes  *Routes   // nil: none
	Origins []*Origin // this host's own, at most one a farm

	// StatusPath begins and ends with a slash. What is below it is answered by Status before any route is looked for,
	// and never handed on; so is the path without the slash at its end. "" or a nil Status: nothing is.
	StatusPath string
	Status     http.Handler
	// StatusUsers is an htpasswd file, as Users in [Rules], for what is below StatusPath. Only those in StatusAllow are asked for
	// their password, if that is not nil; the others are refused.
	StatusUsers string
	StatusAllow []netip.Prefix

	Listeners []Listener // a server that is not among them has no port for routes, and changes nothing
	HTTPSPort uint16     // at which clients are sent to https. 0: 443

	Trusted []netip.Prefix // proxies that are believed about their clients
	// ClientHeader names the header in which trusted proxies send the client's address, such as
	// CF-Connecting-IP. If a request has it, it replaces X-Forwarded-For.
	ClientHeader string
	// ClientIP has members told in the field Client-IP, too, who the client is: the address that is the client's in chains and
	// logs. What came in that field is replaced, also of a trusted proxy; over a hop it passes.
	ClientIP bool
	// Via has web servers, too, told in the field Via that the request came over us (RFC 9110, section 7.6.3). Many do not compress
	// then.
	Via bool
	// Cookie is that by which applications say where requests go. nil: they have no say in it, and no cookie is looked at.
	Cookie *Cookie

	Agents    Reach            // of other agents
	Physicals map[string]Reach // of a farm's physicals, by farm
	Protocols []string         // to which a connection may be upgraded. nil: [DefaultProtocols]

	// Tries is to how many members a request is sent at most, and how many may refuse it. Connections that fail do not
	// count: they may take as long as so many at Connect.
	Tries int
	// Connect is for how long a request waits for a connection, TLS included, before another member is asked. If there is none,
	// it waits for up to 4 s more; a server that is there, and busy, then has as long for TLS as for an answer.
	Connect time.Duration
	// ResponseHead is how long a member may take from the request's last byte to the response's head, and over each 64 KiB of
	// the request that it does not read at once.
	ResponseHead time.Duration
	ResponseIdle time.Duration // for which a member may pause in a response's body
	Total        time.Duration // from a request's head to the response's last byte. Default: no limit
	TunnelIdle   time.Duration // for which an upgraded connection may be silent in both directions

	ClientHead time.Duration // from a request's first byte to the end of its head
	KeepAlive  time.Duration // for which a connection waits for the next request
	// ClientIdle is how long a client may send nothing of a body that it announced, and how long it may take over each
	// part of a response, of at most 64 KiB. Not of upgraded connections.
	ClientIdle time.Duration

	MaxStreams int        // concurrent streams of an HTTP/2 connection. 0: DefaultMaxStreams
	MaxBody    int64      // bytes of a request's body. 0: no limit
	Limits     *h1.Limits // of heads, on both sides. nil: the defaults of package h1

	BufferDir   string // for the files of routes with [Rules.Buffer]. "": the system's temporary directory
	BufferMax   int64  // bytes on disk per body. 0: DefaultBufferMax
	BufferTotal int64  // bytes on disk in total. 0: DefaultBufferTotal
}

// site is a Site made ready.
type site struct {
	Site
	defaultOrigin    *Origin // serves requests without route; may be nil
	normalStatusPath string  // StatusPath as urlpath.Normal has it; "": there is no such page
	http2            h2.Limits
	agentLimits      h1.Limits         // of heads that come from them
	reachByFarm      map[string]*Reach // of physicals, by farm
	defaultReach     Reach             // of those of which nothing is said

	retainedFarms atomic.Pointer[map[string]*node.Farm] // see KeepFarms

	listeners []listener
	access    accessState

	hasHedges bool // some route enables hedging

	hiddenCookies  []string // see hiddenCookies
	filtersCookies bool     // not every cookie of a client goes to every member
}

// The defaults of a Site.
const (
	DefaultMaxStreams   = h2.DefaultStreams
	DefaultBufferMax    = 1 << 30
	DefaultBufferTotal  = 4 << 30
	DefaultTries        = 3
	DefaultConnect      = time.Second
	DefaultResponseHead = time.Minute
	DefaultResponseIdle = 10 * time.Minute
	DefaultTunnelIdle   = time.Hour
	DefaultClientHead   = 10 * time.Second
	// Longer than the 60 s for which nginx and the balancers of AWS keep theirs to us: none may be closed just as they send a
	// request on it, which they answer by 502. Each second more is paid for with the idle connections of browsers.
	DefaultKeepAlive  = 75 * time.Second
	DefaultClientIdle = time.Minute
)

// DefaultProtocols returns those to which a connection may be upgraded where a Site names none.
func DefaultProtocols() []string { return []string{"websocket"} }

func newSite(s *Site) *site {
	st := &site{Site: *s, listeners: newListeners(s)}
	st.ClientHeader = strings.ToLower(s.ClientHeader)
	st.BufferMax = cmp.Or(s.BufferMax, DefaultBufferMax)
	st.BufferTotal = cmp.Or(s.BufferTotal, DefaultBufferTotal)
	st.Tries = cmp.Or(s.Tries, DefaultTries)
	st.Connect = cmp.Or(s.Connect, DefaultConnect)
	st.ResponseHead = cmp.Or(s.ResponseHead, DefaultResponseHead)
	st.ResponseIdle = cmp.Or(s.ResponseIdle, DefaultResponseIdle)
	st.TunnelIdle = cmp.Or(s.TunnelIdle, DefaultTunnelIdle)
	st.ClientHead = cmp.Or(s.ClientHead, DefaultClientHead)
	st.KeepAlive = cmp.Or(s.KeepAlive, DefaultKeepAlive)
	st.ClientIdle = cmp.Or(s.ClientIdle, DefaultClientIdle)
	if st.Protocols == nil {
		st.Protocols = DefaultProtocols()
	}
	if s.Status != nil && s.StatusPath != "" {
		st.normalStatusPath = urlpath.Normal(s.StatusPath)
	}
	st.http2 = http2Limits(&st.Site)
	st.agentLimits = hop.HeaderLimits(s.Limits)
	st.reachByFarm = map[string]*Reach{}
	for farm, r := range s.Physicals {
		st.reachByFarm[farm] = &r
	}
	st.hasHedges = slices.ContainsFunc(s.Routes.list(), (*route).hedgingEnabled)
	st.hiddenCookies = hiddenCookies(s.Routes)
	st.filtersCookies = s.Cookie != nil || len(st.hiddenCookies) > 0
	for _, o := range s.Origins {
		if o.Default || len(s.Origins) == 1 {
			st.defaultOrigin = o
		}
	}
	return st
}

// origin returns our own origin for a farm, or nil.
func (s *site) origin(farm string) *Origin {
	for _, o := range s.Origins {
		if o.Farm == farm {
			return o
		}
	}
	return nil
}

// physicalsReach returns how those of a farm are reached.
func (s *site) physicalsReach(farm string) *Reach {
	if r := s.reachByFarm[farm]; r != nil {
		return r
	}
	return &s.defaultReach
}

// matchStatusPath reports whether the path belongs to the status page, in all its readings.
//
// The status path counts as a route where the readings of a path are compared. It is handed to the status page without its last
// slash too: who may see the page is asked before anybody is redirected to it.
func (s *site) matchStatusPath(path *urlpath.Path) (bool, error) {
	matches := s.isStatusPath(path.Normal)
	if other := path.Find(func(reading string, _ urlpath.Ways) bool { return s.isStatusPath(reading) != matches }); other != 0 {
		return false,
			failure.NewAmbiguousPath(other.Part(path.Raw), "only some interpretations "+
				"match the status page")
	}
	return matches, nil
}

// isStatusPath reports whether the path belongs to the status page, with or without the slash at its end.
func (s *site) isStatusPath(path string) bool {
	if s.normalStatusPath == "" {
		return false
	}
	path = urlpath.WithoutParameters(path)
	return strings.HasPrefix(path, s.normalStatusPath) || len(path)+1 == len(s.normalStatusPath) && strings.HasPrefix(s.normalStatusPath, path)
}

// serveStatusPage has the status page answer. That knows its path as the file has it, and gets it so, however it is spelt.
func (s *site) serveStatusPage(w http.ResponseWriter, r *http.Request) {
	path := urlpath.WithoutParameters(urlpath.Normal(r.URL.EscapedPath()))
	if rest, ok := strings.CutPrefix(path, s.normalStatusPath); ok {
		rest, _ = url.PathUnescape(rest) // which goes well: what is read was encoded anew
		path = s.StatusPath + rest
	}
	if path != r.URL.Path {
		u := *r.URL
		u.Path, u.RawPath = path, ""
		r = r.WithContext(r.Context())
		r.URL = &u
	}
	s.Status.ServeHTTP(w, r)
}

// KeepFarms has all requests for which the present site decides, now and later, choose from the farms of now where a later snapshot
// lacks them. It is called before a reload takes farms away: so the snapshot may know those of the next site before SetSite, and no
// request meets routes and farms that do not belong together.
func (h *Handler) KeepFarms() {
	retained := map[string]*node.Farm{}
	for _, f := range h.cfg.Snapshot().Farms {
		retained[f.Name] = f
	}
	h.site.Load().retainedFarms.Store(&retained)
}

// pruneRetainedFarms forgets the farms that the snapshot has: requests may stay for hours, and hold on to the site.
func (s *site) pruneRetainedFarms(snap *node.Snapshot) {
	if s == nil || s.retainedFarms.Load() == nil {
		return
	}
	retained := map[string]*node.Farm{}
	for name, f := range *s.retainedFarms.Load() {
		if snap.Farm(name) == nil {
			retained[name] = f
		}
	}
	s.retainedFarms.Store(&retained)
}

// Origin is a web server that this agent stands in front of, for one farm.
type Origin struct {
	Farm    string
	URL     *url.URL    // http://, https:// or h2c://host:port
	Meter   *node.Meter // never nil
	Default bool        // serves requests for which there is no route, where there are several origins

	// Ready says whether the origin is up, and if not, why. nil: it always is.
	Ready func() (ok bool, why string)
	// ConnectFailed is called when no connection to the origin could be made. It may be nil.
	ConnectFailed func()

	Reach Reach
}

// Reach says how connections to members of one kind are made and kept: to an origin, to the physicals of a farm, to
// other agents.
type Reach struct {
	TLS *tls.Config // of members whose scheme is https. nil: the system's roots, and the name in the member's address
	// ProxyProtocol is the version of the header that a connection begins with, to tell the member who the client is: 1
	// or 2; 0: none. Such a connection serves one client's connection only.
	ProxyProtocol int
	Conns         int           // connections to one member at once; over h2c, requests. 0: no limit
	Queue         time.Duration // for which a request waits until one is free. 0: DefaultQueue
	Idle          time.Duration // for which an unused connection is kept. 0: DefaultIdle, to other agents 30 s
}

// DefaultConns was the default of [Reach.Conns].
//
// Deprecated: Connections to members are not limited by default.
const DefaultConns = 1024

// The defaults of a Reach: 1 s and 4 s.
const (
	DefaultQueue = pool.DefaultQueue
	DefaultIdle  = pool.DefaultIdle
)

// downReason returns "" or why the origin is down.
func (o *Origin) downReason() string {
	if o.Ready == nil {
		return ""
	}
	ok, reason := o.Ready()
	if ok {
		return ""
	}
	return "origin down: " + cmp.Or(reason, "no reason given")
}

// Names knows where members are whose address is a name. Its methods may be called by any number of goroutines.
type Names interface {
	// Dial connects to host:port. dial makes a connection to one of the addresses of the host.
	Dial(ctx context.Context, addr string, dial func(ctx context.Context, addr string) (net.Conn, error)) (net.Conn, error)
	// Leads reports whether an address is still one of host:port. It does not wait.
	Leads(addr string, to netip.Addr) bool
}
