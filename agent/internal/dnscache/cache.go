// Package dnscache remembers where the servers are whose address is a name, and connects to them. A name keeps its last addresses as long
// as no name server answers; one that is gone is gone.
package dnscache

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"
)

// Resolver looks names up, as a [*net.Resolver] does. A name that does not exist is a [*net.DNSError] that says so.
type Resolver interface {
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
}

const (
	// fresh is how old an answer may be before the name is asked for again, while connections are made. A busy one is asked for
	// behind them, and one that has not been for twice as long before the next, which waits for the answer for soon at most.
	fresh = 5 * time.Second
	soon  = 250 * time.Millisecond
	// again is the pause after an answer that did not help.
	again = time.Second
	// lookupTime is how long a lookup may take. A resolver waits for 5 s for each name server, as a rule.
	lookupTime = 20 * time.Second
	// keptEvery is how often the names of Keep are asked for while nobody connects, keptMost how many of them at a time.
	keptEvery = 30 * time.Second
	keptMost  = 16
	// follow is for how long connections go on to be used after their address was last among those of the name. Some name servers
	// tell ever other ones of many.
	follow = 2 * fresh
	// avoid is for how long an address is tried after the others because it did not answer.
	avoid = 10 * time.Second
	// gone is for how long a name server must say that a name does not exist. One that has just started may say so of all.
	gone = 3 * time.Second

	mostNames     = 4096 // those that were not used for longest are forgotten
	mostAddresses = 256  // of a name
)

// Book knows the addresses of names. Its methods may be called by any number of goroutines.
type Book struct {
	resolver Resolver
	log      *slog.Logger
	ctx      context.Context // of lookups
	end      context.CancelFunc
	lookups  sync.WaitGroup

	mu       sync.Mutex
	names    map[string]*name
	behind   int      // lookups that are under way because of Keep
	troubled bool     // some name cannot be looked up, which was said
	unsaid   []func() // lines for the log, which are written without mu: it may hold us up
	closed   bool
}

// name is what is known of one. Only with mu held it is read or changed.
type name struct {
	host string
	kept bool // see Keep
	used time.Time

	addrs  []netip.Addr // as they were last told
	places map[netip.Addr]place
	turn   int // how often addresses were asked for

	asking   chan struct{} // closed when the answer is there; nil: none is awaited
	begun    time.Time     // when it was asked for
	asked    time.Time     // when the last lookup ended
	answered time.Time     // when it last told addresses
	err      error         // of the last lookup
	since    time.Time     // when its result was first like the last one's
}

// place is what is known of an address.
type place struct {
	told   time.Time // when it was last among those of the name
	failed time.Time // when it last did not answer
}

// New returns a book that asks a resolver; nil is that of this host.
func New(r Resolver, log *slog.Logger) *Book {
	if r == nil {
		r = system{}
	}
	b := &Book{resolver: r, log: log, names: map[string]*name{}}
	b.ctx, b.end = context.WithCancel(context.Background())
	return b
}

// Keep says which hosts are always to be known, whether anybody connects to them or not. Addresses among them do not count.
func (b *Book) Keep(hosts []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, n := range b.names {
		n.kept = false
	}
	for _, host := range hosts {
		if _, err := netip.ParseAddr(host); err != nil && host != "" {
			b.name(host).kept = true
		}
	}
}

// Run asks for the names of Keep again and again, until the context ends. Then it waits until no lookup is under way any more; none
// begins after it.
func (b *Book) Run(ctx context.Context) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for ctx.Err() == nil {
		b.askKept()
		select {
		case <-ctx.Done():
		case <-tick.C:
		}
	}
	b.Close()
}

// Close ends all lookups, and returns when they have ended.
func (b *Book) Close() {
	b.mu.Lock()
	b.closed = true
	b.mu.Unlock()
	b.end()
	b.lookups.Wait()
}

func (b *Book) askKept() {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	for _, n := range b.names {
		if b.behind >= keptMost {
			return
		}
		if n.kept && n.asking == nil && now.Sub(n.asked) >= keptEvery {
			b.behind++
			b.ask(n, func() { b.behind-- })
		}
	}
}

