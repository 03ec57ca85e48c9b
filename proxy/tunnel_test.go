package proxy

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"backhand/gossip/node"
)

// upperCaseTunnel returns a member that accepts an upgrade to the given protocol and then echoes
// every line in upper case.
func upperCaseTunnel(protocol string) func(int, net.Conn, *bufio.Reader) {
	return func(_ int, c net.Conn, r *bufio.Reader) {
		req, err := http.ReadRequest(r)
		if err != nil {
			return
		}
		if req.Header.Get("Upgrade") == "" {
			_, _ = io.WriteString(c, "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nno switch")
			return
		}
		_, _ = io.WriteString(c, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nBackhand-Load: 1\r\nUpgrade: "+protocol+"\r\n\r\nhello\n")
		for {
			line, err := r.ReadString('\n')
			if err != nil {
				return
			}
			_, _ = io.WriteString(c, strings.ToUpper(line))
		}
	}
}

func readLine(t *testing.T, r *bufio.Reader, want string) {
	t.Helper()
	if got, err := r.ReadString('\n'); got != want+"\n" || err != nil {
		t.Errorf("read %q, %v; want %q", got, err, want)
	}
}

const webSocketRequest = "GET /chat HTTP/1.1\r\nHost: x\r\nConnection: keep-alive, Upgrade\r\nUpgrade: websocket\r\n\r\n"

// An upgrade succeeds through two agents, even if the first member tried is dead. The upgraded
// connection survives a reload, and Drain waits for it to close.
func TestUpgrade(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr)
		l.addNode("dead", deadAddr, "web")
		l.addNode("www1", "10.0.0.2:80", "web")
		front := l.serveAgent("front", frontAddr, l.webSite("order dead www1"))
		own := newTestOrigin("web", "127.0.0.1:8080")
		l.serveAgent("www1", "10.0.0.2:80", &Settings{Origins: []*Origin{own}})
		l.serveConns("127.0.0.1:8080", upperCaseTunnel("WebSocket"))
		c := l.conn(clientAddr, frontAddr)
		// The client sends data before it receives the 101.
		go func() { _, _ = io.WriteString(c, webSocketRequest+"early\n") }()
		r := bufio.NewReader(c)
		res, err := http.ReadResponse(r, nil)
		if err != nil || res.StatusCode != 101 || res.Header.Get("Upgrade") != "WebSocket" || res.Header.Get("Backhand-Load") != "" {
			t.Fatalf("got %+v, %v", res, err)
		}
		readLine(t, r, "hello")
		readLine(t, r, "EARLY")
		write(t, c, "one\n")
		readLine(t, r, "ONE")

		live := l.liveOf("web", "www1")
		if live.Outstanding() != 0 || live.Chosen() != 1 || front.InFlight() != 1 || l.outcomeCount() != 0 {
			t.Errorf("while it lasts: outstanding %d, chosen %d, in flight %d", live.Outstanding(), live.Chosen(), front.InFlight())
		}
		time.Sleep(time.Second)
		var m node.Service
		own.Meter.Read(&m, time.Now())
		if m.InFlight != 0 || m.Completions != 1 {
			t.Errorf("unexpected meter reading at the member: %+v", m)
		}
		next := l.webSite("order nobody")
		next.Connect = time.Minute
		front.SetSite(next)
		write(t, c, "two\n")
		readLine(t, r, "TWO")

		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if front.Drain(short) == nil {
			t.Error("Drain did not wait for the upgraded connection")
		}
		write(t, c, "three\n")
		readLine(t, r, "THREE")
		_ = c.Close()
		if err := front.Drain(t.Context()); err != nil {
			t.Error(err)
		}
		o := l.outcome()
		if o.Status != 101 || o.Err != nil || o.Bytes != int64(len("hello\nEARLY\nONE\nTWO\nTHREE\n")) || o.Attempts != 2 || o.Took < 2*time.Second {
			t.Errorf("outcome %+v", o)
		}
	})
}

