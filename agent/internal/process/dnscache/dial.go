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

// DialFunc connects to host:port, where host is an IP address.
type DialFunc = func(ctx context.Context, addr string) (net.Conn, error)

// Dial connects to host:port in the style of Happy Eyeballs: a slow or failing address does not
// delay the others. If all cached addresses fail, the name is resolved again in case it has moved.
func (c *Cache) Dial(ctx context.Context, addr string, dial DialFunc) (net.Conn, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	if _, err := netip.ParseAddr(host); err == nil {
		return dial(ctx, addr)
	}
	addrs, err := c.resolve(ctx, host)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // abort the slower attempts
	r := &dialRace{cache: c, host: host, port: port, dial: dial, untried: addrs, results: make(chan dialResult), done: make(chan struct{})}
	defer close(r.done)
	return r.run(ctx)
}

// dialRace makes staggered connection attempts to a name's addresses until one succeeds.
type dialRace struct {
	cache      *Cache
	host, port string
	dial       DialFunc
	untried    []netip.Addr
	tried      []netip.Addr
	pending    []netip.Addr // attempts in progress, oldest first
	results    chan dialResult
	done       chan struct{} // closed when the race is over
}

type dialResult struct {
	addr netip.Addr
	conn net.Conn
	err  error
}

func (r *dialRace) run(ctx context.Context) (net.Conn, error) {
	var (
		first          error
		refreshed      <-chan struct{} // closed when the new lookup ends
		refreshStarted bool
		ctxDone        = ctx.Done()
		next           = time.NewTimer(fallbackDelay)
	)
	defer next.Stop()
	for begin := true; ; {
		if begin && len(r.untried) > 0 {
			r.dialNext(ctx)
			next.Reset(fallbackDelay)
		} else if begin && !refreshStarted {
			refreshStarted, refreshed = true, r.cache.refresh(r.host)
			next.Reset(fallbackDelay)
		}
		if len(r.pending) == 0 && refreshed == nil {
			return nil, cmp.Or(first, ctx.Err())
		}
		begin = false
		select {
		case got := <-r.results:
			if got.err == nil {
				r.recordSuccess(got.addr)
				return got.conn, nil
			}
			r.recordFailure(ctx, got.addr)
			first, begin = cmp.Or(first, got.err), true
		case <-refreshed:
			r.untried = r.cache.untriedAddrs(r.host, r.tried)
			refreshed = nil
			begin = true
		case <-next.C:
			if refreshStarted {
				refreshed = nil // stop waiting; the next dial uses the result
			}
			begin = true
		case <-ctxDone: // pending attempts now fail with their own errors
			r.untried = nil
			refreshed = nil
			refreshStarted = true
			ctxDone = nil
		}
	}
}

// dialNext starts an attempt on the next untried address.
func (r *dialRace) dialNext(ctx context.Context) {
	a := r.untried[0]
	r.untried = r.untried[1:]
	r.tried = append(r.tried, a)
	r.pending = append(r.pending, a)
	go func() {
		conn, err := r.dial(ctx, net.JoinHostPort(a.String(), r.port))
		select {
		case r.results <- dialResult{a, conn, err}:
		case <-r.done:
			if err == nil {
				_ = conn.Close()
			}
		}
	}()
}

// recordSuccess marks a as working, and the attempts that it overtook as failed.
func (r *dialRace) recordSuccess(a netip.Addr) {
	r.cache.recordDial(r.host, r.pending[:slices.Index(r.pending, a)], a)
}

// recordFailure marks a as failed, unless the dial was canceled.
func (r *dialRace) recordFailure(ctx context.Context, a netip.Addr) {
	i := slices.Index(r.pending, a)
	r.pending = slices.Delete(r.pending, i, i+1)
	if !errors.Is(ctx.Err(), context.Canceled) {
		r.cache.recordDial(r.host, []netip.Addr{a}, netip.Addr{})
	}
}

// recordDial records the addresses that failed and, if valid, one that worked.
func (c *Cache) recordDial(host string, failed []netip.Addr, working netip.Addr) {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.entries[host]
	if n == nil {
		return
	}
	set := func(a netip.Addr, at time.Time) {
		if p, known := n.addrStates[a]; known {
			p.lastFailed = at
			n.addrStates[a] = p
		}
	}
	now := time.Now()
	for _, a := range failed {
		set(a, now)
	}
	set(working, time.Time{})
}

// refresh starts a lookup for a host whose addresses do not work. It returns a channel that is
// closed when the lookup ends, or nil if waiting is pointless.
func (c *Cache) refresh(host string) <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.entryFor(host)
	if time.Since(n.lastLookup) < retryDelay {
		return nil
	}
	c.startLookup(n, nil)
	if n.err != nil {
		return nil
	}
	return n.lookupDone
}

// untriedAddrs returns the addresses of host that are not in tried.
func (c *Cache) untriedAddrs(host string, tried []netip.Addr) []netip.Addr {
	c.mu.Lock()
	defer c.mu.Unlock()
	all, _ := c.entryFor(host).dialOrder(time.Now())
	return slices.DeleteFunc(all, func(a netip.Addr) bool { return slices.Contains(tried, a) })
}

// NetDial has the signature of [net.Dialer.DialContext].
type NetDial = func(ctx context.Context, network, addr string) (net.Conn, error)

// WrapDialer returns a dial function that uses the cache and d. d.Timeout covers the whole dial.
func (c *Cache) WrapDialer(d *net.Dialer) NetDial {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		if d.Timeout > 0 {
			limited, cancel := context.WithTimeout(ctx, d.Timeout)
			defer cancel()
			ctx = limited
		}
		if network == "unix" {
			return c.Network.Dial(ctx, d, network, addr)
		}
		return c.Dial(ctx, addr, func(ctx context.Context, addr string) (net.Conn, error) {
			return c.Network.Dial(ctx, d, network, addr)
		})
	}
}
