package h2

import (
	"io"
	"strings"
	"testing"

	"backhand/proxy/internal/codec/stream"
)

func (c *client) openWebSocket(id uint32) {
	c.headers(id, false,
		requestHeaders("CONNECT", "/", ":protocol", "websocket", "sec-websocket-version", "13")...)
}

func TestHalfClosedWebSocketIsResetAfterGrace(t *testing.T) {
	withClient(t, func(s *Stream) {
		if head, _ := s.HTTP1Headers(); !strings.Contains(string(head), "\nSec-WebSocket-Version: 13") {
			t.Errorf("wrong spelling in %q", head)
		}
		respondHello(s)
		_, _ = io.Copy(io.Discard, s)
	}, func(c *client) {
		c.openWebSocket(1)
		c.openWebSocket(3)
		c.readFrames()
		c.data(3, true, "")
		c.wantFramesAfter(webSocketCloseGrace, "1 RST NO_ERROR")
		c.wantFaultCounts("")
	})
}

func TestWebSocketsLeaveStreamsForPages(t *testing.T) {
	withClient(t, echo, func(c *client) {
		for i := range uint32(stream.DefaultMaxStreams) {
			c.openWebSocket(2*i + 1)
		}
		if got := c.readFrames(); got != "SETTINGS" {
			t.Errorf("got %q, want only the raised limit", got)
		}
		c.get(1001)
		c.wantFrames("1001 200 END")
		c.openWebSocket(1003)
		c.wantFrames(gracefulGoAway)
	})
}
