package h2

import "time"

// adjustLimitForWebSocket keeps WebSockets from using up the streams that page loads need. The
// first one doubles the connection's limit. Once WebSockets exceed their half, the client is asked
// to open another connection, and the open streams continue on this one.
func (c *Conn) adjustLimitForWebSocket() {
	if c.maxStreams == c.baseMaxStreams {
		c.maxStreams *= 2
		c.queueSetting(settingMaxConcurrentStreams, c.maxStreams)
	}
	open := 0
	for _, n := range c.streams {
		if n.stream.request.IsWebSocket && !n.stream.responseEnded {
			open++
		}
	}
	if open > c.baseMaxStreams {
		c.startGracefulShutdown()
	}
}

// webSocketCloseGrace is how long a client's half of a WebSocket may outlive the server's. Firefox
// never ends its half, and Chromium reports an immediate reset as close code 1006.
const webSocketCloseGrace = time.Second

// resetAfterGrace resets the stream unless the client ends it within webSocketCloseGrace.
func (s *Stream) resetAfterGrace() {
	c := s.c
	time.AfterFunc(webSocketCloseGrace, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if s.err == nil && !s.body.ended {
			s.reset(noError, errResponseEnded)
			c.flushAsync()
		}
	})
}
