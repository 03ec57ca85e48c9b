package proxy

import (
	"bufio"
	"cmp"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"time"
)

func TestKeepAliveRaces(t *testing.T) {
	const ms, requests = time.Millisecond, 60
	for _, tc := range []struct {
		name, method, header string
		perConn              int           // requests that the server answers on a connection
		idle                 time.Duration // the server's idle timeout
		closing              time.Duration // how long the server ignores requests before it closes a connection
		gap                  time.Duration // between requests
		maxLost, maxDials    int
	}{
		{name: "keep-alive works", maxDials: 1},
		{name: "keep-alive works at a lower rate", gap: 50 * ms, maxDials: 1},
		{name: "no keep-alive", perConn: 1, closing: 50 * ms, maxDials: requests},
		{name: "no keep-alive for some time", perConn: 1, closing: 120 * ms, gap: 100 * ms, maxDials: requests},
		{name: "late close", perConn: 1, closing: 500 * ms, maxLost: 1, maxDials: requests},
		{name: "request limit", perConn: 5, closing: 50 * ms, maxLost: 1, maxDials: requests / 4},
		{name: "idle timeout", idle: 2 * time.Second, closing: 50 * ms, gap: 2010 * ms, maxDials: requests},
		{name: "short idle timeout", idle: 200 * ms, closing: 50 * ms, gap: 210 * ms, maxDials: requests},
		{
			name: "announced timeout", method: "GET", header: "Keep-Alive: max=9, timeout=1\r\n",
			idle: time.Second, closing: 50 * ms, gap: 1010 * ms, maxDials: requests,
		},
		{
			name: "announced end", method: "GET", header: "Keep-Alive: max=0\r\n",
			perConn: 1, closing: 50 * ms, maxDials: requests,
		},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inLab(t, func(t *testing.T, l *lab) {
				var served, lost atomic.Int64
				l.serveConns(localOriginAddr, func(_ int, c net.Conn, r *bufio.Reader) {
					for range cmp.Or(tc.perConn, requests) {
						_ = c.SetReadDeadline(time.Now().Add(cmp.Or(tc.idle, time.Minute)))
						if _, err := http.ReadRequest(r); err != nil {
							break
						}
						served.Add(1)
						_, _ = io.WriteString(c, "HTTP/1.1 204 OK\r\n"+tc.header+"\r\n")
					}
					_ = c.SetReadDeadline(time.Now().Add(tc.closing))
					if _, err := http.ReadRequest(r); err == nil {
						lost.Add(1)
					}
				})
				l.startFrontAndMember(l.webSite(), ConnSettings{Conns: 1})
				for range requests {
					l.send(rawRequest(cmp.Or(tc.method, "POST"), "/"))
					time.Sleep(tc.gap)
				}
				dials := l.net.DialCount(localOriginAddr)
				if int(lost.Load()) > tc.maxLost || served.Load()+lost.Load() != requests || dials > tc.maxDials {
					t.Errorf("%d served, %d lost, %d connections", served.Load(), lost.Load(), dials)
				}
			})
		})
	}
}
