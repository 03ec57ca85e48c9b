//go:build linux

package proxy

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	hosts "backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
	"backhand/proxy/internal/codec/socket"
	"backhand/proxy/internal/upstream/pool"
	"backhand/proxy/route"
)

// namespaceLab is a test cluster whose members run in separate network namespaces. The farm
// "farmN" tries member N first, and then a spare member that is always healthy.
type namespaceLab struct {
	lab   *hosts.Lab
	front *httptest.Server
}

// newNamespaceLab starts a front, one member for each handler, and a spare member that is always
// healthy.
func newNamespaceLab(t *testing.T, members ...http.HandlerFunc) *namespaceLab {
	hosts.Need(t, "root", "ip", "nft")
	r := &namespaceLab{lab: hosts.New(t, len(members)+2)}
	members = append(members, respondWithName("the other"))
	parts := node.Parts{Taken: time.Now(), Live: node.NewLiveSet()}
	url := func(i int) string { return "http://" + netip.AddrPortFrom(r.lab.Host(i).Addr, 8080).String() }
	var routes []route.Route
	order, errs := testRegistry().Parse([]string{"order one two"})
	if errs != nil {
		t.Fatal(errs)
	}
	for i, h := range members {
		ln, err := r.lab.Host(i+2).Listen(t.Context(), "tcp", strings.TrimPrefix(url(i+2), "http://"))
		if err != nil {
			t.Fatal(err)
		}
		srv := &http.Server{Handler: h}
		go func() { _ = srv.Serve(ln) }()
		t.Cleanup(func() { _ = srv.Close() })
		farm := fmt.Sprintf("farm%d", i+1)
		parts.Physicals = append(parts.Physicals,
			node.Physical{Farm: farm, Name: "one", URL: mustURL(url(i + 2))},
			node.Physical{Farm: farm, Name: "two", URL: mustURL(url(len(members) + 1))})
		routes = append(routes, route.Route{Path: "/" + farm, Farm: farm, Chain: order})
	}
	table, err := NewRoutes(routes)
	if err != nil {
		t.Fatal(err)
	}
	snap := node.NewSnapshot(parts)
	dial := func(ctx context.Context, from netip.Addr, addr string) (c net.Conn, err error) {
		inside := r.lab.Host(1).Do(func() error { c, err = pool.DialTCP(ctx, from, addr); return nil })
		return c, errors.Join(inside, err)
	}
	h := New(Config{Snapshot: func() *node.Snapshot { return snap }, Dial: dial}, &Settings{Routes: table})
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	srv := h.NewServer(ServerConfig{})
	go func() { _ = srv.Serve(ln) }()
	r.front = &httptest.Server{URL: "http://" + ln.Addr().String()}
	t.Cleanup(func() { _ = srv.Close(); h.pools.CloseIdle() })
	return r
}

