package proxy

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quic-go/quic-go"

	"backhand/proxy/internal/certtest"
)

func TestAltSvc(t *testing.T) {
	member := func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Alt-Svc", `h3=":8443"`) }
	trustProxy := func(s *Settings) { s.Trusted = []netip.Prefix{netip.MustParsePrefix("10.9.9.9/32")} }
	inHTTP3(t, member, trustProxy, func(t *testing.T, l *http3Lab) {
		check := func(what, from, host, want string) {
			t.Helper()
			c := tls.Client(l.conn(from, http3Addr), &tls.Config{InsecureSkipVerify: true})
			defer c.NetConn().Close()
			_, _ = io.WriteString(c, "GET / HTTP/1.1\r\nHost: "+host+"\r\n\r\n")
			if got := strings.Join(l.read(c, "GET").Header["Alt-Svc"], ", "); got != want {
				t.Errorf("%s: Alt-Svc is %q, want %q", what, got, want)
			}
		}
		check("default port", clientAddr, "example.com", `h3=":443"; ma=86400`)
		check("mapped port", clientAddr, "[::1]:65535", `h3=":65535"; ma=86400`)
		check("another proxy", "10.9.9.9", "example.com", "")
		l.server.SetLeaving(true)
		check("draining", clientAddr, "example.com", "")
		l.server.SetLeaving(false)

		l.server.SetConfig(ServerConfig{TLS: l.config.TLS})
		<-l.served
		check("turned off", clientAddr, "example.com", `h3=":8443"`)
		l.server.SetConfig(l.config)
		check("without a UDP socket", clientAddr, "example.com", "")
	})
}

func TestHTTP3ConnectionLimits(t *testing.T) {
	inHTTP3(t, echo, nil, func(t *testing.T, l *http3Lab) {
		l.config.MaxConns, l.config.MaxConnsPerAddr = 3, 2
		l.server.SetConfig(l.config)
		connects := func(host string) bool {
			_, _, err := l.dialFrom(t.Context(), host, nil)
			time.Sleep(100 * time.Millisecond)
			return err == nil
		}
		defer l.conn("192.0.2.1", http3Addr).Close() // TCP counts too
		for i, tc := range []struct {
			host string
			want bool
		}{{"192.0.2.1", true}, {"192.0.2.1", false}, {"192.0.2.2", true}, {"192.0.2.3", false}} {
			time.Sleep(time.Millisecond)
			if connects(tc.host) != tc.want {
				t.Errorf("connection %d: want success to be %v", i, tc.want)
			}
		}
		l.config.MaxConns = 0
		l.server.SetConfig(l.config)
		l.front.SetRoom(Room{Conns: 3})
		if connects("192.0.2.4") {
			t.Error("a connection exceeded the room")
		}
		if st := l.server.Stats(); st.RefusedConns == 0 || st.RefusedPerAddr == 0 || st.OpenHTTP3 != 2 {
			t.Errorf("stats: %+v", st)
		}
		time.Sleep(5 * time.Minute)
		if open, _ := l.front.Crowd(); open != 0 || !connects("192.0.2.1") {
			t.Errorf("%d connections remain", open)
		}
	})
}

// Clients with forged addresses never complete their QUIC handshake. They must not use up the limit
// on concurrent handshakes.
func TestHTTP3ValidatesAddressesUnderLoad(t *testing.T) {
	inHTTP3(t, echo, nil, func(t *testing.T, l *http3Lab) {
		l.clientTLS.CurvePreferences = []tls.CurveID{tls.X25519}
		l.udp.drop.Store(new(func(p memPacket) bool { return p.from.String() == http3Addr }))
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		var wg sync.WaitGroup
		for range 70 {
			wg.Go(func() { _, _, _ = l.dialFrom(ctx, "192.0.2.1", nil) })
		}
		wg.Wait()
		l.udp.drop.Store(nil)
		ln := l.server.http3.listener.Load()
		if _, got := fetch(l.client(), l.request("GET", "/", nil)); ln.Handshakes() != 64 || !strings.HasPrefix(got, "GET /") {
			t.Errorf("%d handshakes, and a real client got %q", ln.Handshakes(), got)
		}
		time.Sleep(time.Minute)
		if st := l.server.Stats(); ln.Handshakes() != 0 || st.BadTLS != 64 {
			t.Errorf("%d handshakes remain; stats: %+v", ln.Handshakes(), st)
		}
	})
}

