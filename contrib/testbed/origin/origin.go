// Package origin is the web server of a testbed member. It simulates work by sleeping in a limited
// number of slots, and can be slowed down or made to fail.
//
//	GET /work, X-Work: MICROSECONDS     200 with the member's index in X-Member
//	GET /ready                          200 immediately
//	PUT /control?slowness=6&fails=true  200; work now takes 6 times as long, or gets 500 in 1 ms
package origin

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"backhand/contrib/testbed/h1"
)

// Spec configures the origins of all members. They share one process, which uses much less CPU time
// than a process for each.
type Spec struct {
	Members       []Member
	Slots         int    // per member
	HeartbeatAddr string // multicast address for Apache heartbeats; "" disables them
	Workers       int    // total workers that the heartbeats announce
}

// Member configures one origin.
type Member struct {
	Namespace   string // name as in ip netns; "" is the process's own
	Listen      string // address
	LoadAvgPath string // existing file to update in /proc/loadavg format, or ""
}

const failureDelay = time.Millisecond

// Run serves until ctx is done.
func Run(ctx context.Context, s Spec) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var wait sync.WaitGroup
	defer wait.Wait()
	for i, m := range s.Members {
		o := &server{queue: NewWorkQueue(s.Slots), member: i}
		if err := o.open(ctx, s, m); err != nil {
			cancel(err)
			return err
		}
		wait.Go(func() {
			if err := o.serve(ctx); err != nil {
				cancel(err)
			}
		})
	}
	<-ctx.Done()
	if err := context.Cause(ctx); !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// open opens an origin's sockets and files and starts reporting its load.
func (o *server) open(ctx context.Context, s Spec, m Member) error {
	if m.LoadAvgPath != "" {
		l, err := newLoadAverage(m.LoadAvgPath, o.queue)
		if err != nil {
			return err
		}
		go l.run(ctx)
	}
	return runInNamespace(m.Namespace, func() (err error) {
		if s.HeartbeatAddr != "" {
			conn, err := net.Dial("udp4", s.HeartbeatAddr)
			if err != nil {
				return err
			}
			go sendHeartbeats(ctx, conn, o.queue, s.Workers)
		}
		o.ln, err = net.Listen("tcp", m.Listen)
		return err
	})
}

// server is a minimal HTTP server, because many of them share the machine.
type server struct {
	queue   *WorkQueue
	member  int
	ln      net.Listener
	failing atomic.Bool
}

func (o *server) serve(ctx context.Context) error {
	context.AfterFunc(ctx, func() { o.ln.Close() })
	for {
		c, err := o.ln.Accept()
		if ctx.Err() != nil {
			return nil
		}
		if errors.Is(err, syscall.EMFILE) { // thousands of requests are queued; retry later
			time.Sleep(10 * time.Millisecond)
			continue
		}
		if err != nil {
			return err
		}
		go o.serveConn(c)
	}
}

func (o *server) serveConn(c net.Conn) {
	defer c.Close()
	r := bufio.NewReaderSize(c, 2048)
	var head, out []byte
	for {
		var err error
		head, err = h1.ReadHeader(r, head[:0])
		if err != nil {
			return
		}
		status, body := o.handleRequest(head)
		out = fmt.Appendf(out[:0], "HTTP/1.1 %d %s\r\nX-Member: %d\r\nContent-Length: %d\r\n\r\n%s",
			status, http.StatusText(status), o.member, len(body), body)
		if _, err := c.Write(out); err != nil {
			return
		}
	}
}

func (o *server) handleRequest(head []byte) (status int, body string) {
	method, rest, _ := strings.Cut(string(head), " ")
	target, _, _ := strings.Cut(rest, " ")
	u, err := url.ParseRequestURI(target)
	switch {
	case err != nil:
		return http.StatusBadRequest, err.Error()
	case u.Path == "/work":
		us, err := strconv.ParseInt(h1.HeaderValue(head, "X-Work"), 10, 64)
		if err != nil || us < 0 {
			return http.StatusBadRequest, "X-Work: want microseconds\n"
		}
		if o.failing.Load() {
			time.Sleep(failureDelay)
			return http.StatusInternalServerError, "out of order\n"
		}
		o.queue.Do(time.Duration(us) * time.Microsecond)
	case u.Path == "/control" && method == http.MethodPut:
		by, err := strconv.ParseFloat(u.Query().Get("slowness"), 64)
		if err != nil || by < .01 || by > 1000 {
			return http.StatusBadRequest, "slowness: want 0.01 to 1000\n"
		}
		o.failing.Store(u.Query().Get("fails") == "true")
		o.queue.SetSlowness(by)
	case u.Path != "/ready":
		return http.StatusNotFound, "not here\n"
	}
	return http.StatusOK, "done\n"
}

// sendHeartbeats emulates Apache's mod_heartbeat, once per second.
func sendHeartbeats(ctx context.Context, conn net.Conn, queue *WorkQueue, workers int) {
	defer conn.Close()
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		busy := min(queue.Load(), workers)
		// Ignore errors: there may be no listener.
		_, _ = fmt.Fprintf(conn, "v=1&ready=%d&busy=%d", workers-busy, busy)
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// loadAverage emulates the kernel's one-minute load average for one member, by sampling its
// in-flight requests every five seconds.
type loadAverage struct {
	file  *os.File
	queue *WorkQueue
	value float64
}

func newLoadAverage(path string, queue *WorkQueue) (*loadAverage, error) {
	// Write to the existing file, because it is bind-mounted over the agent's /proc/loadavg.
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return nil, err
	}
	return &loadAverage{file: f, queue: queue}, nil
}

const (
	loadInterval = 5 * time.Second
	loadDecay    = 0.9200444146293232 // e^(-5/60)
)

func (l *loadAverage) run(ctx context.Context) {
	defer l.file.Close()
	tick := time.NewTicker(loadInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		l.value = l.value*loadDecay + float64(l.queue.Load())*(1-loadDecay)
		if err := l.write(); err != nil {
			fmt.Fprintln(os.Stderr, "load average:", err)
			return
		}
	}
}

// write overwrites the file without truncating it, so that readers never see partial content.
func (l *loadAverage) write() error {
	_, err := l.file.WriteAt(FormatLoadAverage(l.value), 0)
	return err
}

// FormatLoadAverage returns v in /proc/loadavg format, with a fixed length.
func FormatLoadAverage(v float64) []byte {
	return fmt.Appendf(nil, "%010.2f %010.2f %010.2f 1/100 1000\n", v, v, v)
}