// name returns what is known of a host. mu is held.
func (b *Book) name(host string) *name {
	n := b.names[host]
	if n == nil {
		if len(b.names) >= mostNames {
			b.forget()
		}
		n = &name{host: host, places: map[netip.Addr]place{}}
		b.names[host] = n
	}
	n.used = time.Now()
	return n
}

// forget drops the name that was not used for longest, but none of Keep.
func (b *Book) forget() {
	var oldest *name
	for _, n := range b.names {
		if !n.kept && (oldest == nil || n.used.Before(oldest.used)) {
			oldest = n
		}
	}
	if oldest != nil {
		delete(b.names, oldest.host)
	}
}

// ask looks a name up in the background, unless that is under way; done is called at its end with mu held, as now.
func (b *Book) ask(n *name, done func()) {
	if n.asking != nil || b.closed {
		return
	}
	n.asking, n.begun = make(chan struct{}), time.Now()
	b.lookups.Go(func() {
		ctx, cancel := context.WithTimeout(b.ctx, lookupTime)
		defer cancel()
		addrs, err := b.resolver.LookupNetIP(ctx, "ip", n.host)
		b.mu.Lock()
		if b.ctx.Err() == nil {
			b.learn(n, addrs, err, time.Now())
		}
		close(n.asking)
		n.asking = nil
		if done != nil {
			done()
		}
		lines := b.unsaid
		b.unsaid = nil
		b.mu.Unlock()
		for _, line := range lines {
			line()
		}
	})
}

// learn notes the answer to a lookup.
func (b *Book) learn(n *name, addrs []netip.Addr, err error, now time.Time) {
	if err == nil && len(addrs) == 0 {
		err = &net.DNSError{Err: "no address", Name: n.host, IsNotFound: true}
	}
	n.asked = now
	if err == nil || n.err == nil || notFound(err) != notFound(n.err) {
		n.since = now
	}
	n.err = err
	b.sayTrouble(n)
	if err == nil {
		n.answered = now
		n.tell(addrs, now)
		return
	}
	if notFound(err) && now.Sub(n.since) >= gone && len(n.addrs) > 0 {
		b.say(b.log.Warn, "host name no longer exists; no longer using its last known addresses",
			"name", n.host, "addresses", n.addrs)
		n.addrs = nil
		clear(n.places)
	}
}

func (b *Book) say(log func(string, ...any), text string, args ...any) {
	b.unsaid = append(b.unsaid, func() { log(text, args...) })
}

// sayTrouble logs it when the first name cannot be looked up any more, and when all can be again.
func (b *Book) sayTrouble(n *name) {
	troubled := false
	for _, o := range b.names {
		troubled = troubled || o.troubled()
	}
	if troubled == b.troubled {
		return
	}
	b.troubled = troubled
	if troubled {
		b.say(b.log.Warn, "DNS lookup failed; using the last known addresses for every name that fails",
			"name", n.host,
			"addresses", n.addrs, "err", n.err)
	} else {
		b.say(b.log.Info, "DNS lookups work again")
	}
}

// troubled reports whether no name server answers for the name.
func (n *name) troubled() bool { return n.err != nil && !notFound(n.err) }

// tell takes over the addresses of an answer.
func (n *name) tell(addrs []netip.Addr, now time.Time) {
	n.addrs = make([]netip.Addr, 0, min(len(addrs), mostAddresses))
	for _, a := range addrs {
		if a = a.Unmap(); !slices.Contains(n.addrs, a) && len(n.addrs) < mostAddresses {
			n.addrs = append(n.addrs, a)
			n.places[a] = place{told: now, failed: n.places[a].failed}
		}
	}
	for a, p := range n.places {
		if now.Sub(p.told) >= follow {
			delete(n.places, a)
		}
	}
}

// notFound reports whether a name server has said that there is no such name.
func notFound(err error) bool {
	e, ok := errors.AsType[*net.DNSError](err)
	return ok && e.IsNotFound
}

