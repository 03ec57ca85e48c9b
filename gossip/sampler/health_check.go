package sampler

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"syscall"
	"time"

	"backhand/gossip/node"
)

// What an answer of an origin may cost us.
const (
	maxHeaderBytes     = 16 << 10 // bytes of a response's head
	maxCheckBodyBytes  = 4 << 10  // bytes of a check's answer; the rest is left unread
	maxStatusPageBytes = 64 << 10 // bytes of a status page
)

// Do not reword these fragments of a health check reason. Reasons travel in beats, and
// [node.NoAnswer] parses them on agents of other versions.
const (
	reasonConnect   = "connect: "
	reasonTLS       = "TLS: " // follows whyConnect
	reasonGet       = "GET "
	reasonSeparator = ": " // between the path and the cause
	reasonTimeout   = "no answer within "
)

// checkOnce returns why the origin is not up, or "" if it is.
func (o *Origin) checkOnce(ctx context.Context) (reason string) {
	if o.checkURL == nil {
		return o.checkConnect(ctx)
	}
	return o.get(ctx, o.checkURL, func(resp *http.Response) (reason string) {
		// Some servers log an answer that nobody read as an error. If it does not come, the status has come all the same.
		_, _ = io.CopyN(io.Discard, resp.Body, maxCheckBodyBytes)
		if !o.cfg.Good(resp.StatusCode) {
			return o.formatGetFailure(o.checkURL, strconv.Itoa(resp.StatusCode))
		}
		return ""
	})
}

// checkConnect checks by a connection alone.
func (o *Origin) checkConnect(ctx context.Context) (reason string) {
	conn, err := o.dial(ctx, o.cfg.URL)
	if isUnrecognizedNameAlert(err) {
		return "" // it speaks TLS, with those who ask for one of its sites
	}
	if err != nil {
		return truncateReason(reasonConnect + o.describeError(err))
	}
	_ = conn.Close()
	return ""
}

// isUnrecognizedNameAlert reports whether a server speaks TLS only with those who ask for a name that it knows (RFC 6066, section 3).
func isUnrecognizedNameAlert(err error) bool {
	const unrecognizedName = tls.AlertError(112)
	alert, ok := errors.AsType[*net.OpError](err)
	return ok && alert.Op == "remote error" && alert.Err.Error() == unrecognizedName.Error() // that of package tls has no type
}

// dialWithRetry makes a connection, and if there was no answer within a third of the time, another one: what was lost on the way is
// sent again by TCP only after a second, when most checks are over.
func (o *Origin) dialWithRetry(ctx context.Context, addr string) (net.Conn, error) {
	if file, isSocket := node.SocketPath(addr); isSocket {
		return o.dialUnix(ctx, file)
	}
	deadline, _ := ctx.Deadline() // that of Probe
	first, cancel := context.WithTimeout(ctx, time.Until(deadline)/3)
	defer cancel()
	conn, err := o.cfg.Dial(first, "tcp", addr)
	if err == nil || first.Err() == nil || ctx.Err() != nil {
		return conn, err
	}
	return o.cfg.Dial(ctx, "tcp", addr)
}

// dialUnix connects to a Unix socket. One whose queue is full says so at once, where TCP would wait.
func (o *Origin) dialUnix(ctx context.Context, file string) (net.Conn, error) {
	for {
		if conn, err := o.cfg.Dial(ctx, "unix", file); !errors.Is(err, syscall.EAGAIN) {
			return conn, err
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(5 * time.Millisecond):
		}
	}
}

// hostHeader returns the Host with which a page is asked for.
func (o *Origin) hostHeader(u *url.URL) string {
	if o.cfg.Host != "" && u != o.cfg.StatusURL {
		return o.cfg.Host
	}
	return u.Host
}

// withoutSocketPath returns a URL without the Unix socket that it may name, which no request line has.
func withoutSocketPath(u *url.URL) *url.URL {
	page := *u
	page.Opaque = ""
	return &page
}

// dial makes a connection to the server of a URL, TLS included if its scheme is https.
func (o *Origin) dial(ctx context.Context, u *url.URL) (net.Conn, error) {
	conn, err := o.dialWithRetry(ctx, node.HostPort(u))
	if err != nil || u.Scheme != "https" {
		return conn, err
	}
	cfg := o.cfg.TLS.Clone()
	if cfg == nil {
		cfg = &tls.Config{}
	}
	name := u.Hostname()
	if _, err := netip.ParseAddr(name); err == nil { // a server known by its address is asked for the site, as by requests
		name = (&url.URL{Host: o.hostHeader(u)}).Hostname()
	}
	cfg.ServerName = cmp.Or(cfg.ServerName, name)
	secure := tls.Client(conn, cfg)
	if err := secure.HandshakeContext(ctx); err != nil {
		_ = conn.Close()
		if certErr, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
			err = certErr.Err // which says it in the few bytes that there are
		}
		return nil, fmt.Errorf(reasonTLS+"%w", err)
	}
	return secure, nil
}

