package h2

import (
	"io"
	"strings"
	"testing"

	"backhand/proxy/internal/stream"
)

func (c *client) openWebSocket(id uint32) {
	c.headers(id, false,
		asking("CONNECT", "/", ":protocol", "websocket", "sec-websocket-version", "13")...)
}

func TestHalfClosedWebSocketIsResetAfterGrace(t *testing.T) {
	talk(t, func(s *Stream) {
		if head, _ := s.HTTP1Headers(); !strings.Contains(string(head), "\nSec-WebSocket-Version: 13") {
			t.Errorf("wrong spelling in %q", head)
		}
		hello(s)
		_, _ = io.Copy(io.Discard, s)
	}, func(c *client) {
		c.openWebSocket(1)
		c.openWebSocket(3)
		c.hears()
		c.data(3, true, "")
		c.wantsAfter(webSocketCloseGrace, "1 RST NO_ERROR")
		c.counted("")
	})
}

func TestWebSocketsLeaveStreamsForPages(t *testing.T) {
	talk(t, echo, func(c *client) {
		for i := range uint32(stream.DefaultMaxStreams) {
			c.openWebSocket(2*i + 1)
		}
		if got := c.hears(); got != "SETTINGS" {
			t.Errorf("got %q, want only the raised limit", got)
		}
		c.get(1001)
		c.wants("1001 200 END")
		c.openWebSocket(1003)
		c.wants(warning)
	})
}
