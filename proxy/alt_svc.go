package proxy

import (
	"slices"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/headers"
)

var altSvcHeaderName = []byte("Alt-Svc")

// altSvcBuffer has space for the longest Alt-Svc value.
type altSvcBuffer [len(`h3=":65535"; ma=86400`)]byte

// advertiseHTTP3 sets the Alt-Svc header (RFC 7838) of a response on a listener with HTTP/3. A
// member's own header is removed, because it describes ports that the client does not reach.
//
// The port is the one that the client used, which differs from the listener's behind a port
// mapping. Other proxies get no header, since they could pass it on to their clients.
func advertiseHTTP3(x *exchange, s *Server) {
	if x.hop != nil {
		return
	}
	x.res.Fields = slices.DeleteFunc(x.res.Fields, func(f h1.Field) bool { return headers.EqualFold(f.Name, "alt-svc") })
	port := headers.PortOrDefault(x.host, "https")
	if s.http3.listener.Load() == nil || s.isLeaving() || x.client.PeerTrusted || x.client.ViaCDN || len(port) > len("65535") {
		return
	}
	value := append(append(append(x.altSvcBuf[:0], `h3=":`...), port...), `"; ma=86400`...)
	x.res.Fields = append(x.res.Fields, h1.Field{Name: altSvcHeaderName, Value: value})
}
