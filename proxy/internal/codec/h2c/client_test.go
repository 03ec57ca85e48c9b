package h2c

import (
	"context"
	"io"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"backhand/proxy/internal/upstream/pool"
)

// The idle timeout runs only while a connection is established and has no stream.
func TestIdleTimeout(t *testing.T) {
	const idle = time.Second
	for name, tc := range map[string]struct{ settingsDelay, held time.Duration }{
		"the member is slow to send SETTINGS": {settingsDelay: 2 * idle},
		"a stream is held and never started":  {held: 2 * idle},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				closedAt := make(chan time.Time, 1)
				pools := pool.NewSet(pool.Config{
					Streams: func(p *pool.Pool) pool.StreamTransport { return NewClient(p, time.Now) },
					Dial: func(context.Context, netip.Addr, string) (net.Conn, error) {
						near, far := net.Pipe()
						const emptySettings = "\x00\x00\x00\x04\x00\x00\x00\x00\x00"
						time.AfterFunc(tc.settingsDelay, func() { _, _ = io.WriteString(far, emptySettings) })
						go func() { _, _ = io.Copy(io.Discard, far); closedAt <- time.Now() }()
						return near, nil
					},
				})
				defer pools.CloseIdle()
				p := pools.PoolFor(pool.Destination{Addr: "192.0.2.1:80", H2C: true}, &pool.Options{Idle: idle}, time.Minute)
				stream, err := p.Open(t.Context(), pool.ConnRequest{}, func(error) {})
				if err != nil {
					t.Fatal(err)
				}
				time.Sleep(tc.held)
				stream.Drop()
				released := time.Now()
				select {
				case at := <-closedAt:
					if at.Sub(released) != idle {
						t.Errorf("closed after %v, want %v", at.Sub(released), idle)
					}
				case <-time.After(10 * idle):
					t.Error("the connection stays open")
				}
			})
		})
	}
}
