package proxy

import (
	"bufio"
	"io"
	"net/http"
	"testing"
	"testing/synctest"
	"time"
)

// Only the front may time out a slow client. If the front reads slowly as a result, the member's
// agent must not treat the front as a stalled client. The member's agent has a short timeout here,
// so that the test needs no large buffers.
func TestOnlyTheFrontTimesOutASlowReader(t *testing.T) {
	const size = 8 << 20
	for pause, complete := range map[time.Duration]bool{30 * time.Second: true, 2 * time.Minute: false} {
		inLab(t, func(t *testing.T, l *lab) {
			l.addNode("front", frontAddr)
			l.addNode("www1", "10.0.0.2:80", "web")
			l.serve(localOriginAddr, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				_, _ = w.Write(make([]byte, size))
			}))
			l.serveAgent("front", frontAddr, l.webSite())
			member := l.serveAgent("www1", "10.0.0.2:80",
				&Settings{Origins: []*Origin{newTestOrigin("web", localOriginAddr)}, ClientIdle: time.Second})
			c := l.conn(clientAddr, frontAddr)
			write(t, c, "GET / HTTP/1.1\r\nHost: x\r\n\r\n")
			res, err := http.ReadResponse(bufio.NewReader(c), nil)
			if err != nil {
				t.Fatal(err)
			}
			<-time.After(pause)
			synctest.Wait()
			if isOpen := member.InFlight() == 1; isOpen != complete {
				t.Errorf("after %v, the member has %d requests", pause, member.InFlight())
			}
			_ = c.SetDeadline(time.Now().Add(time.Minute))
			if n, err := io.Copy(io.Discard, res.Body); (n == size) != complete {
				t.Errorf("after %v: read %d bytes, %v", pause, n, err)
			}
		})
	}
}
