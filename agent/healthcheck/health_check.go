package healthcheck

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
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
	"backhand/gossip/text/human"
)

// Size limits on an origin's responses.
const (
	maxHeaderBytes     = 16 << 10
	maxCheckBodyBytes  = 4 << 10 // the rest of the body is left unread
	maxStatusPageBytes = 64 << 10
)

// Do not reword these fragments of a health check reason. Reasons travel in beats, and
// [node.NoAnswer] parses them on agents of other versions.
const (
	reasonConnect   = "connect: "
	reasonTLS       = "TLS: " // follows reasonConnect
	reasonGet       = "GET "
	reasonSeparator = ": " // between the path and the cause
	reasonTimeout   = "no answer within "
)

// checkResult is the result of one request or connection of a health check.
type checkResult struct {
	reason       string // for failure; "" on success
	status       int    // 0 without a response
	hasConnected bool   // for an HTTP check
	wantsHTTPS   bool   // the response redirects to the same URL over HTTPS
}

// checkOnce runs one health check. proto is the value of X-Forwarded-Proto, or "" for none.
func (o *Origin) checkOnce(ctx context.Context, proto string) (r checkResult) {
	if o.checkURL == nil {
		return checkResult{reason: o.checkConnect(ctx)}
	}
	r.reason, r.hasConnected = o.get(ctx, o.checkURL, proto, func(resp *http.Response) (reason string) {
		if o.cfg.OnResponse != nil {
			o.cfg.OnResponse(resp)
		}
		// Some servers log an error if the body is not read. Only the status decides the result.
		_, _ = io.CopyN(io.Discard, resp.Body, maxCheckBodyBytes)
		r.status = resp.StatusCode
		r.wantsHTTPS = r.status/100 == 3 && o.isCheckOverHTTPS(resp.Header.Get("Location"))
		if !o.cfg.Good(r.status) {
			return o.formatGetFailure(o.checkURL, strconv.Itoa(r.status))
		}
		return ""
	})
	return r
}

// mayNeedFallbackHost reports whether the check may have failed for its Host header. Servers refuse
// an unknown name with a 4xx status, or close the connection. If the name has passed before, most of
// these have another cause, such as a health page that was removed on purpose.
func (o *Origin) mayNeedFallbackHost(r checkResult) bool {
	hasFallback := o.cfg.FallbackHost != "" && o.cfg.Host == "" && o.checkURL != nil
	switch {
	case !hasFallback, o.usesFallbackHost.Load(), r.reason == "":
		return false
	case o.hasPassed.Load():
		return r.status == http.StatusBadRequest || r.status == http.StatusMisdirectedRequest
	case r.status == 0:
		return !node.NoAnswer(r.reason)
	}
	return r.status/100 == 4 && r.status != http.StatusTooManyRequests
}

// repeatWithFallbackHost repeats a refused check with FallbackHost, and keeps that name if it passes.
func (o *Origin) repeatWithFallbackHost(ctx context.Context, refused checkResult) checkResult {
	o.usesFallbackHost.Store(true)
	r := o.checkOnce(ctx, "")
	o.usesFallbackHost.Store(r.reason == "" || r.wantsHTTPS)
	if r.status == 0 && !node.NoAnswer(r.reason) {
		return refused
	}
	return r
}

// isCheckOverHTTPS reports whether location is the check's own URL with the scheme https. Servers
// differ in whether they keep the port and the query, so those are ignored.
func (o *Origin) isCheckOverHTTPS(location string) bool {
	to, err := url.Parse(location)
	own := url.URL{Host: o.hostHeader(o.checkURL)}
	return err == nil && to.Scheme == "https" && strings.EqualFold(to.Hostname(), own.Hostname()) &&
		cmp.Or(to.Path, "/") == o.checkURL.Path
}

// repeatAsHTTPS repeats a redirected check as if a proxy had terminated TLS, so that it reaches the
// application. If the redirect has passed, only a 5xx or a timeout fails the check: a working
// application may well reject the check's path or host name.
func (o *Origin) repeatAsHTTPS(ctx context.Context, redirect checkResult) checkResult {
	r := o.checkOnce(ctx, "https")
	deadline, _ := ctx.Deadline() // set by Probe
	if redirect.reason != "" || r.status/100 == 5 || (r.status == 0 && !time.Now().Before(deadline)) {
		return r
	}
	return redirect
}

// checkConnect runs a health check that only connects.
func (o *Origin) checkConnect(ctx context.Context) (reason string) {
	conn, err := o.dial(ctx, o.cfg.URL)
	if isUnrecognizedNameAlert(err) {
		return "" // the server speaks TLS but requires the name of one of its sites
	}
	if err != nil {
		return truncateReason(reasonConnect + o.describeError(err))
	}
	_ = conn.Close()
	return ""
}

// isUnrecognizedNameAlert reports whether the server rejected our SNI name (RFC 6066, section 3).
func isUnrecognizedNameAlert(err error) bool {
	const unrecognizedName = tls.AlertError(112)
	alert, ok := errors.AsType[*net.OpError](err)
	// crypto/tls does not export the type of received alerts, so compare the text.
	return ok && alert.Op == "remote error" && alert.Err.Error() == unrecognizedName.Error()
}

// dialWithRetry dials addr, and dials again if a third of the timeout passes without a response.
// TCP retransmits a lost SYN only after a second, by which time most checks have timed out.
func (o *Origin) dialWithRetry(ctx context.Context, addr string) (net.Conn, error) {
	if file, isSocket := node.SocketPath(addr); isSocket {
		return o.dialUnix(ctx, file)
	}
	deadline, _ := ctx.Deadline() // set by Probe
	retryAt := time.Now().Add(time.Until(deadline) / 3)
	first, cancel := context.WithDeadline(ctx, retryAt)
	defer cancel()
	conn, err := o.cfg.Dial(first, "tcp", addr)
	// Package net enforces the deadline itself, and often returns before first.Err is set.
	if err == nil || time.Now().Before(retryAt) || ctx.Err() != nil {
		return conn, err
	}
	return o.cfg.Dial(ctx, "tcp", addr)
}

