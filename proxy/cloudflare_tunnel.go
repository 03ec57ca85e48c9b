package proxy

import (
	"bytes"
	"fmt"
	"net/netip"
	"sync"
	"time"

	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/message/headers"
)

const (
	// minTunnelRequests are more than an operator's test with copied headers.
	minTunnelRequests = 5
	tunnelMemory      = 10 * time.Minute
)

// tunnelDetector finds Cloudflare's daemon among the clients. It connects from this host or its
// network, so visitors cannot imitate it. The zero value is ready to use.
type tunnelDetector struct {
	mu          sync.Mutex
	peer        netip.Addr
	requests    int
	since, last time.Time
}

// checkForTunnel examines a request with CDN-Loop from a peer that is not trusted.
//
//go:noinline
func (x *exchange) checkForTunnel() {
	peer := x.connInfo.peer
	_, namesVisitor := x.req.Lookup("CF-Connecting-IP")
	if node.IsPublicAddr(peer) || x.isExplain || !namesVisitor || !bytes.Contains(x.req.Value(h1.CDNLoop), []byte("cloudflare")) ||
		headers.HasPassedAgent(&x.req.Section) {
		return
	}
	d := &x.h.tunnel
	d.mu.Lock()
	defer d.mu.Unlock()
	if x.now.Sub(d.last) > tunnelMemory {
		d.requests, d.since = 0, x.now
	}
	d.peer, d.last = peer, x.now
	d.requests++
}

func (h *Proxy) tunnelFindings(now time.Time) []finding.Finding {
	d := &h.tunnel
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.requests < minTunnelRequests || now.Sub(d.last) > tunnelMemory || headers.ContainsAddr(h.site.Load().Trusted, d.peer) {
		return nil
	}
	problem := fmt.Sprintf("requests from Cloudflare arrive through %v, probably a tunnel, which is not trusted, so all "+
		"visitors count as one client with plain HTTP, and a redirect to HTTPS loops", d.peer)
	remedy := fmt.Sprintf(`add "%v" to proxy.trusted_proxies; see "Cloudflare Tunnel" in headers.md`, d.peer)
	return []finding.Finding{finding.New(finding.Proxy, problem, remedy, d.since)}
}