func TestDisallowedUpgrades(t *testing.T) {
	for _, tc := range []struct {
		what, request, protocol string
		status                  int
		body                    string
	}{
		{"WebSocket", webSocketRequest, "websocket", 101, ""},
		{"another protocol than was asked for", webSocketRequest, "h2c", 502, "invalid HTTP response"},
		{"h2c", strings.Replace(webSocketRequest, "websocket", "h2c", 1), "h2c", 200, "no switch"},
		{"one of several", strings.Replace(webSocketRequest, "websocket", "websocket, h2c", 1), "h2c", 200, "no switch"},
		{"not named in Connection", strings.Replace(webSocketRequest, ", Upgrade", "", 1), "websocket", 200, "no switch"},
		{"HTTP/1.0", strings.Replace(webSocketRequest, "1.1", "1.0", 1), "websocket", 200, "no switch"},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			l.addPhysical("web", "p", "http://127.0.0.1:8080")
			l.serveConns("127.0.0.1:8080", upperCaseTunnel(tc.protocol))
			l.serveAgent("front", frontAddr, l.webSite())
			c := l.conn(clientAddr, frontAddr)
			go func() { _, _ = io.WriteString(c, tc.request) }()
			res, err := http.ReadResponse(bufio.NewReader(c), nil)
			if err != nil || res.StatusCode != tc.status {
				t.Fatalf("%s: %+v, %v", tc.what, res, err)
			}
			if tc.status != 101 {
				if b, _ := io.ReadAll(res.Body); !strings.Contains(string(b), tc.body) {
					t.Errorf("%s: %q", tc.what, b)
				}
			}
			_ = c.Close()
			synctest.Wait()
			if live := l.liveOf("web", "p"); live.Outstanding() != 0 || (live.Failed() == 1) != (tc.status == 502) {
				t.Errorf("%s: outstanding %d, failed %d", tc.what, live.Outstanding(), live.Failed())
			}
		})
	}
}

// upgradingMember returns a member that accepts any upgrade, unless the path tells it to
// refuse, and then echoes each line in upper case. It fails the test if data follows the request
// before it has responded.
func upgradingMember(t *testing.T) func(int, net.Conn, *bufio.Reader) {
	return func(_ int, c net.Conn, r *bufio.Reader) {
		for {
			req, err := http.ReadRequest(r)
			if err != nil {
				return
			}
			body, err := io.ReadAll(req.Body)
			if err != nil {
				t.Errorf("the body ends after %d bytes with %v", len(body), err)
			}
			_ = c.SetReadDeadline(time.Now().Add(time.Second))
			if b, err := r.Peek(1); !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("received %q, %v before responding", b, err)
			}
			_ = c.SetReadDeadline(time.Time{})
			said := fmt.Sprintf("%s with %d bytes for %s", req.Method, len(body), req.Header.Get("Upgrade"))
			if req.URL.Path == "/refused" || req.Header.Get("Upgrade") == "" {
				fmt.Fprintf(c, "HTTP/1.1 409 Conflict\r\nContent-Length: %d\r\n\r\n%s", len(said), said)
				continue
			}
			fmt.Fprintf(c, "HTTP/1.1 101 UPGRADED\r\nContent-Type: application/vnd.docker.raw-stream\r\nConnection: Upgrade\r\n"+
				"Upgrade: %s\r\n\r\n%s\n", req.Header.Get("Upgrade"), said)
			for {
				line, err := r.ReadString('\n')
				if err != nil {
					return
				}
				_, _ = io.WriteString(c, strings.ToUpper(line))
			}
		}
	}
}

// inUpgradeLab runs f twice: with one agent in front of the given member, and with two.
func inUpgradeLab(t *testing.T, member func(int, net.Conn, *bufio.Reader), f func(t *testing.T, c net.Conn, r *bufio.Reader)) {
	t.Helper()
	protocols := []string{"websocket", "tcp", "tailscale-control-protocol", "spdy/3.1"}
	for _, agents := range []int{1, 2} {
		t.Run(fmt.Sprint(agents, " agents"), func(t *testing.T) {
			inLab(t, func(t *testing.T, l *lab) {
				l.serveConns(localOriginAddr, member)
				site := &Settings{Origins: []*Origin{newTestOrigin("web", localOriginAddr)}, Protocols: protocols}
				if agents == 2 {
					l.addNode("front", frontAddr)
					l.addNode("www1", "10.0.0.2:80", "web").Interval = time.Hour
					l.serveAgent("www1", "10.0.0.2:80", site)
					site = l.webSite("order www1")
					site.Protocols = protocols
				}
				l.serveAgent("front", frontAddr, site)
				c := l.conn(clientAddr, frontAddr)
				f(t, c, bufio.NewReader(c))
				synctest.Wait()
			})
		})
	}
}

func upgradeRequest(method, path, protocol string, more ...string) string {
	return fmt.Sprintf("%s %s HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: %s\r\n%s\r\n", method, path, protocol, strings.Join(more, ""))
}

