package h2

import (
	"bytes"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/http2"

	"backhand/proxy/internal/codec/stream"
)

const gracefulGoAway = "GOAWAY 2147483647 NO_ERROR, PING"

func TestConnLifecycle(t *testing.T) {
	for what, test := range map[string]func(c *client){
		"streams in flight at the first GOAWAY are served, none after the second": func(c *client) {
			c.post(1)
			c.wantFrames("")
			c.conn.GoAway()
			c.wantFrames(gracefulGoAway)
			c.get(3)
			c.wantFrames("3 200 END")
			_ = c.WritePing(true, [8]byte([]byte(goAwayPingData)))
			c.wantFrames("GOAWAY 3 NO_ERROR")
			c.post(5)
			c.data(5, true, "late")
			c.wantFramesAfter(time.Hour, "")
			c.data(1, true, "")
			c.wantFrames("1 200 END, EOF")
			c.wantFaultCounts("")
		},
		"the second GOAWAY is sent even without a PING reply": func(c *client) {
			c.post(1)
			c.wantFrames("")
			c.conn.GoAway()
			c.wantFrames(gracefulGoAway)
			c.wantFramesAfter(time.Second, "GOAWAY 1 NO_ERROR")
			_ = c.WriteRSTStream(1, http2.ErrCodeCancel)
			c.wantFrames("EOF")
		},
		"a new connection gets its first request, and an idle one closes at once": func(c *client) {
			c.conn.GoAway()
			c.get(1)
			c.wantFrames("1 200 END")
			c.conn.GoAway()
			c.wantFrames(gracefulGoAway)
			c.wantFramesAfter(shortCloseDelay, "GOAWAY 1 NO_ERROR, EOF")
		},
		"idle time counts from the last stream, despite other frames": func(c *client) {
			time.Sleep(time.Minute)
			c.get(1)
			c.wantFrames("1 200 END")
			time.Sleep(time.Minute)
			_ = c.WritePing(false, [8]byte{})
			c.wantFrames("PING")
			c.wantFramesAfter(15*time.Second, gracefulGoAway)
			c.wantFramesAfter(shortCloseDelay, "GOAWAY 1 NO_ERROR, EOF")
		},
		"the header timeout starts with the first frame": func(c *client) {
			time.Sleep(time.Minute)
			_ = c.WriteRawFrame(headersFrame, 0, 1, nil)
			c.wantFramesAfter(6*time.Second, "")
			_ = c.WriteContinuation(1, false, nil)
			c.wantFramesAfter(4*time.Second, "GOAWAY 0 ENHANCE_YOUR_CALM, EOF")
			c.wantFaultCounts("head_slow 1")
		},
		"the header timeout applies within a frame": func(c *client) {
			c.get(1)
			c.unsent.Truncate(12)
			c.wantFramesAfter(10*time.Second, "GOAWAY 0 ENHANCE_YOUR_CALM, EOF")
		},
	} {
		t.Run(what, func(t *testing.T) {
			withClient(t, echo, func(c *client) {
				test(c)
				time.Sleep(shortCloseDelay)
				if !c.isClosed() {
					t.Error("the connection is open")
				}
			})
		})
	}
}