// find returns the addresses of a host in the order in which they are to be tried, at least one. It waits for the name server only if
// none are known, or they are old.
func (b *Book) find(ctx context.Context, host string) ([]netip.Addr, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	n, now := b.name(host), time.Now()
	known := len(n.addrs) > 0
	if age := now.Sub(n.asked); n.err != nil && age < again || n.err == nil && known && age < fresh {
		return n.order(now)
	}
	b.ask(n, nil)
	switch {
	case n.asking == nil: // the book is closed
	case !known:
		b.await(ctx, n)
	case n.err == nil && now.Sub(n.answered) >= 2*fresh:
		limited, cancel := context.WithDeadline(ctx, n.begun.Add(soon)) // of a server that is slow, nobody waits again
		defer cancel()
		b.await(limited, n)
	}
	if len(n.addrs) == 0 && n.err == nil {
		return nil, &net.DNSError{
			Err:  "timed out waiting for a name server",
			Name: host, IsTimeout: true,
		}
	}
	return n.order(now)
}

// await waits for the answer that is awaited, with mu free in between.
func (b *Book) await(ctx context.Context, n *name) {
	asking := n.asking
	b.mu.Unlock()
	defer b.mu.Lock()
	select {
	case <-asking:
	case <-ctx.Done():
	}
}

// order returns the addresses as they are to be tried, or why there are none. Each of those of the preferred family has its turn to be
// the first, the first of the other family comes second, and those that did not answer lately are the last.
func (n *name) order(now time.Time) ([]netip.Addr, error) {
	if len(n.addrs) == 0 {
		return nil, n.err
	}
	lead := slices.IndexFunc(n.addrs, func(a netip.Addr) bool { return a.Is4() != n.addrs[0].Is4() })
	if lead < 0 {
		lead = len(n.addrs)
	}
	first := n.turn % lead
	n.turn++
	out := slices.Concat(n.addrs[first:lead], n.addrs[:first], n.addrs[lead:])
	if lead > 1 && lead < len(out) {
		other := out[lead]
		out = slices.Insert(slices.Delete(out, lead, lead+1), 1, other)
	}
	failed := func(a netip.Addr) int {
		if p := n.places[a]; !p.failed.IsZero() && now.Sub(p.failed) < avoid {
			return 1
		}
		return 0
	}
	slices.SortStableFunc(out, func(a, b netip.Addr) int { return failed(a) - failed(b) })
	return out, nil
}

// Leads reports whether an address is still one of host:port, so that a connection to it may go on to be used. It does not wait.
func (b *Book) Leads(addr string, to netip.Addr) bool {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return true
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	n, now := b.name(host), time.Now()
	if now.Sub(n.asked) >= fresh {
		b.ask(n, nil)
	}
	_, known := n.places[to.Unmap()]
	return known || n.answered.IsZero()
}

// Trouble is a name that cannot be looked up.
type Trouble struct {
	Host  string
	Addrs []netip.Addr // that are used all the same
	Err   error        // of the last lookup
	Since time.Time
}

// Troubles returns the names in use for which no name server answers, by name.
func (b *Book) Troubles() (out []Trouble) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	for _, n := range b.names {
		if n.troubled() && (n.kept || now.Sub(n.used) < 2*keptEvery) {
			out = append(out, Trouble{Host: n.host, Addrs: slices.Clone(n.addrs), Err: n.err, Since: n.since})
		}
	}
	slices.SortFunc(out, func(a, b Trouble) int { return strings.Compare(a.Host, b.Host) })
	return out
}

// system is the resolver of this host.
type system struct{}

// LookupNetIP asks again before it says that a name does not exist: one lookup is several questions, for both families and in each
// search domain, and Go says so even if some of them got no answer.
func (system) LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error) {
	r := net.DefaultResolver
	addrs, err := r.LookupNetIP(ctx, network, host)
	if notFound(err) {
		strict := &net.Resolver{PreferGo: r.PreferGo, Dial: r.Dial, StrictErrors: true}
		return strict.LookupNetIP(ctx, network, host)
	}
	return addrs, err
}
