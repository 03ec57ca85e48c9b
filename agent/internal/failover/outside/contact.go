package outside

import (
	"context"
	"net/netip"
	"time"
)

const (
	httpPort, httpsPort = 80, 443
	probeTimeout        = 3 * time.Second
)

// contact is the result of the probes at one address.
type contact struct {
	Response
	onOtherPort bool // the listener's own port gave no HTTP response
	isSelf      bool // the address leads to this host
}

// contactAddress probes the port of the main listener. Without an HTTP response, it tries the
// standard ports, which show whether a host is there and whose it is.
func (c *Checker) contactAddress(ctx context.Context, s *Settings, name string, addr netip.Addr) contact {
	p := NewProber(name, c.cfg.Dial)
	defer p.Close()
	probe := func(port uint16, useTLS bool) Response {
		ctx, cancel := context.WithTimeout(ctx, probeTimeout)
		defer cancel()
		return p.Probe(ctx, netip.AddrPortFrom(addr, port), useTLS)
	}
	result := contact{Response: probe(s.Port, s.TLS)}
	for _, port := range []uint16{httpPort, httpsPort} {
		if result.isHTTP() || port == s.Port {
			continue
		}
		if r := probe(port, port == httpsPort); r.isHTTP() {
			r.hasCertificate = r.hasCertificate || result.hasCertificate
			result = contact{Response: r, onOtherPort: true}
		}
	}
	result.isSelf = result.Process == c.process
	return result
}