func TestHTTP3StreamLimitCountsCanceledRequests(t *testing.T) {
	var release chan struct{}
	edit := func(s *Settings) {
		s.MaxStreams, s.Status = 2, http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-release })
	}
	inHTTP3(t, echo, edit, func(t *testing.T, l *http3Lab) {
		release = make(chan struct{})
		conn := l.dial()
		for range 2 {
			str := l.sendFrames(conn, http3Request("GET", "/status/"))
			_ = str.Close()
			time.Sleep(100 * time.Millisecond)
			str.CancelRead(0x10c)
		}
		time.Sleep(time.Second)
		_, whileRunning := conn.OpenStream()
		close(release)
		time.Sleep(time.Second)
		if _, err := conn.OpenStream(); whileRunning == nil || err != nil {
			t.Errorf("a third stream: %v while the handlers run, and %v afterwards", whileRunning, err)
		}
	})
}

func TestHTTP3MemoryBudget(t *testing.T) {
	var running, peak atomic.Int64
	member := func(http.ResponseWriter, *http.Request) {
		if n := running.Add(1); n > peak.Load() {
			peak.Store(n)
		}
		time.Sleep(time.Second)
		running.Add(-1)
	}
	inHTTP3(t, member, nil, func(t *testing.T, l *http3Lab) {
		l.front.SetRoom(Room{StreamMemory: 512 << 10})
		conn := l.dial()
		var streams []*quic.Stream
		for range 30 {
			str := l.sendFrames(conn, http3Request("GET", "/"))
			_ = str.Close()
			streams = append(streams, str)
			time.Sleep(5 * time.Millisecond)
		}
		for _, str := range streams {
			if got := readStatus(str); got != "200" {
				t.Errorf("status %s", got)
			}
		}
		if peak.Load() > 15 || l.front.DelayedStreams() == 0 {
			t.Errorf("%d requests ran at once, and %d were delayed", peak.Load(), l.front.DelayedStreams())
		}
		for range 30 {
			streams = append(streams[:0], l.sendFrames(conn, []byte{1, 5}))
		}
		if got := readStatus(streams[0]); !strings.Contains(got, "267") { // H3_REQUEST_REJECTED
			t.Errorf("a stream beyond the queue's memory: %s", got)
		}
		time.Sleep(time.Minute)
		if !l.front.connLimiter.streams.IsPlentiful() {
			t.Error("memory remains charged")
		}
	})
}

func TestHTTP3StalledClientYieldsItsMemberConnection(t *testing.T) {
	member := func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/large" {
			_, _ = w.Write(make([]byte, 4<<20))
		}
	}
	edit := func(s *Settings) {
		s.ClientIdle, s.Origins[0].Conns = time.Hour, ConnSettings{Conns: 2, Queue: time.Minute}
	}
	inHTTP3(t, member, edit, func(t *testing.T, l *http3Lab) {
		conn, _, _ := l.dialFrom(t.Context(), "192.0.2.1", &quic.Config{InitialStreamReceiveWindow: 16 << 10})
		for range 2 {
			_ = l.sendFrames(conn, http3Request("GET", "/large")).Close()
		}
		time.Sleep(20 * time.Second)
		if res, got := fetch(l.client(), l.request("GET", "/", nil)); res.StatusCode != 200 || l.front.lastEviction.Load() == nil {
			t.Errorf("status %d, %q", res.StatusCode, got)
		}
	})
}

func TestHTTP3RequestsHaveTheCurrentAddress(t *testing.T) {
	inHTTP3(t, echo, nil, func(t *testing.T, l *http3Lab) {
		conn, socket, _ := l.dialFrom(t.Context(), clientAddr, nil)
		c := http3Client(conn)
		fetch(c, l.request("GET", "/", nil))
		socket.moveTo("192.0.2.99:4000")
		fetch(c, l.request("GET", "/", nil)) // the new path is validated meanwhile
		time.Sleep(time.Second)
		if _, got := fetch(c, l.request("GET", "/", nil)); !strings.Contains(got, "X-Forwarded-For: 192.0.2.99\n") {
			t.Errorf("the member got:\n%s", got)
		}
	})
}

