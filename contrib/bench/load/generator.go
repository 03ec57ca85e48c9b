package load

import (
	"fmt"
	"runtime"
	"syscall"
	"time"
)

const (
	latencyUnit    = 100 * time.Nanosecond // resolution of recorded latencies
	maxHeaderSize  = 4 << 10               // of a response
	discardBufSize = 256 << 10             // body bytes discarded per read
	maxPollTimeout = 100 * time.Millisecond
)

// generator holds the state of one plaintext run. Times are nanoseconds since startTime.
type generator struct {
	spec       Spec
	request    []byte
	pacer      pacer
	startTime  time.Time
	end        int64
	epollFD    int
	conns      []conn
	discardBuf []byte
	dialCount  int
	latencies  []uint32 // in latencyUnit
	result     Result
}

// pacer decides when requests are sent.
type pacer interface {
	// sendDue sends the requests that are due. It returns the poll timeout, or false when done.
	sendDue(now int64) (wait time.Duration, more bool)
	onResponse(c *conn, now int64) // the response on c is complete
	onFailure(c *conn)             // the request failed and c is closed
}

func newGenerator(s Spec) (*generator, error) {
	ep, err := syscall.EpollCreate1(syscall.EPOLL_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("epoll: %w", err)
	}
	g := &generator{
		spec: s, request: s.Request(), startTime: time.Now(), end: int64(s.Duration), epollFD: ep,
		conns: make([]conn, s.Conns), discardBuf: make([]byte, discardBufSize), latencies: make([]uint32, 0, 1<<18),
	}
	heads := make([]byte, s.Conns*maxHeaderSize)
	for i := range g.conns {
		g.conns[i].headerBuf = heads[i*maxHeaderSize : i*maxHeaderSize : (i+1)*maxHeaderSize]
		g.conns[i].index = int32(i)
	}
	switch {
	case s.Rate > 0:
		g.pacer = newOpenLoop(g)
	case s.Idle:
		g.pacer = &idlePacer{g: g}
	default:
		g.pacer = newClosedLoop(g)
	}
	return g, nil
}

func (g *generator) now() int64 { return int64(time.Since(g.startTime)) }

func (g *generator) run() error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	events := make([]syscall.EpollEvent, 256)
	for {
		timeout, more := g.pacer.sendDue(g.now())
		if !more {
			return nil
		}
		n, e := epollWait(g.epollFD, events, min(max(timeout, 0), maxPollTimeout))
		if e == syscall.EINTR {
			continue
		}
		if e != 0 {
			return fmt.Errorf("epoll_pwait2: %w (it needs Linux 5.11)", e)
		}
		for i := range n {
			g.handleEvent(&g.conns[events[i].Fd], events[i].Events)
		}
	}
}

func (g *generator) close() {
	for i := range g.conns {
		if g.conns[i].state != closed {
			g.closeConn(&g.conns[i])
		}
	}
	syscall.Close(g.epollFD)
}
