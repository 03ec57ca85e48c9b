package urlcheck

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"backhand/gossip/doctor"
)

const (
	maxHeaderBytes = 256 << 10
	maxBodyBytes   = 1 << 20 // the rest is not read
	maxQuotedBytes = 200     // of a plain-text error
)

// response is the part of an HTTP response that is checked. Its strings are untrusted.
type response struct {
	status     int
	location   string
	setsCookie bool
	errorText  string // the body of a short plain-text error, such as those of the agent
}

func (r *response) isRedirect() bool {
	return slices.Contains([]int{301, 302, 303, 307, 308}, r.status)
}

// String returns the status and any error text.
func (r *response) String() string {
	text := strings.TrimSpace(fmt.Sprintf("%d %s", r.status, http.StatusText(r.status)))
	if r.errorText != "" {
		text += fmt.Sprintf(" (%s)", r.errorText)
	}
	return text
}

// fetch sends a GET request for u over conn, reads the response and closes conn.
func (c *checker) fetch(ctx context.Context, conn net.Conn, u *url.URL, userAgent string) (*response, error) {
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("User-Agent", userAgent)
	req.Header.Set("Accept", "*/*")
	if c.user != nil && c.maySendCredentials(u) {
		password, _ := c.user.Password()
		req.SetBasicAuth(c.user.Username(), password)
	}
	for _, cookie := range c.cookies.Cookies(u) {
		req.AddCookie(cookie)
	}
	res, err := roundTrip(conn, req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	c.cookies.SetCookies(u, res.Cookies())
	r := &response{status: res.StatusCode, location: res.Header.Get("Location"), setsCookie: len(res.Cookies()) > 0}
	contentType := strings.ToLower(res.Header.Get("Content-Type"))
	if r.isRedirect() || r.status < http.StatusOK || strings.HasPrefix(contentType, "text/event-stream") {
		return r, nil
	}
	body, err := io.ReadAll(io.LimitReader(res.Body, maxBodyBytes))
	if err != nil {
		return nil, fmt.Errorf("%v, but the body ends after %d bytes: %w", r, len(body), err)
	}
	if r.status >= http.StatusBadRequest && strings.HasPrefix(contentType, "text/plain") {
		if text, _, _ := strings.Cut(string(body), "\nRequest ID: "); len(text) <= maxQuotedBytes {
			r.errorText = strings.Join(strings.Fields(text), " ")
		}
	}
	return r, nil
}

// roundTrip sends req over conn, which already uses TLS if req needs it.
func roundTrip(conn net.Conn, req *http.Request) (*http.Response, error) {
	unused := make(chan net.Conn, 1)
	unused <- conn
	dial := func(context.Context, string, string) (net.Conn, error) {
		select {
		case conn := <-unused:
			return conn, nil
		default:
			return nil, errors.New("the server closed the connection")
		}
	}
	transport := &http.Transport{
		DialContext: dial, DialTLSContext: dial, ForceAttemptHTTP2: true,
		DisableCompression: true, MaxResponseHeaderBytes: maxHeaderBytes,
	}
	return transport.RoundTrip(req)
}

// maySendCredentials reports whether u has the scheme, host and port of the first URL, or is its
// upgrade to HTTPS on the default ports.
func (c *checker) maySendCredentials(u *url.URL) bool {
	from, to := c.start.Scheme+":"+portOf(c.start), u.Scheme+":"+portOf(u)
	return u.Hostname() == c.start.Hostname() && (from == to || (from == "http:80" && to == "https:443"))
}

// failRequest reports a request that got no complete response.
func (c *checker) failRequest(u *url.URL, err error) {
	text, remedy := err.Error(), "check the logs of the agent and the web server"
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		text = fmt.Sprintf("no complete response within %v", c.Timeout)
		remedy = "check whether the web server is overloaded or hangs, or raise --timeout"
	case u.Scheme == "http":
		remedy += ", and that this port expects neither TLS nor the PROXY protocol"
	}
	c.add(doctor.Fail, "response", text, remedy)
}
