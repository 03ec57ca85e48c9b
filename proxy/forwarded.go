package proxy

import (
	"backhand/proxy/h1"
	"backhand/proxy/internal/headers"
)

// identifyClient determines the client's address, scheme and host for a request that did not come
// over a hop.
func (x *exchange) identifyClient() {
	x.client.Init(&x.req, x.a.peer, x.connectionScheme(), x.site.Trusted, x.site.ClientHeader)
	x.out.Client = x.client.Client
}

// connectionScheme returns "https" if TLS ends here or is known to end in front of the listener.
func (x *exchange) connectionScheme() string {
	if x.a.tls || x.a.proxiedTLS || x.listener != nil && x.listener.BehindTLS {
		return "https"
	}
	return "http"
}

// namesClient reports whether proxies use a header of that name for the client's address.
func (s *site) namesClient(name []byte) bool {
	return headers.CarriesClientIP(name) || headers.SameName(name, s.ClientHeader)
}

// askedHost returns which host the client asked for, with the port if it named one; "" if it named none. Over a hop, the front has
// said so.
func (x *exchange) askedHost() string {
	if x.hop == nil {
		return x.client.Host
	}
	return headers.UnsafeString(x.req.Value(h1.XForwardedHost))
}
