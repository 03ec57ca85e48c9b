package outside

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
	"sync/atomic"
	"time"
)

// A probe is "OPTIONS *" on the clients' port. Agents of all versions respond to it themselves, so
// it does not depend on routes, limits or the application.
const (
	probeUserAgent = "backhand-probe"
	userAgent      = "backhand" // of all other requests
	// ProbeHeader has the probed address in a request. In a response, it has text such as
	// "serving 0 Q7XK", from [Response.String]. Readers ignore further words.
	ProbeHeader = "Backhand-Probe"
	// agentMethods is the Allow header of an agent that sends no ProbeHeader.
	agentMethods = "GET, HEAD, POST, PUT, PATCH, DELETE, OPTIONS"

	connectTimeout   = 2 * time.Second
	handshakeTimeout = 4 * time.Second
	maxHeaderBytes   = 16 << 10
)

// Kind classifies the result of a probe.
type Kind string

// The kinds that a prober determines.
const (
	Silent    Kind = ""          // no connection
	Connected Kind = "connected" // a connection, but no HTTP response
	Foreign   Kind = "foreign"   // a response from another program
	Unmanaged Kind = "unmanaged" // an agent that does not state its condition
)

// The kinds that agents send.
const (
	// From an agent that runs DNS failover for the probed address.
	Serving Kind = "serving"
	Drained Kind = "drained"
	Unable  Kind = "unable"

	// From other agents.
	Up        Kind = "up"
	Down      Kind = "down"  // it cannot serve the name
	OtherSite Kind = "other" // the name is not in its configuration
)

// Response is the result of a probe.
type Response struct {
	Kind                Kind
	MissingCertificates int
	Process             string // random, so that an agent recognizes its own response

	hasCertificate bool // of a Foreign or Connected server
}

func (r Response) isHTTP() bool { return r.Kind != Silent && r.Kind != Connected }

// String returns the value of [ProbeHeader].
func (r Response) String() string {
	return strings.TrimSpace(fmt.Sprint(r.Kind, " ", r.MissingCertificates, " ", r.Process))
}

func parseResponse(text string) Response {
	words := append(strings.Fields(text), "", "", "")
	missing, err := strconv.ParseUint(words[1], 10, 31)
	if err != nil {
		return Response{Kind: Unmanaged}
	}
	switch kind := Kind(words[0]); kind {
	case Serving, Drained, Unable, Up, Down, OtherSite:
		return Response{Kind: kind, MissingCertificates: int(missing), Process: words[2]}
	}
	return Response{Kind: Unmanaged}
}

// DialFunc opens a connection with the settings of d.
type DialFunc func(ctx context.Context, d *net.Dialer, network, addr string) (net.Conn, error)

// Prober sends probes for one name. It keeps its connections open until Close. So probes pass while
// a host is at its connection limit, and their handshakes do not hide the failed ones of clients.
type Prober struct {
	name      string
	transport *http.Transport
}

// connectedKey is the context key of an *atomic.Bool that is set when a connection opens.
type connectedKey struct{}

// NewProber returns a prober without connections.
func NewProber(name string, dial DialFunc) *Prober {
	return &Prober{name: name, transport: &http.Transport{
		DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := dial(ctx, &net.Dialer{Timeout: connectTimeout}, network, addr)
			if isConnected, ok := ctx.Value(connectedKey{}).(*atomic.Bool); ok {
				isConnected.Store(err == nil)
			}
			return conn, err
		},
		// Probes carry no secrets, and a private CA must not make every host look dead.
		TLSClientConfig:     &tls.Config{ServerName: name, InsecureSkipVerify: true},
		TLSHandshakeTimeout: handshakeTimeout, MaxResponseHeaderBytes: maxHeaderBytes,
	}}
}

// Close closes the prober's connections.
func (p *Prober) Close() { p.transport.CloseIdleConnections() }

// Probe probes one address and port.
func (p *Prober) Probe(ctx context.Context, to netip.AddrPort, useTLS bool) Response {
	var isConnected atomic.Bool
	ctx = context.WithValue(ctx, connectedKey{}, &isConnected)
	var isCertified atomic.Bool // a CDN may complete the handshake, and then reject the request
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		TLSHandshakeDone: func(state tls.ConnectionState, _ error) { isCertified.Store(p.isCertified(&state)) },
	})
	res, err := p.send(ctx, to, useTLS, probeUserAgent)
	if err == nil && res.StatusCode == http.StatusOK && res.Header.Get(ProbeHeader) == "" {
		// Many servers respond like this to any OPTIONS request.
		res, err = p.send(ctx, to, useTLS, userAgent)
	}
	switch {
	case err != nil && isConnected.Load():
		return Response{Kind: Connected, hasCertificate: isCertified.Load()}
	case err != nil:
		return Response{Kind: Silent}
	case res.Header.Get(ProbeHeader) != "":
		return parseResponse(res.Header.Get(ProbeHeader))
	case res.StatusCode == http.StatusNoContent && res.Header.Get("Allow") == agentMethods:
		return Response{Kind: Unmanaged}
	}
	return Response{Kind: Foreign, hasCertificate: p.isCertified(res.TLS)}
}

func (p *Prober) send(ctx context.Context, to netip.AddrPort, useTLS bool, userAgent string) (*http.Response, error) {
	req := &http.Request{
		Method: http.MethodOptions, Host: p.name,
		URL:    &url.URL{Scheme: "http", Host: to.String(), Opaque: "*"},
		Header: http.Header{"User-Agent": {userAgent}, ProbeHeader: {to.Addr().String()}},
	}
	if useTLS {
		req.URL.Scheme = "https"
	}
	res, err := p.transport.RoundTrip(req.WithContext(ctx))
	if err == nil {
		_ = res.Body.Close()
	}
	return res, err
}

// isCertified reports whether a server has a current certificate for the name, from any CA.
func (p *Prober) isCertified(state *tls.ConnectionState) bool {
	if state == nil || len(state.PeerCertificates) == 0 {
		return false
	}
	leaf := state.PeerCertificates[0]
	return leaf.VerifyHostname(p.name) == nil && time.Now().Before(leaf.NotAfter)
}
