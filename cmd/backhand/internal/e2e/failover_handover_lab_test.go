//go:build long

package e2e

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
)

// hangLimit is far above the time that a move takes, and far below that of a TCP keepalive.
const hangLimit = 12 * time.Second

// serveSlowly has pages that take 300 ms, an endless download, and a WebSocket.
func serveSlowly(w http.ResponseWriter, r *http.Request) {
	switch r.URL.Path {
	case "/page":
		time.Sleep(300 * time.Millisecond)
	case "/endless":
		fmt.Fprintln(w, "hello")
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	case "/talk":
		if c, _, err := http.NewResponseController(w).Hijack(); err == nil {
			defer c.Close()
			fmt.Fprint(c, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
			_, _ = io.Copy(io.Discard, c)
		}
		return
	}
	fmt.Fprint(w, "hello")
}

// sendPages posts ten pages a second by each way of connecting, until stop is called. None may fail.
func (b *twoBalancers) sendPages(address string) (stop func()) {
	ctx, cancel := context.WithTimeout(b.t.Context(), 5*time.Minute)
	var wg sync.WaitGroup
	var served atomic.Int32
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		return b.Host(4).Dial(ctx, network, addr)
	}
	plain := "http://" + net.JoinHostPort(address, "80") + "/page"
	for name, way := range map[string]struct {
		url       string
		transport *http.Transport
	}{
		"new connections": {plain, &http.Transport{DisableKeepAlives: true}},
		"keep-alive":      {plain, &http.Transport{MaxIdleConnsPerHost: 10}},
		"HTTP/2": {
			"https://" + net.JoinHostPort(address, "443") + "/page",
			&http.Transport{ForceAttemptHTTP2: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}},
		},
	} {
		way.transport.DialContext = dial
		client := &http.Client{Transport: way.transport, Timeout: hangLimit}
		post := func() {
			res, err := client.Post(way.url, "text/plain", strings.NewReader("a=1"))
			var body []byte
			if err == nil {
				body, err = io.ReadAll(res.Body)
				res.Body.Close()
			}
			if err != nil || string(body) != "hello" {
				b.t.Errorf("%s with %s: %q, %v", address, name, body, err)
			}
			served.Add(1)
		}
		b.t.Cleanup(client.CloseIdleConnections)
		wg.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
				wg.Go(post)
			}
		})
	}
	stop = func() { cancel(); wg.Wait() }
	b.t.Cleanup(stop)
	lab.Eventually(b.t, time.Minute, func() error {
		if served.Load() < 30 {
			return errors.New("too few pages were served")
		}
		return nil
	})
	return stop
}

// openStream sends a request whose response never ends. wait fails unless it is cut off in time.
func (b *twoBalancers) openStream(address, path, headers string) (wait func()) {
	c, err := b.Host(4).Dial(b.t.Context(), "tcp", net.JoinHostPort(address, "80"))
	if err != nil {
		b.t.Fatal(err)
	}
	_ = c.(*net.TCPConn).SetKeepAlive(false)
	fmt.Fprintf(c, "GET %s HTTP/1.1\r\nHost: x\r\n%s\r\n", path, headers)
	_ = c.SetDeadline(time.Now().Add(time.Minute))
	if _, err := c.Read(make([]byte, 1)); err != nil {
		b.t.Fatal(err)
	}
	return func() {
		defer c.Close()
		_ = c.SetDeadline(time.Now().Add(hangLimit))
		if _, err := io.Copy(io.Discard, c); errors.Is(err, os.ErrDeadlineExceeded) {
			b.t.Errorf("the client of %s at %s still waits", path, address)
		}
	}
}

// testPlannedMoves moves the addresses in each voluntary way, under steady traffic.
func testPlannedMoves(t *testing.T) {
	b := newTwoBalancers(t, manualBlock(t, "cluster.md#Shared addresses", "toml")+"spread = '0s'\n")
	cert := b.file(0, "pem")
	writeBrowserCertificate(t, cert, "example.com")
	for i := 1; i <= 2; i++ {
		text, _ := os.ReadFile(b.file(i, "toml"))
		b.write(b.file(i, "toml"), strings.Replace(string(text), `{ address = ":80" }`,
			fmt.Sprintf(`{ address = ":80" }, { address = ":443", certificates = [{ cert = %q }] }`, cert), 1))
		b.command(i, "reload")
	}
	b.addrManagers[1] = b.start(1, "addresses")
	b.waitForHolder(1, sharedV4)
	b.waitForHolder(1, sharedV6)
	b.addrManagers[2] = b.start(2, "addresses")
	for i, step := range []struct {
		name       string
		move, undo func(host int)
	}{
		{"a drain", func(h int) { b.command(h, "drain") }, func(h int) { b.command(h, "undrain") }},
		{"the agent stops", func(h int) { b.agents[h].Stop(t) }, func(h int) { b.agents[h] = b.start(h, "run") }},
		{"the manager stops", func(h int) { b.addrManagers[h].Stop(t) }, func(h int) { b.addrManagers[h] = b.start(h, "addresses") }},
		// The streams belong to the old process, which the agent cannot close.
		{"a drain after an upgrade", func(h int) { b.command(h, "upgrade"); b.command(h, "drain") }, func(int) {}},
	} {
		t.Log(step.name)
		holder, standby := 1+i%2, 2-i%2
		b.waitUntilServed(fmt.Sprint("10.58.4.", standby))
		b.waitForListing(holder, fmt.Sprintf("holder: host%d; standby: host%d", holder, standby))
		var ends []func()
		for _, address := range []string{sharedV4, sharedV6} {
			ends = append(ends, b.sendPages(address), b.openStream(address, "/endless", ""),
				b.openStream(address, "/talk", "Connection: Upgrade\r\nUpgrade: websocket\r\n"))
		}
		step.move(holder)
		lab.Eventually(t, 2*time.Minute, func() error { // a drain waits a minute for the streams
			if slices.Contains(b.holders(sharedV4), holder) {
				return errors.New("the address has not moved")
			}
			return nil
		})
		b.waitForHolder(standby, sharedV4)
		b.waitForHolder(standby, sharedV6)
		for _, end := range ends {
			end()
		}
		if rules := b.mustRun(holder, "nft", "list", "ruleset"); rules != "" {
			t.Errorf("these rules remain:\n%s", rules)
		}
		step.undo(holder)
	}
}

func (b *twoBalancers) command(host int, name string) {
	b.t.Helper()
	if code, out, errs := runBackhand(b.t, name, "-c", b.file(host, "toml")); code != exitOK {
		b.t.Fatalf("%s on host%d: %s%s", name, host, out, errs)
	}
}
