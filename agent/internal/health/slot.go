package health

import (
	"bufio"
	"cmp"
	"context"
	"io"
	"net"
	"net/http"
	"sync"
	"time"
)

// A request that hangs keeps its worker, even if its connection is closed. A new one after each
// timeout would soon take all workers, which other sites may share. So an origin has two slots, for
// its health check and for its pages, and a request stays in its slot until the worker is free.
const (
	// A request that never ends leaves its slot after minHold or, if that is longer, after as long
	// as the hang had lasted when it began.
	minHold, maxHold = 10 * time.Minute, time.Hour
	// If that wait has a cost, or the hang seems to be over, it may end after shortHold times the
	// request's timeout.
	shortHold = 6
	// Overdue requests belong to one hang unless hangGap lies between them.
	hangGap = time.Minute
)

// slot admits one request at a time. It is safe for concurrent use.
type slot struct {
	ctx context.Context // ends with the origin

	mu                sync.Mutex
	open              *request      // nil while it is free
	hangSince, hungAt time.Time     // the start and the end of the last hang
	lastDelay         time.Duration // the duration of the last request, if its answer was late
}

// request is one of the agent's requests to its origin.
type request struct {
	page    Page // only the Host for a health check
	began   time.Time
	timeout time.Duration
	hangAge time.Duration // when it began
	cancel  context.CancelFunc

	ended chan struct{} // closed once the worker counts as free
	left  chan struct{} // closed after the pause that follows
	// isGivenUp says that it has not ended by itself. It is set before ended is closed.
	isGivenUp bool
}

// start runs send, which returns a status or 0, and returns its request. If the slot is taken, it
// returns the request that has it instead.
func (s *slot) start(p Page, timeout time.Duration, send func(context.Context) int) (r *request, isOwn bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open != nil {
		return s.open, false
	}
	now := time.Now()
	if now.Sub(s.hungAt) > hangGap {
		s.hangSince = now
	}
	r = &request{
		page: p, began: now, timeout: timeout, hangAge: now.Sub(s.hangSince),
		ended: make(chan struct{}), left: make(chan struct{}),
	}
	ctx, cancel := context.WithTimeout(s.ctx, min(max(r.hangAge, minHold), maxHold))
	s.open, r.cancel = r, cancel
	go s.run(ctx, r, s.lastDelay, send)
	return r, true
}

func (s *slot) run(ctx context.Context, r *request, delayBefore time.Duration, send func(context.Context) int) {
	defer r.cancel()
	status := send(ctx)
	delay := time.Since(r.began)
	switch {
	case delay < r.timeout:
		delay = 0
	case status == http.StatusGatewayTimeout: // the web server has given up, but the worker has not
		<-ctx.Done()
	}
	r.isGivenUp = ctx.Err() != nil
	close(r.ended)
	// One slow answer may be the end of an outage. After two, the next will be slow as well, so the
	// visitors get the worker for as long.
	select {
	case <-time.After(min(delay, delayBefore)):
	case <-ctx.Done():
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.open, s.lastDelay = nil, 0
	if delay > 0 {
		s.hungAt = time.Now()
	}
	if !r.isGivenUp {
		s.lastDelay = delay
	}
	close(r.left)
}

// findOverdue returns the request that has the slot beyond so many of its timeouts, or nil.
func (s *slot) findOverdue(timeouts time.Duration) *request {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open == nil || time.Since(s.open.began) < timeouts*s.open.timeout {
		return nil
	}
	return s.open
}

// giveUp ends the request that has had the slot for so many of its timeouts, if there is one.
func (s *slot) giveUp(timeouts time.Duration) {
	if r := s.findOverdue(timeouts); r != nil {
		r.cancel()
	}
}

// noteServed shortens the wait for a request to a site that serves its visitors. They may come from
// a cache, or the hang may be that of one page, so each wait is four times the hang's age.
func (s *slot) noteServed(host string) {
	r := s.findOverdue(shortHold)
	if r != nil && time.Since(r.began) >= 4*r.hangAge && IsSameSite(cmp.Or(r.page.Host, host), host) {
		r.cancel()
	}
}

// schedule returns the function for [healthcheck.Config.Schedule]. A check waits for the slot as
// long as for its response.
func (s *slot) schedule(site string, findTimeout func() time.Duration) func(context.Context, func() net.Conn) bool {
	return func(ctx context.Context, check func() net.Conn) (hasRun bool) {
		timeout := findTimeout()
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		checked := make(chan struct{})
		send := func(ctx context.Context) int {
			unanswered := check()
			close(checked)
			return awaitStatus(ctx, unanswered)
		}
		for {
			r, isOwn := s.start(Page{Host: site}, timeout, send)
			if isOwn {
				<-checked
				return true
			}
			select {
			case <-r.left:
			case <-ctx.Done():
				return false
			}
		}
	}
}

// awaitStatus returns the status that arrives on conn, or 0, and closes it. conn may be nil.
func awaitStatus(ctx context.Context, conn net.Conn) int {
	if conn == nil {
		return 0
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Time{})
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	res, err := http.ReadResponse(bufio.NewReader(io.LimitReader(conn, 16<<10)), nil)
	if err != nil {
		return 0
	}
	return res.StatusCode
}
