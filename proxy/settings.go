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

	"backhand/candidacy"
	"backhand/gossip/admit"
	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/codec/stream"
	"backhand/proxy/internal/message/urlpath"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/routing/router"
	"backhand/proxy/internal/upstream/hop"
	"backhand/proxy/internal/upstream/pool"
	"backhand/proxy/route"
)

// Settings is the immutable configuration that a reload replaces. Zero values of Tries and the timeouts
// select defaults such as [DefaultTries].
type Settings struct {
	Routes  *Routes   // nil: none
	Origins []*Origin // the local origins, at most one per farm

	// StatusPath begins and ends with a slash. Status handles it, with or without the trailing
	// slash, and everything under it, before routing. "" or a nil Status disables the page.
	StatusPath string
	Status     http.Handler
	// Probe, if not nil, responds to "OPTIONS *" with the User-Agent "backhand-probe", from any client.
	Probe http.Handler
	// StatusUsers is an htpasswd file for the status page, like route.Rules.Users. If StatusAllow is not
	// nil, clients outside it are rejected without a password prompt.
	StatusUsers string
	StatusAllow []netip.Prefix

	// ListsAllNames says that the routes list every name by which visitors reach the site. Any other
	// name then gets the access rules of its farm's names, as an IP address always does.
	ListsAllNames bool

	Listeners []Listener // a server that is not listed has no port for routes, and no rules
	HTTPSPort uint16     // the port in redirects to https; 0: 443
	// NamedPages has, by farm, the targets that may have copies although no sitemap lists them.
	NamedPages map[string][]string
	// AwaitsCertificate reports whether HTTPS cannot work for a normalized name yet, which is then
	// not redirected. It may be nil.
	AwaitsCertificate func(name string) bool `json:"-"`

	Trusted []netip.Prefix // proxies whose forwarding headers are trusted
	// ClientHeader names the header in which trusted proxies send the client's address, such as
	// CF-Connecting-IP. If a request has it, it replaces X-Forwarded-For.
	ClientHeader string
	// Cloudflare limits the trust in [CloudflareNetworks], if Trusted has them, to the client's
	// address and scheme. Members then see a direct request from that client.
	Cloudflare bool
	// ClientIP sends the client's address in the Client-IP header, as mod_athena did. It replaces
	// any value from a client or trusted proxy, but not from a hop.
	ClientIP bool
	// Via adds a Via header to requests to web servers too (RFC 9110, section 7.6.3). Many then
	// stop compressing.
	Via bool
	// ReloadPage lets a browser at an unknown address show that it is one: after about a second in
	// a queue, it gets a page that reloads itself.
	ReloadPage bool
	// Cookie is the routing cookie with which applications direct requests. nil disables it.
	Cookie *Cookie
	// Cluster is the name of the cluster, which is a part of the names of its pins.
	Cluster string
	// UnpinnedFarms has the farms whose clients are not kept on the member with their session, except
	// on routes with [route.Rules.Sticky].
	UnpinnedFarms map[string]bool
	// SplitOverride returns the override for the route with a label, or nil. It is called for each
	// request to a route with a Split, and may be nil. An override applies only if the route's
	// Split allows it.
	SplitOverride func(route string) *SplitOverride `json:"-"`

	Tracing *Tracing // nil: no spans, and trace headers pass unchanged

	Agents    ConnSettings            // for connections to other agents
	Physicals map[string]ConnSettings // by farm
	Protocols []string                // allowed Upgrade protocols; nil: [DefaultProtocols]
	// UsesH2C says that some origin or physical has an h2c URL. [Room.StreamMemory] then admits a
	// request only if there is also memory for its stream to such a server.
	UsesH2C bool

	// Tries limits the members that a request is sent to, and separately those that may refuse it.
	// Failed dials do not count, but may take Tries times Connect in total.
	Tries int
	// Connect is the connect timeout, including TLS. With no other member to try, the request waits
	// up to 4 s more, and a busy server gets the response timeout for its TLS handshake.
	Connect time.Duration
	// ResponseHead is the timeout from the request's last byte to the response headers, and for the
	// member to read each 64 KiB of the request.
	ResponseHead time.Duration
	ResponseIdle time.Duration // idle timeout within a response body
	Total        time.Duration // from request headers to the last response byte; 0: no limit
	TunnelIdle   time.Duration // idle timeout of an upgraded connection, in both directions

	ClientHead time.Duration // timeout for the request headers, from their first byte
	KeepAlive  time.Duration // idle timeout between requests
	// ClientIdle is the timeout for each read of a request body, and for each write of up to 64 KiB
	// of a response. It does not apply to upgraded connections.
	ClientIdle time.Duration

	MaxStreams int        // concurrent streams of an HTTP/2 connection. 0: DefaultMaxStreams
	MaxBody    int64      // maximum request body size in bytes; 0: no limit
	Limits     *h1.Limits // for request and response headers; nil: the defaults of package h1

	Log *LogFields // if it is not nil, every Outcome has an ID and these fields

	Responses *route.ResponseRules // for all routes; may be nil
	// ForwardStatus is, by farm, the status for pages from its fallback URLs (see node.Forwards).
	ForwardStatus map[string]int
	// Fallbacks maps a farm to the farms that it or its members forward to. Only Bypasses uses it.
	Fallbacks map[string][]string

	BufferDir   string // for the files of route.Rules.Buffer; "": the temporary directory
	BufferMax   int64  // bytes on disk per body. 0: DefaultBufferMax
	BufferTotal int64  // bytes on disk in total. 0: DefaultBufferTotal
}