// get asks for a page and has read look at the response, while ctx lasts. It returns what read returns, or why there is no
// response.
//
// It is no http.Client, since a check wants none of what that adds (proxies, redirects, reuse, compression, goroutines that
// go on dialling when ctx has ended), but each failure by its own name.
func (o *Origin) get(ctx context.Context, u *url.URL, read func(*http.Response) (reason string)) (reason string) {
	conn, err := o.dial(ctx, u)
	if err != nil {
		return truncateReason(reasonConnect + o.describeError(err))
	}
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })
	defer stop()

	req := &http.Request{
		Method: http.MethodGet, URL: withoutSocketPath(u), Host: o.hostHeader(u), Close: true, Header: http.Header{"User-Agent": {"backhand-check"}},
	}
	if u.User != nil {
		password, _ := u.User.Password()
		req.SetBasicAuth(u.User.Username(), password)
	}
	resp, err := roundTrip(ctx, conn, req)
	if err != nil {
		return o.formatGetFailure(u, o.describeError(err))
	}
	defer resp.Body.Close()
	return read(resp)
}

// roundTrip sends the request and returns the response when its head is there.
func roundTrip(ctx context.Context, conn net.Conn, req *http.Request) (*http.Response, error) {
	if req.URL.Scheme == "h2c" {
		return roundTripH2C(ctx, conn, req)
	}
	// Who is overloaded may answer and close before it has read the request: an error shows in the response soon enough.
	_ = req.Write(conn)
	return readResponse(conn)
}

// roundTripH2C does so by HTTP/2 with prior knowledge (RFC 9113, section 3.3). What it starts ends when conn is closed.
func roundTripH2C(ctx context.Context, conn net.Conn, req *http.Request) (*http.Response, error) {
	t := &http.Transport{
		Protocols: new(http.Protocols), MaxResponseHeaderBytes: maxHeaderBytes, DisableCompression: true,
		DialContext: func(context.Context, string, string) (net.Conn, error) { return conn, nil },
	}
	t.Protocols.SetUnencryptedHTTP2(true)
	u := *req.URL
	u.Scheme = "http"
	req.URL = &u
	return t.RoundTrip(req.WithContext(ctx))
}

// readStatus reads the status page.
func (o *Origin) readStatus(ctx context.Context) (workerCounts, error) {
	u := o.cfg.StatusURL
	var page []byte
	reason := o.get(ctx, u, func(resp *http.Response) (reason string) {
		if resp.StatusCode != http.StatusOK {
			return o.formatGetFailure(u, fmt.Sprintf("%d, want 200", resp.StatusCode))
		}
		var err error
		if page, err = io.ReadAll(io.LimitReader(resp.Body, maxStatusPageBytes+1)); err != nil {
			return o.formatGetFailure(u, o.describeError(err))
		}
		return ""
	})
	switch {
	case reason != "":
		return workerCounts{}, errors.New("status page: " + reason)
	case len(page) > maxStatusPageBytes:
		return workerCounts{}, fmt.Errorf("status page: longer than %d bytes", maxStatusPageBytes)
	}
	return parseStatus(page)
}

// describeError says in a few words what went wrong, as people know it.
func (o *Origin) describeError(err error) string {
	var (
		errno      syscall.Errno
		dns        *net.DNSError
		timeoutErr interface{ Timeout() bool }
	)
	switch {
	case errors.Is(err, context.DeadlineExceeded), errors.As(err, &timeoutErr) && timeoutErr.Timeout():
		return reasonTimeout + o.cfg.Timeout.String()
	case errors.As(err, &dns):
		return dns.Err
	case errors.As(err, &errno):
		return errno.Error()
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return "closed before the answer was whole"
	}
	return err.Error()
}

// formatGetFailure says what went wrong with a page. Where there is too little room, the path is cut, not the reason.
func (o *Origin) formatGetFailure(u *url.URL, reason string) string {
	path := withoutSocketPath(u).RequestURI()
	if o.cfg.Hide != nil {
		path = o.cfg.Hide(path)
	}
	if space := max(node.MaxWhy-len(reasonGet)-len(reasonSeparator)-len(reason), 8); len(path) > space {
		path = path[:space-3] + "..."
	}
	return truncateReason(reasonGet + path + reasonSeparator + reason)
}

// truncateReason cuts a reason to node.MaxWhy bytes, and never through a character.
func truncateReason(s string) string {
	s = strings.ToValidUTF8(s, "?")
	if len(s) > node.MaxWhy {
		s = strings.ToValidUTF8(s[:node.MaxWhy], "")
	}
	return s
}