// The server tolerates each kind of frame flood up to a limit. It must close the connection before
// the flood exceeds that limit by 10%.
func TestFloodLimits(t *testing.T) {
	begin := func(c *client) { _ = c.WriteRawFrame(headersFrame, 0, 1, nil) }
	for _, tc := range []struct {
		what    string
		first   func(c *client)
		again   func(c *client, id uint32)
		borne   uint32
		counted string
	}{
		{"empty CONTINUATION frames", begin, func(c *client, _ uint32) { _ = c.WriteContinuation(1, false, nil) }, 63, "head_frames 1"},
		{"full CONTINUATION frames", begin, func(c *client, _ uint32) { _ = c.WriteContinuation(1, false, make([]byte, 2<<10)) }, 36, "head_size 1"},
		{"PING, unread", blockWrites, func(c *client, _ uint32) { _ = c.WritePing(false, [8]byte{}) }, maxQueuedControlFrames, "replies 1"},
		{"SETTINGS, unread", blockWrites, func(c *client, _ uint32) { _ = c.WriteSettings() }, maxQueuedControlFrames, "replies 1"},
		{"unknown frames", nil, func(c *client, _ uint32) { _ = c.WriteRawFrame(0x77, 0, 0, make([]byte, maxFrameSize)) }, 500, "overhead 1"},
		{"padding", func(c *client) { c.post(1) }, func(c *client, _ uint32) {
			_ = c.WriteDataPadded(1, false, nil, make([]byte, 255))
		}, 31_000, "overhead 1"},
	} {
		t.Run(tc.what, func(t *testing.T) {
			withClient(t, waitForDisconnect, func(c *client) {
				if tc.first != nil {
					tc.first(c)
				}
				for i := range tc.borne * 11 / 10 {
					if i == tc.borne {
						c.readFrames()
						if c.conn.connErr != nil {
							t.Errorf("too early: %v", c.conn.connErr)
						}
					}
					tc.again(c, 2*i+1)
				}
				c.readFrames()
				time.Sleep(time.Second)
				if !c.isClosed() || c.conn.connErr.code != enhanceYourCalm {
					t.Errorf("closed: %v, for %v", c.isClosed(), c.conn.connErr)
				}
				c.wantFaultCounts(tc.counted)
			})
		})
	}
}

func TestResetLimitLetsHealthyStreamsFinish(t *testing.T) {
	for name, reset := range map[string]func(c *client, id uint32){
		"by the client":     func(c *client, id uint32) { _ = c.WriteRSTStream(id, http2.ErrCodeCancel) },
		"by a client error": func(c *client, id uint32) { _ = c.WriteWindowUpdate(id, 0) },
	} {
		t.Run(name, func(t *testing.T) {
			withClient(t, echo, func(c *client) {
				c.post(1)
				goAways := map[uint32]string{1001: gracefulGoAway, 2001: "GOAWAY 4003 ENHANCE_YOUR_CALM"}
				for i := uint32(1); i < 2100; i++ {
					c.post(2*i + 1)
					reset(c, 2*i+1)
					got, want := c.readFrames(), goAways[i]
					if !strings.Contains(got, want) || (want == "" && strings.Contains(got, "GOAWAY")) {
						t.Fatalf("reset %d: got %q, want %q", i, got, want)
					}
				}
				c.get(9999)
				c.data(1, true, "")
				c.wantFrames("1 200 END, EOF")
			})
		})
	}
}

func TestRefusedStreamsAreNotResets(t *testing.T) {
	withClient(t, echo, func(c *client) {
		for i := range uint32(stream.DefaultMaxStreams + 3000) {
			c.post(2*i + 1)
		}
		c.readFrames()
		c.data(1, true, "")
		c.wantFrames("1 200 END")
		c.wantFaultCounts("streams 3000")
	})
}

// blockWrites blocks the server's writes: it sends a PING, and the client does not read the
// reply.
func blockWrites(c *client) {
	c.stopReading()
	_ = c.WritePing(false, [8]byte{})
	c.readFrames()
}

func TestLegitimateResetsAreAlwaysTolerated(t *testing.T) {
	for what, between := range map[string]func(c *client, id uint32){
		"as many as are answered": func(c *client, id uint32) { c.get(id) },
		"a hundred a second":      func(*client, uint32) { time.Sleep(10 * time.Millisecond) },
	} {
		t.Run(what, func(t *testing.T) {
			withClient(t, echo, func(c *client) {
				for i := range uint32(2000) {
					c.post(4*i + 1)
					_ = c.WriteRSTStream(4*i+1, http2.ErrCodeCancel)
					between(c, 4*i+3)
					c.readFrames()
				}
				c.wantFaultCounts("")
			})
		})
	}
}

