package load

import (
	"bufio"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"time"
)

// TLS loads use a goroutine per connection, as crypto/tls requires, and only closed-loop GETs.

// ClientTLS returns a configuration for full handshakes with parameters that all proxies support.
func ClientTLS(protocol string) *tls.Config {
	return &tls.Config{
		InsecureSkipVerify: true, ServerName: host, NextProtos: []string{protocol},
		MinVersion: tls.VersionTLS13, CurvePreferences: []tls.CurveID{tls.X25519},
	}
}

const (
	host         = "www.example.com"
	browserAgent = "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/140.0.0.0 Safari/537.36"
)

// requestHeaders returns the headers of a TLS request other than Host: one, or a browser's.
func (s Spec) requestHeaders() [][2]string {
	if s.Site {
		return siteHeaders()
	}
	if !s.Browser {
		return [][2]string{{"user-agent", "bench/1"}}
	}
	return [][2]string{
		{"sec-ch-ua", `"Chromium";v="140", "Not=A?Brand";v="24"`},
		{"sec-ch-ua-mobile", "?0"},
		{"sec-ch-ua-platform", `"Linux"`},
		{"user-agent", browserAgent},
		{"accept", "image/avif,image/webp,image/apng,image/svg+xml,image/*,*/*;q=0.8"},
		{"sec-fetch-site", "same-origin"},
		{"sec-fetch-mode", "no-cors"},
		{"sec-fetch-dest", "image"},
		{"referer", "https://www.example.com/shop/basket"},
		{"accept-encoding", "gzip, deflate, br, zstd"},
		{"accept-language", "en-US,en;q=0.9"},
		{"cookie", "visitor=0123456789abcdef0123456789abcdef; theme=dark"},
	}
}

// tlsLoad holds the state of one TLS run.
type tlsLoad struct {
	spec           Spec
	targets        []target // one, except for the site
	end            time.Time
	handshakeSlots chan struct{} // limits concurrent handshakes

	mu        sync.Mutex
	result    Result
	latencies []uint32
}

func runTLS(s Spec) Result {
	l := &tlsLoad{spec: s, targets: s.targets(), end: time.Now().Add(s.Duration), handshakeSlots: make(chan struct{}, 64)}
	var wg sync.WaitGroup
	for i := range s.Conns {
		ip := s.Addr.Addr()
		for range i % max(s.Hosts, 1) {
			ip = ip.Next()
		}
		wg.Go(func() {
			var err error
			for err == nil {
				err = l.runConnection(netip.AddrPortFrom(ip, s.Addr.Port()))
			}
			if time.Now().Before(l.end) {
				l.updateResult(func(r *Result) { r.Errors++ })
			}
		})
	}
	wg.Wait()
	if s.Site {
		s.Duration += max(0, time.Since(l.end))
	}
	return l.result.withLatencies(s.Duration.Seconds(), l.latencies)
}

func (l *tlsLoad) updateResult(f func(*Result)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f(&l.result)
}

func (l *tlsLoad) recordResponse(t target, sentAt time.Time, is200 bool, length int64) {
	l.updateResult(func(r *Result) {
		l.latencies = append(l.latencies, uint32(time.Since(sentAt)/latencyUnit))
		r.BodyBytes += length
		if !is200 {
			r.BadStatus++
		} else if length < t.minLength || length > t.maxLength {
			r.BadLength++
		}
	})
}

// countingConn adds the bytes read to the result.
type countingConn struct {
	net.Conn
	l *tlsLoad
}

func (c countingConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.l.updateResult(func(r *Result) { r.Bytes += int64(n) })
	return n, err
}

// runConnection dials and uses one connection. It returns nil if another should follow.
func (l *tlsLoad) runConnection(addr netip.AddrPort) error {
	if l.spec.HTTP3 {
		return l.runHTTP3Connection()
	}
	protocol, runProtocol := "http/1.1", l.runHTTP1
	if l.spec.Streams > 0 {
		protocol, runProtocol = "h2", l.runHTTP2
	}
	sentAt := time.Now()
	l.handshakeSlots <- struct{}{}
	c, err := tls.DialWithDialer(&net.Dialer{Deadline: l.end, KeepAlive: -1}, "tcp4", addr.String(), ClientTLS(protocol))
	<-l.handshakeSlots
	if err != nil {
		return err
	}
	defer c.Close()
	if !l.spec.Close {
		sentAt = time.Now()
	}
	deadline := l.end
	if l.spec.Site {
		deadline = deadline.Add(siteTimeout)
	}
	_ = c.SetDeadline(deadline)
	if err := runProtocol(countingConn{c, l}, sentAt); err != nil || l.spec.Close {
		return err
	}
	_, _ = io.Copy(io.Discard, c)
	if !time.Now().Before(l.end) {
		l.updateResult(func(r *Result) { r.Open++ })
	}
	return io.EOF
}

func (s Spec) oneRequestPerConn() bool { return s.Close || s.Idle }

func (l *tlsLoad) runHTTP1(c net.Conn, sentAt time.Time) error {
	lines := []string{"GET " + l.spec.Path + " HTTP/1.1", "Host: " + host}
	for _, f := range l.spec.requestHeaders() {
		lines = append(lines, f[0]+": "+f[1])
	}
	request, in := []byte(strings.Join(lines, "\r\n")+"\r\n\r\n"), bufio.NewReader(c)
	for ; ; sentAt = time.Now() {
		if _, err := c.Write(request); err != nil {
			return err
		}
		res, err := http.ReadResponse(in, nil)
		if err != nil {
			return err
		}
		n, err := io.Copy(io.Discard, res.Body)
		if err != nil {
			return err
		}
		l.recordResponse(l.targets[0], sentAt, res.StatusCode == http.StatusOK, n)
		if l.spec.oneRequestPerConn() {
			return nil
		}
	}
}