// site is the compiled form of Settings.
type site struct {
	Settings
	defaultOrigin    *Origin // serves requests without a route; may be nil
	table            *router.Table
	normalStatusPath string // StatusPath after urlpath.Normal; "": no status page
	http2            stream.Limits
	agentLimits      h1.Limits                // for headers from other agents
	reachByFarm      map[string]*ConnSettings // for physicals
	defaultReach     ConnSettings             // for physicals without settings

	retainedFarms *atomic.Pointer[map[string]*node.Farm] // see KeepFarms

	// routed replaces the site once a request has its route. It lacks everything that grows with
	// the number of routes, so that a long request does not keep that in memory after a reload.
	routed *site

	listeners   []listener
	rules       router.Matches // see router.OuterRules
	statusRules router.Matches // likewise, for the status page
	shared      *filter.Site

	identities *router.IdentityIndex // may be nil

	hasHedges     bool // some route enables hedging
	hasCopies     bool // some route has keep_copies
	hasConditions bool // some route has a condition

	sessions       map[string]*candidacy.Sessions // of Routes, which routed lacks
	hiddenCookies  []string                       // see the function hiddenCookies
	filtersCookies bool                           // some cookies are withheld from members
}

// Defaults for Settings.
const (
	DefaultMaxStreams  = stream.DefaultMaxStreams
	DefaultBufferMax   = 1 << 30
	DefaultBufferTotal = 4 << 30
	DefaultTries       = 3
	DefaultConnect     = time.Second
	// DefaultResponseHead outlasts a long poll of one minute, which is what BOSH clients ask for.
	DefaultResponseHead = 65 * time.Second
	DefaultResponseIdle = 10 * time.Minute
	DefaultTunnelIdle   = time.Hour
	DefaultClientHead   = 10 * time.Second
	// DefaultKeepAlive exceeds the 60 s of nginx and AWS load balancers, which respond with 502 if
	// a connection closes as they reuse it. More would only keep idle browser connections open.
	DefaultKeepAlive  = 75 * time.Second
	DefaultClientIdle = time.Minute
)

// DefaultProtocols returns the default of Settings.Protocols.
func DefaultProtocols() []string { return []string{"websocket"} }

func newSite(s *Settings) *site {
	st := &site{Settings: *s, listeners: newListeners(s), retainedFarms: new(atomic.Pointer[map[string]*node.Farm])}
	st.rules = router.OuterRules("proxy", route.Route{Responses: s.Responses})
	st.statusRules = router.OuterRules("status", route.Route{Users: s.StatusUsers})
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
		st.normalStatusPath = urlpath.Normalize(s.StatusPath)
	}
	st.http2 = http2Limits(&st.Settings)
	st.agentLimits = hop.HeaderLimits(s.Limits)
	st.reachByFarm = map[string]*ConnSettings{}
	for farm, r := range s.Physicals {
		if r != (ConnSettings{Queue: DefaultQueue, Idle: DefaultIdle}) { // equivalent to defaultReach
			st.reachByFarm[farm] = &r
		}
	}
	st.hasHedges = s.Routes != nil && slices.ContainsFunc(s.Routes.all, (*balancedRoute).hedgingEnabled)
	st.hasCopies = slices.ContainsFunc(s.Routes.compiled().All(), func(r *router.Route) bool { return r.KeepCopies > 0 })
	st.hiddenCookies = hiddenCookies(s.Routes)
	if s.Routes != nil {
		st.sessions = s.Routes.sessions
	}
	st.filtersCookies = s.Cookie != nil || len(st.hiddenCookies) > 0
	st.defaultOrigin, st.hasConditions = s.findDefaultOrigin(), s.Routes.compiled().HasConditions()
	st.table = s.newTable(s.Status != nil)
	st.routed = new(*st)
	st.identities = st.table.IndexIdentities()
	st.routed.Routes, st.routed.Physicals, st.routed.Fallbacks, st.routed.table = nil, nil, nil, nil
	return st
}

// findDefaultOrigin returns the origin that serves the requests without a route, or nil.
func (s *Settings) findDefaultOrigin() (found *Origin) {
	for _, o := range s.Origins {
		if o.Default || len(s.Origins) == 1 {
			found = o
		}
	}
	return found
}

