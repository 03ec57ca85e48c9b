package proxy

import (
	"crypto/x509"
	"net/http"
	"net/netip"

	"backhand/proxy/internal/routing/router"
	"backhand/proxy/route"
)

// Listener holds the per-listener settings that affect routing and responses.
type Listener struct {
	Name string // matches ServerConfig.Name
	Port uint16 // for route.Route.Listen; 0: none
	TLS  bool
	// BehindTLS declares that TLS ends in front of the listener, so its requests count as https.
	BehindTLS bool
	// NoClients limits the listener to hops, messages from other agents and the status path.
	NoClients bool
	// ToHTTPS redirects http to https, except for local pages, ACME and routes that name the port.
	ToHTTPS bool
	// ClientCAs verify client certificates for routes that require one. nil accepts none.
	ClientCAs *x509.CertPool
	// ResponseFields are header rules that precede the route's. Invalid ones are skipped.
	ResponseFields []route.Field
	// Status and StatusAllow replace those of the Settings, unless they are nil.
	Status      http.Handler
	StatusAllow []netip.Prefix
	// Closed tells [Settings.ReachableRoutes] that the port could not be opened.
	Closed bool
}

// listener is a compiled Listener.
type listener struct {
	Listener
	headerRules, httpsRules router.Matches // see router.OuterRules
}

// newListeners compiles only the listeners that affect requests. Most sites have none.
func newListeners(s *Settings) (list []listener) {
	for _, l := range s.Listeners {
		compiled := listener{l, router.OuterRules("listen", route.Route{ResponseFields: l.ResponseFields}), nil}
		if l.ToHTTPS {
			compiled.httpsRules = router.OuterRules("listen", route.Route{Redirect: route.RedirectHTTPS})
		}
		if l.NoClients || l.ToHTTPS || l.BehindTLS || l.ClientCAs != nil || compiled.headerRules != nil ||
			l.Status != nil || s.Routes.compiled().NamesPort(l.Port) {
			list = append(list, compiled)
		}
	}
	return list
}

// statusPage returns the status page of the request's listener, and who may open it.
func (x *exchange) statusPage() (http.Handler, []netip.Prefix) {
	if l := x.listener; l != nil && l.Status != nil {
		return l.Status, l.StatusAllow
	}
	return x.site.Status, x.site.StatusAllow
}

// listener returns the named listener, or nil if it does not affect requests.
func (s *site) listener(name string) *listener {
	for i := range s.listeners {
		if s.listeners[i].Name == name {
			return &s.listeners[i]
		}
	}
	return nil
}
