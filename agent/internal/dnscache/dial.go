package dnscache

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"time"
)

// DialFunc makes a connection to host:port, where the host is an address.
type DialFunc = func(ctx context.Context, addr string) (net.Conn, error)

// Dial connects to host:port. An address that does not answer soon, or refuses, does not hold up the others; if none of those that are
// known lets us in, the name is asked for again, since it may have moved.
func (b *Book) Dial(ctx context.Context, addr string, dial DialFunc) (net.Conn, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	if _, err := netip.ParseAddr(host); err == nil {
		return dial(ctx, addr)
	}
	addrs, err := b.find(ctx, host)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // those that were too slow
	r := &race{book: b, host: host, port: port, dial: dial, left: addrs, ended: make(chan result), over: make(chan struct{})}
	defer close(r.over)
	return r.run(ctx)
}

// race connects to the addresses of a name, one a moment after the other, until one answers.
type race struct {
	book       *Book
	host, port string
	dial       DialFunc
	left       []netip.Addr // that were not tried yet
	tried      []netip.Addr
	under      []netip.Addr // to which a connection is being made; who began first is the first
	ended      chan result
	over       chan struct{} // closed when nobody waits for a result any more
}

type result struct {
	addr netip.Addr
	conn net.Conn
	err  error
}

func (r *race) run(ctx context.Context) (net.Conn, error) {
	var (
		first error           // that was met
		news  <-chan struct{} // closed when the name was asked for again
		asked bool
		late  = ctx.Done()
		next  = time.NewTimer(soon)
	)
	defer next.Stop()
	for begin := true; ; {
		if begin && len(r.left) > 0 {
			r.begin(ctx)
			next.Reset(soon)
		} else if begin && !asked {
			asked, news = true, r.book.askAgain(r.host)
			next.Reset(soon)
		}
		if len(r.under) == 0 && news == nil {
			return nil, cmp.Or(first, ctx.Err())
		}
		begin = false
		select {
		case got := <-r.ended:
			if got.err == nil {
				r.won(got.addr)
				return got.conn, nil
			}
			r.lost(ctx, got.addr)
			first, begin = cmp.Or(first, got.err), true
		case <-news:
			r.left, news, begin = r.book.others(r.host, r.tried), nil, true
		case <-next.C:
			if asked {
				news = nil // who asks next has the answer
			}
			begin = true
		case <-late: // those that are under way end by themselves, and say on what
			r.left, news, asked, late = nil, nil, true, nil
		}
	}
}

// begin tries the next address.
func (r *race) begin(ctx context.Context) {
	a := r.left[0]
	r.left, r.tried, r.under = r.left[1:], append(r.tried, a), append(r.under, a)
	go func() {
		conn, err := r.dial(ctx, net.JoinHostPort(a.String(), r.port))
		select {
		case r.ended <- result{a, conn, err}:
		case <-r.over:
			if err == nil {
				_ = conn.Close()
			}
		}
	}()
}

// won notes that an address answered, before those that were tried earlier.
func (r *race) won(a netip.Addr) {
	r.book.note(r.host, r.under[:slices.Index(r.under, a)], a)
}

// lost notes that an address did not let us in, unless nobody waited for it any more.
func (r *race) lost(ctx context.Context, a netip.Addr) {
	i := slices.Index(r.under, a)
	r.under = slices.Delete(r.under, i, i+1)
	if !errors.Is(ctx.Err(), context.Canceled) {
		r.book.note(r.host, []netip.Addr{a}, netip.Addr{})
	}
}

// note notes which addresses did not answer, and one that did, if it is valid.
func (b *Book) note(host string, failed []netip.Addr, well netip.Addr) {
	b.mu.Lock()
	defer b.mu.Unlock()
	n := b.names[host]
	if n == nil {
		return
	}
	set := func(a netip.Addr, at time.Time) {
		if p, known := n.places[a]; known {
			p.failed = at
			n.places[a] = p
		}
	}
	now := time.Now()
	for _, a := range failed {
		set(a, now)
	}
	set(well, time.Time{})
}

// askAgain has a name looked up whose addresses do not help. It returns what is closed when there is an answer; nil if it is not worth
// while to wait for one.
func (b *Book) askAgain(host string) <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	n := b.name(host)
	if time.Since(n.asked) < again {
		return nil
	}
	b.ask(n, nil)
	if n.err != nil {
		return nil
	}
	return n.asking
}

// others returns the addresses of a host without those that were tried.
func (b *Book) others(host string, tried []netip.Addr) []netip.Addr {
	b.mu.Lock()
	defer b.mu.Unlock()
	all, _ := b.name(host).order(time.Now())
	return slices.DeleteFunc(all, func(a netip.Addr) bool { return slices.Contains(tried, a) })
}

// NetDial makes a connection as [net.Dialer.DialContext] does.
type NetDial = func(ctx context.Context, network, addr string) (net.Conn, error)

// By returns a function that connects by d, within its Timeout as a whole.
func (b *Book) By(d *net.Dialer) NetDial {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		if d.Timeout > 0 {
			limited, cancel := context.WithTimeout(ctx, d.Timeout)
			defer cancel()
			ctx = limited
		}
		if network == "unix" {
			return d.DialContext(ctx, network, addr)
		}
		return b.Dial(ctx, addr, func(ctx context.Context, addr string) (net.Conn, error) { return d.DialContext(ctx, network, addr) })
	}
}
