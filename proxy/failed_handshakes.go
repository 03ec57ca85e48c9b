package proxy

import (
	"crypto/tls"
	"fmt"
	"time"

	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/gossip/text/human"
	"backhand/proxy/internal/detect/handshake"
)

// recordHandshake shows a full TLS handshake to the monitor. cert may be nil.
func (h *Proxy) recordHandshake(t *trackedConn, serverName string, cert *tls.Certificate, err error) {
	if serverName == "" {
		serverName = t.local.Addr().Unmap().String()
	}
	h.handshakes.Record(handshake.Result{
		Listener: t.info.listener, Name: serverName,
		Client: node.ClientKey(t.client.Addr()), Certificate: cert, Err: err,
	}, h.cfg.Now())
}

// handshakeFindings reports the first few sites where most TLS handshakes fail.
func (h *Proxy) handshakeFindings(now time.Time) (out []finding.Finding) {
	const maxFindings = 8
	const remedy = "install a valid certificate for that name, with its intermediate certificates"
	all := h.handshakes.Outages(now)
	for _, o := range all[:min(len(all), maxFindings)] {
		problem := fmt.Sprintf("most clients of %s fail the TLS handshake at %s", human.Printable(o.Name), o.Listener)
		out = append(out, finding.New(finding.Handshake, problem, remedy, o.Since).About(o.Name))
	}
	return out
}