// dialUnix connects to a Unix socket. Unlike TCP, a full backlog fails at once, so it retries.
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

// hostHeader returns the Host header for a request to u.
func (o *Origin) hostHeader(u *url.URL) string {
	switch {
	case u == o.cfg.StatusURL:
		return u.Host
	case o.usesFallbackHost.Load():
		return o.cfg.FallbackHost
	}
	return cmp.Or(o.cfg.Host, u.Host)
}

// withoutSocketPath returns u without its Unix socket path, for use in a request line.
func withoutSocketPath(u *url.URL) *url.URL {
	page := *u
	page.Opaque = ""
	return &page
}

// dial connects to the server of u, and performs the TLS handshake if the scheme is https.
func (o *Origin) dial(ctx context.Context, u *url.URL) (net.Conn, error) {
	conn, err := o.dialWithRetry(ctx, node.HostPort(u))
	if err != nil || u.Scheme != "https" {
		return conn, err
	}
	name := u.Hostname()
	if _, err := netip.ParseAddr(name); err == nil { // for an IP, use Host for SNI, like requests
		name = (&url.URL{Host: o.hostHeader(u)}).Hostname()
	}
	secure := tls.Client(conn, node.ClientTLS(o.cfg.TLS, name))
	if err := secure.HandshakeContext(ctx); err != nil {
		_ = conn.Close()
		return nil, fmt.Errorf(reasonTLS+"%w", shortenTLSError(err))
	}
	return secure, nil
}

// shortenTLSError rewords the handshake errors whose useful part would not fit in a reason.
func shortenTLSError(err error) error {
	if e, ok := errors.AsType[x509.HostnameError](err); ok {
		return errors.New("certificate is not for " + e.Host)
	}
	if e, ok := errors.AsType[x509.CertificateInvalidError](err); ok && e.Reason == x509.Expired {
		const layout = "2006-01-02 15:04 MST"
		if time.Now().Before(e.Cert.NotBefore) {
			return errors.New("certificate not valid until " + e.Cert.NotBefore.UTC().Format(layout))
		}
		return errors.New("certificate expired " + e.Cert.NotAfter.UTC().Format(layout))
	}
	if _, ok := errors.AsType[tls.RecordHeaderError](err); ok {
		return errors.New("the server's response is not TLS")
	}
	if e, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return e.Err
	}
	return err
}

// get requests u and passes the response to read. It returns read's result, or the reason why there
// was no response. It avoids http.Client because a check must identify each failure and needs no
// proxies, redirects, reuse, compression, or dials that outlive ctx.
func (o *Origin) get(ctx context.Context, u *url.URL, proto string, read func(*http.Response) (reason string)) (reason string, hasConnected bool) {
	conn, err := o.dial(ctx, u)
	if err != nil {
		return truncateReason(reasonConnect + o.describeError(err)), false
	}
	isKept := false
	defer func() {
		if !isKept {
			_ = conn.Close()
		}
	}()
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })
	defer stop()

	req := &http.Request{
		Method: http.MethodGet, URL: withoutSocketPath(u), Host: o.hostHeader(u), Close: true, Header: http.Header{"User-Agent": {"backhand-check"}},
	}
	if proto != "" {
		req.Header.Set("X-Forwarded-Proto", proto)
	}
	if u.User != nil {
		password, _ := u.User.Password()
		req.SetBasicAuth(u.User.Username(), password)
	}
	resp, err := roundTrip(ctx, conn, req)
	if err != nil {
		reason = o.formatGetFailure(u, o.describeError(err))
		canAwait := u == o.checkURL && u.Scheme != "h2c" && (o.cfg.IsServing != nil || o.cfg.Schedule != nil)
		isKept = canAwait && errors.Is(ctx.Err(), context.DeadlineExceeded)
		if isKept {
			o.setUnanswered(&unansweredCheck{conn: conn, reason: reason, failedAt: time.Now()})
		}
		return reason, true
	}
	defer resp.Body.Close()
	return read(resp), true
}

// roundTrip sends req and returns as soon as the response headers have arrived.
func roundTrip(ctx context.Context, conn net.Conn, req *http.Request) (*http.Response, error) {
	if req.URL.Scheme == "h2c" {
		return roundTripH2C(ctx, conn, req)
	}
	// An overloaded server may respond and close early. Real errors surface when reading.
	_ = req.Write(conn)
	return readResponse(conn)
}

// roundTripH2C is roundTrip for HTTP/2 with prior knowledge (RFC 9113, section 3.3). Its goroutines
// exit when conn is closed.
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

// readStatus fetches and parses the origin's status page.
func (o *Origin) readStatus(ctx context.Context) (workerCounts, error) {
	u := o.cfg.StatusURL
	var page []byte
	reason, _ := o.get(ctx, u, "", func(resp *http.Response) (reason string) {
		if resp.StatusCode != http.StatusOK {
			return o.formatGetFailure(u, fmt.Sprintf("%d, want 200", resp.StatusCode))
		}
		var err error
		page, err = io.ReadAll(io.LimitReader(resp.Body, maxStatusPageBytes+1))
		if err != nil {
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

// describeError returns a short description of err for operators.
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

// formatGetFailure formats a failed GET. If it is too long, the path is truncated first.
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

// truncateReason truncates s to node.MaxWhy bytes of valid UTF-8.
func truncateReason(s string) string {
	return human.Truncate(s, node.MaxWhy)
}
