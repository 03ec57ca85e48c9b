package dnsfailover

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
)

// A probe is "OPTIONS *" on the clients' port. Agents of all versions respond to it themselves, so
// it does not depend on routes, limits or the application.
const (
	probeUserAgent = "backhand-probe"
	// probeHeader has the probed address in a request, and text such as "serving 0" in a response:
	// a responseKind and the number of missing certificates. Readers ignore further words.
	probeHeader = "Backhand-Probe"
)

type responseKind string

const (
	silent    responseKind = ""
	busy      responseKind = "busy"      // alive, but it sent no HTTP response
	unmanaged responseKind = "unmanaged" // it responded, but takes no part in DNS failover
	serving   responseKind = "serving"
	drained   responseKind = "drained"
	unable    responseKind = "unable"
)

// response is the result of a probe.
type response struct {
	kind                responseKind
	missingCertificates int
	sendsBeats          bool // only determined if the probe failed
}

func (r response) String() string { return fmt.Sprint(r.kind, " ", r.missingCertificates) }

func parseResponse(text string) response {
	if words := strings.Fields(text); len(words) >= 2 {
		kind := responseKind(words[0])
		n, err := strconv.ParseUint(words[1], 10, 31)
		if err == nil && (kind == serving || kind == drained || kind == unable) {
			return response{kind: kind, missingCertificates: int(n)}
		}
	}
	return response{kind: unmanaged}
}

// prober keeps its connections open. So probes pass while a host is at its connection limit, and
// their handshakes do not hide the failed ones of clients.
type prober struct {
	name, scheme string
	port         uint16
	transport    *http.Transport
	sendsBeats   func(node string) bool
}

func newProber(name string, port uint16, useTLS bool, sendsBeats func(node string) bool) *prober {
	p := &prober{name: name, scheme: "http", port: port, sendsBeats: sendsBeats, transport: &http.Transport{
		DialContext: (&net.Dialer{Timeout: roundInterval}).DialContext,
		// Probes carry no secrets, and a private CA must not make every host look dead.
		TLSClientConfig:     &tls.Config{ServerName: name, InsecureSkipVerify: true},
		TLSHandshakeTimeout: 2 * roundInterval, MaxResponseHeaderBytes: 16 << 10,
	}}
	if useTLS {
		p.scheme = "https"
	}
	return p
}

func (p *prober) probeAll(ctx context.Context, peers []*peer) []response {
	ctx, cancel := context.WithTimeout(ctx, roundInterval)
	defer cancel()
	responses := make([]response, len(peers))
	var wg sync.WaitGroup
	for i, peer := range peers {
		wg.Go(func() { responses[i] = p.probe(ctx, peer.name, peer.addr) })
	}
	wg.Wait()
	return responses
}

func (p *prober) probe(ctx context.Context, node string, addr netip.Addr) response {
	var isConnected atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		ConnectDone: func(_, _ string, err error) { isConnected.Store(err == nil) },
	})
	req := &http.Request{
		Method: http.MethodOptions, Host: p.name,
		URL:    &url.URL{Scheme: p.scheme, Host: netip.AddrPortFrom(addr, p.port).String(), Opaque: "*"},
		Header: http.Header{"User-Agent": {probeUserAgent}, probeHeader: {addr.String()}},
	}
	res, err := p.transport.RoundTrip(req.WithContext(ctx))
	if err == nil {
		_ = res.Body.Close()
		return parseResponse(res.Header.Get(probeHeader))
	}
	// The kernel accepts connections for a frozen agent too, but that agent sends no beats, and
	// neither closes a connection nor rejects a handshake.
	r := response{sendsBeats: p.sendsBeats(node)}
	if isConnected.Load() && (r.sendsBeats || ctx.Err() == nil) {
		r.kind = busy
	}
	return r
}

// ServeHTTP responds to a probe.
func (c *Component) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	addr, _ := netip.ParseAddr(r.Header.Get(probeHeader))
	for _, k := range c.listKeepers() {
		if k.name == r.Host && addr.IsValid() && k.history.own == addr {
			w.Header().Set(probeHeader, k.answerProbe(k.condition(k.name)).String())
		}
	}
}

func (k *keeper) answerProbe(c Condition) response {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.history.isOwnConfirmed = true
	r := response{kind: serving, missingCertificates: c.MissingCertificates}
	if c.Drained {
		r.kind = drained
	} else if !c.isAble() {
		r.kind = unable
	}
	return r
}