// newTable returns the router's view of the site. Analyses assume a status page even without
// Settings.Status.
func (s *Settings) newTable(hasStatusPage bool) *router.Table {
	c := router.Config{Routes: s.Routes.compiled(), Fallbacks: s.Fallbacks, TrustsProxies: len(s.Trusted) > 0}
	c.ListsAllNames = s.ListsAllNames
	if o := s.findDefaultOrigin(); o != nil {
		c.HasOrigin, c.OriginFarm = true, o.Farm
	}
	if hasStatusPage && s.StatusPath != "" {
		c.StatusPath = urlpath.Normalize(s.StatusPath)
	}
	for _, l := range s.Listeners {
		c.Listeners = append(c.Listeners, router.Listener{
			Port: l.Port, TLS: l.TLS, BehindTLS: l.BehindTLS, NoClients: l.NoClients, ToHTTPS: l.ToHTTPS,
			Closed: l.Closed,
		})
	}
	return router.NewTable(c)
}

// origin returns the local origin for a farm, or nil.
func (s *site) origin(farm string) *Origin {
	for _, o := range s.Origins {
		if o.Farm == farm {
			return o
		}
	}
	return nil
}

// physicalsReach returns the connection settings for a farm's physicals.
func (s *site) physicalsReach(farm string) *ConnSettings {
	if r := s.reachByFarm[farm]; r != nil {
		return r
	}
	return &s.defaultReach
}

// serveStatusPage calls the page with the path prefix spelled as configured.
func (s *site) serveStatusPage(page http.Handler, w http.ResponseWriter, r *http.Request) {
	path := urlpath.WithoutParameters(urlpath.Normalize(r.URL.EscapedPath()))
	if rest, ok := strings.CutPrefix(path, s.normalStatusPath); ok {
		rest, _ = url.PathUnescape(rest) // cannot fail, because Normal re-encoded it
		path = s.StatusPath + rest
	}
	if path != r.URL.Path {
		u := *r.URL
		u.Path, u.RawPath = path, ""
		r = r.WithContext(r.Context())
		r.URL = &u
	}
	page.ServeHTTP(w, r)
}

// KeepFarms lets requests of the current site keep using the current farms after a snapshot drops
// them. Call it before a reload removes farms, so that the snapshot can change before SetSite
// without any request seeing routes and farms that do not match.
func (h *Proxy) KeepFarms() {
	retained := map[string]*node.Farm{}
	for _, f := range h.cfg.Snapshot().Farms {
		retained[f.Name] = f
	}
	h.site.Load().retainedFarms.Store(&retained)
}

// pruneRetainedFarms drops the farms that snap still has, because requests may hold a site for
// hours.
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

// Origin is a local web server behind this agent, for one farm.
type Origin struct {
	Farm    string
	URL     *url.URL     // http://, https:// or h2c://host:port
	Meter   *admit.Meter // never nil
	Default bool         // among several origins, serves the requests without a route

	// Ready reports whether the origin is up, and if not, why. nil means always up.
	Ready func() (ok bool, why string)
	// ConnectFailed is called after a failed dial. It may be nil.
	ConnectFailed func()
	// Hangs is called once for a request that waits far longer than usual. It may be nil.
	Hangs func()
	// QueueTimeout limits the wait in the Meter's queue. 0 means three quarters of the response
	// header timeout, which is also the maximum.
	QueueTimeout time.Duration

	Conns ConnSettings
}

// ConnSettings holds the connection settings for an origin, a farm's physicals, or other agents.
type ConnSettings struct {
	TLS *tls.Config // for https members; nil: system roots and the name in the address
	// ProxyProtocol is the PROXY protocol version to send: 1, 2, or 0 for none. Such a connection
	// serves only one client connection.
	ProxyProtocol int
	Conns         int           // maximum connections (h2c: requests) per member; 0: no limit
	Queue         time.Duration // maximum wait for a free connection; 0: DefaultQueue
	Idle          time.Duration // idle timeout; 0: DefaultIdle, or 30 s to agents; < 0: no keep-alive
}

// Defaults for Reach: 1 s and 4 s.
const (
	DefaultQueue = pool.DefaultQueueTimeout
	DefaultIdle  = pool.DefaultIdleTimeout
)

// downReason returns why the origin is down, or "" if it is up.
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

// Names is a DNS resolver for members addressed by name. It must be safe for concurrent use.
type Names interface {
	// Dial connects to host:port by calling dial with the host's addresses.
	Dial(ctx context.Context, addr string, dial func(ctx context.Context, addr string) (net.Conn, error)) (net.Conn, error)
	// Leads reports, without blocking, whether host:port still resolves to an address.
	Leads(addr string, to netip.Addr) bool
}
