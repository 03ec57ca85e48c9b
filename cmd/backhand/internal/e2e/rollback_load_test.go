//go:build long

package e2e

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"backhand/gossip/gossiptest/lab"
)

// The clients of a packagedCluster are numbered, and each has its own address.
const (
	bannedClient     = 0  // banned throughout the test
	firstSplitClient = 8  // this one and later ones are never banned
	webClient        = 12 // its address hashes to the farm web, even if that has only 10%
	clientCount      = 21
)

// loadInterval is the time between a client's requests, and the time that /slow takes. Clients of
// that path thus have a request in flight whenever an agent is replaced.
const loadInterval = 50 * time.Millisecond

func clientAddress(client int) string { return fmt.Sprint("10.58.4.", 150+client) }

// newTransport returns a transport that connects from a client's address to a front's.
func (c *packagedCluster) newTransport(client int, balancer string) *http.Transport {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(clientAddress(client))}}
	return &http.Transport{
		DisableKeepAlives: true,
		// The default key exchange is slow with the race detector.
		TLSClientConfig: &tls.Config{RootCAs: c.ca.roots, CurvePreferences: []tls.CurveID{tls.CurveP256}},
		DialContext: func(ctx context.Context, network, address string) (conn net.Conn, err error) {
			_, port, _ := net.SplitHostPort(address)
			err = c.clients.Do(func() (err error) {
				conn, err = dialer.DialContext(ctx, network, net.JoinHostPort(balancer, port))
				return err
			})
			return conn, err
		},
	}
}

// postToSite returns the name of the member that served a request, "banned", or a description of
// the failure. It uses POST, so that no retry hides a failure.
func postToSite(transport *http.Transport, scheme, path string) string {
	client := http.Client{Transport: transport, Timeout: time.Minute}
	res, err := client.Post(scheme+"://"+packagedSite+path, "text/plain", strings.NewReader("order"))
	if err != nil {
		return err.Error()
	}
	switch body, err := readLoadResponse(res); {
	case res.StatusCode == http.StatusForbidden:
		return "banned"
	case err != nil:
		return err.Error()
	default:
		return body
	}
}

// checkBannedClients checks that a front rejects exactly the banned clients.
func (c *packagedCluster) checkBannedClients(h *packagedHost) {
	for client := range firstSplitClient {
		_, isBanned := c.bans[clientAddress(client)]
		got := postToSite(c.newTransport(client, h.Addr.String()), "http", "/")
		if (isBanned && got != "banned") || (!isBanned && got != "www1" && got != "canary") {
			c.t.Errorf("%s: client %d (banned: %v) got %s", h.name, client, isBanned, got)
		}
	}
}

// findCanaryClients returns the clients that a front sends to the canary. All others must
// reach www1, because www2 is drained.
func (c *packagedCluster) findCanaryClients(h *packagedHost) (clients []int) {
	for client := firstSplitClient; client < clientCount; client++ {
		if got := postToSite(c.newTransport(client, h.Addr.String()), "http", "/"); got == "canary" {
			clients = append(clients, client)
		} else if got != "www1" {
			c.t.Errorf("%s: client %d got %s, want www1 or canary", h.name, client, got)
		}
	}
	return clients
}

// clusterLoad is a set of clients that send requests continuously.
type clusterLoad struct {
	responses []*atomic.Int64 // by client
	*loadClients
}

// startLoad sends requests to both fronts and their shared address. Each client must always
// get the same result, so even a brief loss of the bans, the split or the drain fails the test.
func (c *packagedCluster) startLoad() {
	c.load = &clusterLoad{loadClients: newLoadClients(c.t)}
	for _, address := range []string{c.lb1.Addr.String(), c.lb2.Addr.String(), sharedV4} {
		lab.Eventually(c.t, time.Minute, func() error { // the shared address may not be assigned yet
			if got := postToSite(c.newTransport(webClient, address), "http", "/"); got != "www1" {
				return fmt.Errorf("%s: got %s, want www1", address, got)
			}
			return nil
		})
		for _, kind := range []struct {
			client           int
			scheme, want     string
			keepAlive, http2 bool
		}{
			{client: webClient, scheme: "http", want: "www1"},
			{client: webClient, scheme: "https", want: "www1", keepAlive: true},
			{client: webClient, scheme: "https", want: "www1", keepAlive: true, http2: true},
			{client: c.canaryClients[0], scheme: "http", want: "canary", keepAlive: true},
			{client: c.canaryClients[0], scheme: "https", want: "canary"},
			{client: bannedClient, scheme: "http", want: "banned"},
		} {
			transport, responses := c.newTransport(kind.client, address), new(atomic.Int64)
			transport.DisableKeepAlives, transport.ForceAttemptHTTP2 = !kind.keepAlive, kind.http2
			c.load.responses = append(c.load.responses, responses)
			c.load.start(loadInterval, func() bool {
				if got := postToSite(transport, kind.scheme, "/slow"); got != kind.want {
					c.t.Errorf("%s %s: %+v got %s", time.Now().Format(time.StampMilli), address, kind, got)
					return false
				}
				responses.Add(1)
				return true
			}, transport.CloseIdleConnections)
		}
	}
}

// waitForLoad waits until each client has completed a request that began after the call.
func (c *packagedCluster) waitForLoad() {
	c.t.Helper()
	var before []int64
	for _, n := range c.load.responses {
		before = append(before, n.Load())
	}
	lab.Eventually(c.t, time.Minute, func() error {
		for i, n := range c.load.responses {
			if n.Load() < before[i]+2 && !c.t.Failed() {
				return fmt.Errorf("client %d of the load gets no responses", i)
			}
		}
		return nil
	})
}

func (c *packagedCluster) stopLoad() {
	c.load.stop()
	var total int64
	for _, n := range c.load.responses {
		total += n.Load()
	}
	c.t.Logf("%d requests had the expected result", total)
	c.load = nil
}