func (r *namespaceLab) send(method, farm string, body io.Reader) (answer string, took time.Duration) {
	begun := time.Now()
	req, err := http.NewRequest(method, r.front.URL+"/"+farm, body)
	if err != nil {
		return err.Error(), 0
	}
	res, err := http.DefaultTransport.RoundTrip(req)
	if err != nil {
		return err.Error(), time.Since(begun)
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err != nil {
		b = append(b, " broken off"...)
	}
	return fmt.Sprint(res.StatusCode, " ", string(b)), time.Since(begun)
}

// upgrade opens an upgraded connection to the farm, checks that it echoes data, and returns it.
func (r *namespaceLab) upgrade(t *testing.T, farm string) net.Conn {
	c, err := net.Dial("tcp", strings.TrimPrefix(r.front.URL, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	write(t, c, "GET /"+farm+" HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
	b := bufio.NewReader(c)
	if res, err := http.ReadResponse(b, nil); err != nil || res.StatusCode != 101 {
		t.Fatalf("got %v, %v", res, err)
	}
	write(t, c, "hello")
	if _, err := b.Discard(5); err != nil {
		t.Fatal(err)
	}
	return c
}

// The front waits for a busy server, but detects a dead host within seconds for any kind of
// request.
func TestUnreachableHostsAndBusyServers(t *testing.T) {
	const upload = 8 << 20
	begun := make(chan string, 9)
	busy := func(w http.ResponseWriter, req *http.Request) {
		time.Sleep(7 * time.Second)
		n, _ := io.Copy(io.Discard, req.Body)
		_, _ = fmt.Fprint(w, n)
	}
	stuck := func(_ http.ResponseWriter, req *http.Request) { begun <- "stuck"; <-req.Context().Done() }
	stream := func(w http.ResponseWriter, req *http.Request) {
		_, _ = io.WriteString(w, "event")
		_ = http.NewResponseController(w).Flush()
		begun <- "stream"
		<-req.Context().Done()
	}
	thinks := func(_ http.ResponseWriter, req *http.Request) { begun <- "thinks"; <-req.Context().Done() }
	tunnel := func(w http.ResponseWriter, _ *http.Request) {
		c, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			return
		}
		_, _ = io.WriteString(c, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
		_, _ = io.Copy(c, c)
		_ = c.Close()
	}
	lossy := func(w http.ResponseWriter, req *http.Request) { begun <- "lossy"; busy(w, req) }
	r := newNamespaceLab(t, busy, stuck, stream, thinks, respondWithName("one"), lossy, tunnel)
	body := func() io.Reader { return strings.NewReader(strings.Repeat("x", upload)) }
	var all sync.WaitGroup
	check := func(what, method, farm string, body io.Reader, want string, within time.Duration) {
		all.Go(func() {
			if got, took := r.send(method, farm, body); !strings.HasPrefix(got, want) || took > within {
				t.Errorf("%s: got %q after %v, want %q within %v", what, got, took, want, within)
			} else {
				t.Logf("%s: %q after %v", what, got, took)
			}
		})
	}
	check("a server that reads nothing for 7 s", "POST", "farm1", body(), fmt.Sprint("200 ", upload), time.Minute)
	check("the same, where one packet in ten is lost", "POST", "farm6", body(), fmt.Sprint("200 ", upload), time.Minute)
	<-begun
	// Start dropping packets only after connecting, because a slow dial would make the front try
	// the other member. Drop exactly every tenth packet, because random loss could hit two TCP
	// probes in a row.
	const tenth = "add table ip t; add chain ip t in { type filter hook input priority 0; }; add rule ip t in numgen inc mod 10 == 9 drop"
	if out, err := r.lab.Host(7).Command(t.Context(), "nft", tenth).CombinedOutput(); err != nil {
		t.Errorf("nft: %v: %s", err, out)
	}
	if got, _ := r.send("GET", "farm5", nil); got != "200 one" { // so that there is a connection
		t.Errorf("got %q", got)
	}
	check("the host is gone while its server reads nothing of an upload", "POST", "farm2", body(), "504", 20*time.Second)
	check("the host is gone within an event stream", "GET", "farm3", nil, "200 event broken off", 20*time.Second)
	check("the host is gone while its server is processing", "GET", "farm4", nil, "200 the other", 20*time.Second)
	for range 3 {
		<-begun
	}
	c := r.upgrade(t, "farm7")
	time.Sleep(2 * time.Second) // until the member's TCP receive window has closed
	for _, i := range []int{3, 4, 5, 6, 8} {
		r.lab.Cut(i)
	}
	check("the host was gone before the request came", "GET", "farm5", nil, "200 the other", 10*time.Second)
	_ = c.SetDeadline(time.Now().Add(20 * time.Second))
	if _, err := io.WriteString(c, "are you there?"); err != nil {
		t.Error(err)
	}
	if n, err := c.Read(make([]byte, 1)); n > 0 || socket.TimedOut(err) {
		t.Errorf("the host is gone within a tunnel: %d bytes, %v, want it closed", n, err)
	}
	all.Wait()
}