func TestStreamsQueueWhileResetHandlersFillLimit(t *testing.T) {
	var begun atomic.Int64
	withClient(t, func(s *Stream) {
		begun.Add(1)
		time.Sleep(time.Second)
		respondHello(s)
	}, func(c *client) {
		for id := uint32(1); id < 999; id += 2 {
			c.get(id)
			c.wantFrames("")
			_ = c.WriteRSTStream(id, http2.ErrCodeCancel)
		}
		c.get(999)
		c.wantFramesAfter(2*time.Second, "999 200, 999 'hello' END")
		if n := begun.Load(); n != stream.DefaultMaxStreams+1 {
			t.Errorf("%d streams were served", n)
		}
	})
}

func TestHPACKBombFailsOnlyItsStream(t *testing.T) {
	withClient(t, func(s *Stream) {
		head, err := s.HTTP1Headers()
		if cap(head) > 4<<10 && err != nil {
			t.Errorf("%d bytes are held for it", cap(head))
		}
		if err == stream.ErrHeadersTooLarge {
			_ = s.WriteHeader(431, nil)
		} else if bytes.HasSuffix(head, []byte("\r\nA: b\r\n\r\n")) {
			_ = s.WriteHeader(200, nil)
		}
		_ = s.Finish(nil)
	}, func(c *client) {
		get := string(hpackLiterals(requestHeaders("GET", "/")...))
		large := string(appendRawString([]byte("\x40\x01x"), bytes.Repeat([]byte("y"), 4000)))
		_ = c.WriteRawFrame(headersFrame, flagEndHeaders|flagEndStream, 1, []byte(get+large+strings.Repeat("\xbe", 10_000)+"\x40\x01a\x01b"))
		c.wantFrames("1 431 END")
		_ = c.WriteRawFrame(headersFrame, flagEndHeaders|flagEndStream, 3, []byte(get+"\xbe")) // the dynamic table is still in sync
		c.wantFrames("3 200 END")
		c.wantFaultCounts("head_size 1")
	})
}

// FuzzFrames sends arbitrary input, split at arbitrary points. The server must not panic or leak,
// and x/net/http2 must be able to parse all its output. Any frame that is a connection error in
// x/net/http2 must be one here too.
func FuzzFrames(f *testing.F) {
	for _, seed := range []func(c *client){
		func(c *client) { c.get(1, "cookie", "a=1"); c.get(3, "priority", "u=1") },
		func(c *client) {
			c.post(1, "content-length", "2", "expect", "100-continue")
			_ = c.WriteDataPadded(1, false, []byte("ab"), []byte{0})
			c.headers(1, true, "x", "y")
		},
		func(c *client) {
			_ = c.WriteSettings(http2.Setting{ID: settingInitialWindowSize, Val: 1}, http2.Setting{ID: settingHeaderTableSize, Val: 50})
			_ = c.WriteRawFrame(headersFrame, 0, 1, nil)
			_ = c.WriteContinuation(1, true, hpackLiterals(requestHeaders("PUT", "/")...))
			c.data(1, true, "abc")
			_ = c.WriteWindowUpdate(1, 1)
			_ = c.WritePing(false, [8]byte{})
			_ = c.WritePriority(1, http2.PriorityParam{})
			_ = c.WriteRSTStream(1, http2.ErrCodeCancel)
		},
	} {
		var b bytes.Buffer
		seed(&client{Framer: http2.NewFramer(&b, nil)})
		f.Add(b.Bytes(), uint8(7))
	}
	f.Fuzz(func(t *testing.T, frames []byte, piece uint8) {
		withClient(t, echo, func(c *client) {
			for rest := bytes.NewBuffer(frames); rest.Len() > 0; c.readFrames() {
				c.unsent.Write(rest.Next(int(piece) + 1))
			}
			var err error
			rest := bytes.NewBuffer(frames)
			for theirs := http2.NewFramer(nil, rest); err == nil && rest.Len() >= frameHeaderLen && rest.Len() >= frameHeaderLen+payloadSize(rest.Bytes()); {
				_, err = theirs.ReadFrame()
			}
			if _, fatal := err.(http2.ConnectionError); fatal && c.conn.connErr == nil {
				t.Errorf("the connection continues although x/net reports %v", err)
			}
		})
	})
}
