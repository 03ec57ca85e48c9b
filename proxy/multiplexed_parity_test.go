package proxy

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	hosts "backhand/gossip/gossiptest/lab"
)

var (
	distantLink = linkProfile{roundTrip: 40 * time.Millisecond, bytesPerSecond: 10e6}
	lossyLink   = linkProfile{roundTrip: 40 * time.Millisecond, bytesPerSecond: 500e3, loss: 0.02}
	narrowLink  = linkProfile{roundTrip: 100 * time.Millisecond, bytesPerSecond: 40e3}
	fastLink    = linkProfile{roundTrip: 40 * time.Millisecond, bytesPerSecond: 1e9}
)

// blankBody is an endless request or response body that counts its bytes.
type blankBody struct{ read atomic.Int64 }

func (b *blankBody) Read(p []byte) (int, error) {
	clear(p)
	b.read.Add(int64(len(p)))
	return len(p), nil
}

// serveTransfers is the member for tests over a link. The query is a number of bytes.
func serveTransfers(w http.ResponseWriter, r *http.Request) {
	size, _ := strconv.ParseInt(r.URL.RawQuery, 10, 64)
	switch r.URL.Path {
	case "/download":
		_, _ = io.CopyN(w, new(blankBody), size)
	case "/broken":
		_, _ = io.CopyN(w, new(blankBody), size)
		panic(http.ErrAbortHandler)
	case "/refuse":
		w.Header().Set("Connection", "close")
		http.Error(w, "refused", http.StatusForbidden)
	case "/slow":
		time.Sleep(4 * time.Second)
	case "/pause":
		_, _ = io.CopyN(io.Discard, r.Body, size)
		time.Sleep(20 * time.Second)
	default:
		n, _ := io.Copy(io.Discard, r.Body)
		fmt.Fprint(w, n)
	}
}

// linkClient is a client of serveTransfers.
type linkClient struct {
	*http3Lab
	transport http.RoundTripper
	version   int
	received  atomic.Int64 // by all downloads
}

func overLink(t *testing.T, p linkProfile, version int, f func(t *testing.T, c *linkClient)) {
	t.Helper()
	inHTTP3(t, serveTransfers, func(s *Settings) { s.MaxBody = 100 << 20 }, func(t *testing.T, l *http3Lab) {
		l.setLink(p)
		c := &linkClient{http3Lab: l, transport: l.clientOverLink(version), version: version}
		if res, got := fetch(c.transport, l.request("GET", "/", nil)); res.ProtoMajor != version {
			t.Fatalf("the first request: %s, %q", res.Proto, got)
		}
		f(t, c)
	})
}

// Write counts downloaded bytes.
func (c *linkClient) Write(p []byte) (int, error) {
	c.received.Add(int64(len(p)))
	return len(p), nil
}

// download must receive size bytes, unless ctx ends.
func (c *linkClient) download(ctx context.Context, size int64, priority string) {
	req := c.request("GET", fmt.Sprint("/download?", size), nil).WithContext(ctx)
	req.Header.Set("Priority", priority)
	var n int64
	res, err := c.transport.RoundTrip(req)
	if err == nil {
		n, err = io.Copy(c, res.Body)
		_ = res.Body.Close()
	}
	if ctx.Err() == nil && (err != nil || n != size) {
		c.t.Errorf("received %d of %d bytes with priority %q: %v", n, size, priority, err)
	}
}

// upload must deliver size bytes. It returns how long that took.
func (c *linkClient) upload(size int) time.Duration {
	start := time.Now()
	if _, got := fetch(c.transport, c.request("POST", "/", bytes.NewReader(make([]byte, size)))); got != fmt.Sprint(size) {
		c.t.Errorf("an upload of %d bytes returned %q", size, got)
	}
	return time.Since(start)
}