// Upgrades must work with any method. For example, docker exec, kubectl exec and Tailscale upgrade
// with POST, with or without a body.
func TestUpgradesOfAnyMethod(t *testing.T) {
	long := strings.Repeat("x", 200_000)
	for _, tc := range []struct{ what, request, said string }{
		{"docker exec", upgradeRequest("POST", "/exec/1/start", "tcp", "Content-Length: 15\r\n") + `{"Detach":true}`, "POST with 15 bytes for tcp"},
		{"docker attach", upgradeRequest("POST", "/containers/1/attach", "tcp"), "POST with 0 bytes for tcp"},
		{"kubectl exec", upgradeRequest("POST", "/exec", "SPDY/3.1", "Content-Length: 0\r\n"), "POST with 0 bytes for SPDY/3.1"},
		{"Tailscale", upgradeRequest("POST", "/ts2021", "tailscale-control-protocol"), "POST with 0 bytes for tailscale-control-protocol"},
		{"a chunked body", upgradeRequest("PUT", "/", "tcp", "Transfer-Encoding: chunked\r\n") + "2\r\nhi\r\n0\r\n\r\n", "PUT with 2 bytes for tcp"},
		{"a long body", upgradeRequest("POST", "/", "tcp", "Content-Length: 200000\r\n") + long, "POST with 200000 bytes for tcp"},
		{"a long chunked body", upgradeRequest("POST", "/", "tcp", "Transfer-Encoding: chunked\r\n") + "30d40\r\n" + long + "\r\n0\r\n\r\n", "POST with 200000 bytes for tcp"},
		{"a body that is asked for", upgradeRequest("POST", "/", "tcp", "Content-Length: 2\r\nExpect: 100-continue\r\n") + "hi", "POST with 2 bytes for tcp"},
		{"a GET with a body", upgradeRequest("GET", "/", "websocket", "Content-Length: 2\r\n") + "hi", "GET with 2 bytes for websocket"},
	} {
		t.Run(tc.what, func(t *testing.T) {
			inUpgradeLab(t, upgradingMember(t), func(t *testing.T, c net.Conn, r *bufio.Reader) {
				go func() { _, _ = io.WriteString(c, tc.request+"early\n") }()
				res, err := http.ReadResponse(r, nil)
				if err != nil || res.StatusCode != 101 || res.Header.Get("Content-Type") != "application/vnd.docker.raw-stream" {
					t.Fatalf("got %+v, %v", res, err)
				}
				readLine(t, r, tc.said)
				readLine(t, r, "EARLY")
				time.Sleep(50 * time.Minute) // such a connection may be silent for an hour
				write(t, c, "late\n")
				readLine(t, r, "LATE")
			})
		})
	}
}

// If a member declines an upgrade, its response is forwarded normally, and the client's further
// data is parsed as the next request.
func TestUpgradeThatIsRefused(t *testing.T) {
	inUpgradeLab(t, upgradingMember(t), func(t *testing.T, c net.Conn, r *bufio.Reader) {
		first := upgradeRequest("POST", "/refused", "tcp", "Content-Length: 2\r\n") + "hi"
		other := upgradeRequest("PUT", "/", "not-listed") // this Upgrade header is not forwarded
		go func() { _, _ = io.WriteString(c, first+other+"DELETE /next HTTP/1.1\r\nHost: x\r\n\r\n") }()
		for _, want := range []string{"POST with 2 bytes for tcp", "PUT with 0 bytes for ", "DELETE with 0 bytes for "} {
			res, err := http.ReadResponse(r, nil)
			if err != nil || res.StatusCode != 409 {
				t.Fatalf("got %+v, %v", res, err)
			}
			if b, err := io.ReadAll(res.Body); string(b) != want || err != nil {
				t.Errorf("got %q, %v; want %q", b, err, want)
			}
		}
	})
}

// A member may respond with 101 before it has read the whole request. The rest of the body must be
// forwarded, followed by the data of the new protocol.
func TestUpgradeWithinTheBody(t *testing.T) {
	member := func(_ int, c net.Conn, r *bufio.Reader) {
		req, err := http.ReadRequest(r)
		if err != nil {
			return
		}
		_, _ = io.WriteString(c, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\nhello\n")
		body, err := io.ReadAll(req.Body)
		line, _ := r.ReadString('\n')
		fmt.Fprintf(c, "%s %v %s", body, err, line)
	}
	inUpgradeLab(t, member, func(t *testing.T, c net.Conn, r *bufio.Reader) {
		write(t, c, upgradeRequest("POST", "/", "tcp", "Transfer-Encoding: chunked\r\n")+"1\r\na\r\n")
		if res, err := http.ReadResponse(r, nil); err != nil || res.StatusCode != 101 {
			t.Fatalf("got %+v, %v", res, err)
		}
		readLine(t, r, "hello")
		time.Sleep(5 * time.Minute)
		write(t, c, "1\r\nb\r\n0\r\n\r\nand more\n")
		readLine(t, r, "ab <nil> and more")
	})
}
