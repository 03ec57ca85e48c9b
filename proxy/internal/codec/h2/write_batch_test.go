package h2

import (
	"io"
	"sync"
	"testing"

	"backhand/proxy/internal/codec/stream"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

// connectAnother connects another client to the same server as c. It returns that client and a
// function that closes it.
func (c *client) connectAnother() (_ *client, end func()) {
	from, to := io.Pipe()
	o := &client{t: c.t, to: to, serve: c.serve, panics: c.panics}
	o.wire = &memTransport{PipeReader: from, closed: make(chan struct{})}
	o.Framer = http2.NewFramer(&o.unsent, &o.wire.out)
	o.ReadMetaHeaders = hpack.NewDecoder(maxTableSize, nil)
	o.conn = c.server.NewConn(o.wire, o, new(stream.Budget).Open(1))
	var served sync.WaitGroup
	served.Go(func() { _ = o.conn.Serve() })
	o.unsent.WriteString(Preface)
	_ = o.WriteSettings()
	o.readFrames()
	return o, func() { _ = to.Close(); served.Wait() }
}

func TestBlockedConnDoesNotDelayWriteBatch(t *testing.T) {
	var answer chan struct{}
	withClient(t, func(s *Stream) { <-answer; respondHello(s) }, func(c *client) {
		answer = make(chan struct{})
		var reading []*client
		for i := range 3*maxBatchConns + 1 {
			o, end := c.connectAnother()
			defer end()
			o.get(1)
			o.wantFrames("")
			if i%5 == 0 {
				o.stopReading()
			} else {
				reading = append(reading, o)
			}
		}
		close(answer)
		for _, o := range reading {
			o.wantFrames("1 200, 1 'hello' END")
		}
	})
}

func TestLateCallOnSharedStreamDoesNotAffectLaterRequest(t *testing.T) {
	for name, row := range map[string]struct{ body, stays bool }{"it had a body": {body: true}, "it might have stayed": {stays: true}} {
		t.Run(name, func(t *testing.T) {
			var first *Stream
			withClient(t, func(s *Stream) {
				if first != nil {
					first.Reset(Cancel)
				} else {
					first = s
					if row.stays {
						s.MarkLongLived(testLimits.StallTimeout)
					}
				}
				respondHello(s)
			}, func(c *client) {
				c.headers(1, !row.body, requestHeaders("POST", "/")...)
				if row.body {
					c.data(1, true, "")
				}
				c.wantFrames("1 200, 1 'hello' END")
				c.get(3)
				c.wantFrames("3 200, 3 'hello' END")
			})
		})
	}
}