func TestHTTP3SharesTLSSettings(t *testing.T) {
	var presented atomic.Int64
	edit := func(s *Settings) {
		s.Status = http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { presented.Store(int64(len(r.TLS.PeerCertificates))) })
	}
	inHTTP3(t, echo, edit, func(t *testing.T, l *http3Lab) {
		cert, roots := certtest.New(t)
		l.clientTLS.ClientSessionCache, l.clientTLS.Certificates = tls.NewLRUClientSessionCache(1), []tls.Certificate{cert}
		visit := func() quic.ConnectionState {
			conn := l.dial()
			fetch(http3Client(conn), l.request("GET", "/status/", nil))
			time.Sleep(time.Second)
			return conn.ConnectionState()
		}
		visit()
		if state := visit(); !state.TLS.DidResume || state.Used0RTT || presented.Load() != 0 {
			t.Errorf("resumed: %v, 0-RTT: %v, client certificates: %d", state.TLS.DidResume, state.Used0RTT, presented.Load())
		}
		l.config.AskFor = roots
		l.server.SetConfig(l.config)
		visit()
		withCert := 0
		for _, c := range l.server.conns.list() {
			if c.info.cert != nil {
				withCert++
			}
		}
		if presented.Load() != 1 || withCert != 1 {
			t.Errorf("after asking for one, the client presented %d certificates on %d connections", presented.Load(), withCert)
		}
		l.config.TLS, l.config.AskFor = l.config.TLS.Clone(), x509.NewCertPool()
		l.config.TLS.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) { return nil, errors.New("unknown name") }
		l.server.SetConfig(l.config)
		if _, _, err := l.dialFrom(t.Context(), clientAddr, nil); err == nil {
			t.Error("a handshake succeeded that the TCP listener refuses")
		}
	})
}

// During a graceful shutdown, a request that was sent before the client saw GOAWAY is served. Its
// response arrives even if the last packets are lost and must be retransmitted.
func TestHTTP3GracefulShutdown(t *testing.T) {
	member := func(w http.ResponseWriter, _ *http.Request) {
		time.Sleep(5 * time.Second)
		_, _ = io.WriteString(w, "done")
	}
	for name, stop := range map[string]func(*http3Lab){
		"Shutdown":   func(l *http3Lab) { _ = l.server.Shutdown(context.Background()) },
		"turned off": func(l *http3Lab) { l.server.SetConfig(ServerConfig{TLS: l.config.TLS}); <-l.served },
	} {
		t.Run(name, func(t *testing.T) {
			inHTTP3(t, member, nil, func(t *testing.T, l *http3Lab) {
				idle, late := l.client(), l.dial()
				time.Sleep(time.Second)
				start := time.Now()
				var wg sync.WaitGroup
				wg.Go(func() {
					stop(l)
					_ = l.server.Close()
				})
				time.Sleep(100 * time.Millisecond)
				if _, _, err := l.dialFrom(t.Context(), clientAddr, nil); err == nil || idle.Context().Err() == nil {
					t.Errorf("a new connection: %v; the idle one: %v", err, idle.Context().Err())
				}
				str := l.sendFrames(late, http3Request("GET", "/"))
				_ = str.Close()
				l.udp.drop.Store(new(func(memPacket) bool { return time.Since(start)/time.Second == 5 }))
				if got, err := io.ReadAll(str); !strings.HasSuffix(string(got), "done") {
					t.Errorf("the late request returned %q, %v", got, err)
				}
				wg.Wait()
				if time.Since(start) > 10*time.Second {
					t.Errorf("it took %v", time.Since(start))
				}
			})
		})
	}
}

func TestHTTP3ShutdownWaitsForASlowHandshake(t *testing.T) {
	inHTTP3(t, echo, nil, func(t *testing.T, l *http3Lab) {
		start := time.Now()
		l.udp.drop.Store(new(func(memPacket) bool { return l.server.hasHandshakes() && time.Since(start) < 2*time.Second }))
		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(func() {
			time.Sleep(100 * time.Millisecond)
			_ = l.server.Shutdown(context.Background())
			_ = l.server.Close()
		})
		str := l.sendFrames(l.dial(), http3Request("GET", "/"))
		_ = str.Close()
		if got, err := io.ReadAll(str); err != nil || len(got) == 0 || time.Since(start) < 2*time.Second {
			t.Errorf("got %q, %v after %v", got, err, time.Since(start))
		}
	})
}

func TestHTTP3StatelessResetAfterACrash(t *testing.T) {
	inHTTP3(t, echo, nil, func(t *testing.T, l *http3Lab) {
		c := l.client()
		fetch(c, l.request("GET", "/", nil))
		l.udp.drop.Store(new(func(memPacket) bool { return true }))
		_ = l.server.Close()
		<-l.served
		l.udp.drop.Store(nil)
		l.server = l.front.NewServer(l.config)
		l.serveUDP()
		start := time.Now()
		_, err := c.RoundTrip(l.request("GET", "/"+strings.Repeat("x", 100), nil))
		if _, isReset := errors.AsType[*quic.StatelessResetError](err); !isReset || time.Since(start) > time.Second {
			t.Errorf("got %v after %v", err, time.Since(start))
		}
	})
}