// Every HTTP version must show the same behaviour on every link. Times are those of the bubble.
func TestVersionsBehaveAlike(t *testing.T) {
	for name, check := range map[string]func(*testing.T, *linkClient){
		"transfers":               checkTransfers,
		"refused upload":          checkRefusedUpload,
		"memory shortage":         checkMemoryShortage,
		"broken response":         checkBrokenResponse,
		"urgent response":         checkUrgentResponse,
		"endless urgent response": checkEndlessResponse,
		"stalled urgent response": checkStalledResponse,
	} {
		for linkName, p := range map[string]linkProfile{"distant": distantLink, "lossy": lossyLink, "narrow": narrowLink} {
			for version := 1; version <= 3; version++ {
				t.Run(fmt.Sprintf("%s/%s/HTTP%d", name, linkName, version), func(t *testing.T) {
					if p != narrowLink {
						hosts.Long(t)
					}
					overLink(t, p, version, check)
				})
			}
		}
	}
}

func checkTransfers(t *testing.T, c *linkClient) {
	const size = 300_000
	p := c.udp.up.Load()
	limit := 3*size*time.Second/time.Duration(p.bytesPerSecond) + 8*p.roundTrip
	up, start := c.upload(size), time.Now()
	c.download(t.Context(), size, "")
	if max(up, time.Since(start)) > limit {
		t.Errorf("the upload took %v and the download %v, want at most %v", up, time.Since(start), limit)
	}
}

func checkRefusedUpload(t *testing.T, c *linkClient) {
	res, got := fetch(c.transport, c.request("POST", "/refuse", bytes.NewReader(make([]byte, 300_000))))
	if res.StatusCode != 403 || got != "refused\n" {
		t.Errorf("status %d, %q", res.StatusCode, got)
	}
	c.upload(1000)
}

// Requests may wait for memory beyond the stall timeout while their queue advances.
func checkMemoryShortage(t *testing.T, c *linkClient) {
	c.front.SetRoom(Room{StreamMemory: 1})
	var wg sync.WaitGroup
	defer wg.Wait()
	for range 15 {
		wg.Go(func() {
			if res, got := fetch(c.transport, c.request("GET", "/slow", nil)); res.StatusCode != 200 {
				t.Errorf("status %d, %q", res.StatusCode, got)
			}
		})
		time.Sleep(time.Second / 5)
	}
}

func checkBrokenResponse(t *testing.T, c *linkClient) {
	if res, got := fetch(c.transport, c.request("GET", "/broken?50000", nil)); res.StatusCode != 0 && !strings.Contains(got, ", then ") {
		t.Errorf("status %d with %d bytes looks complete", res.StatusCode, len(got))
	}
	c.upload(1000)
}

func checkUrgentResponse(t *testing.T, c *linkClient) {
	const images, imageSize, size = 6, 250_000, 500_000
	var wg sync.WaitGroup
	defer wg.Wait()
	for range images {
		wg.Go(func() { c.download(t.Context(), imageSize, "u=5, i") })
	}
	time.Sleep(time.Millisecond)
	c.download(t.Context(), size, "u=1")
	// HTTP/1.1 has no priorities.
	if n := c.received.Load() - size; c.version > 1 && n > images*imageSize*2/3 {
		t.Errorf("%d bytes of images came before the end of the urgent response", n)
	}
}

func checkEndlessResponse(t *testing.T, c *linkClient) {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	const endless = 1 << 20
	for range 12 {
		wg.Go(func() { c.download(ctx, endless, "u=0") })
	}
	time.Sleep(50 * time.Millisecond)
	for _, size := range []int64{10, 20_000} {
		before := c.received.Load()
		c.download(ctx, size, "u=7")
		if c.received.Load()-before > 2*endless {
			t.Errorf("%d bytes waited for %d more urgent ones", size, c.received.Load()-before)
		}
	}
}

func checkStalledResponse(t *testing.T, c *linkClient) {
	req := c.request("GET", "/download?1000000000", nil)
	req.Header.Set("Priority", "u=0")
	res, err := c.transport.RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	c.download(t.Context(), 100_000, "u=7")
	if c.outcomeCount() != 2 {
		t.Error("the other response waited until the stalled one had timed out")
	}
	time.Sleep(5 * time.Minute)
	if c.outcome().Reason != "slow" {
		t.Errorf("the stalled response ended with the reason %q", c.outcome().Reason)
	}
}
