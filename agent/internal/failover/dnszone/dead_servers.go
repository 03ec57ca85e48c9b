package dnszone

import (
	"context"
	"maps"
	"sync"
	"time"
)

const (
	deadPeriod       = 10 * time.Minute // after which a dead server gets the full time again
	deadQueryTimeout = 500 * time.Millisecond
)

// deadSet holds the names or addresses of servers that recently failed to respond, so that only the
// first of many orders waits for them. The zero value is empty. It is safe for concurrent use.
type deadSet struct {
	mu    sync.Mutex
	until map[string]time.Time
}

// add does not extend the period of a server that is already in the set.
func (d *deadSet) add(servers ...string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.until == nil {
		d.until = map[string]time.Time{}
	}
	now := time.Now()
	maps.DeleteFunc(d.until, func(_ string, until time.Time) bool { return !now.Before(until) })
	for _, server := range servers {
		if _, ok := d.until[server]; !ok {
			d.until[server] = now.Add(deadPeriod)
		}
	}
}

func (d *deadSet) remove(servers ...string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, server := range servers {
		delete(d.until, server)
	}
}

func (d *deadSet) has(server string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return time.Now().Before(d.until[server])
}

// sortLast returns a copy of servers with the dead ones at the end.
func (d *deadSet) sortLast(servers []string) []string {
	var live, dead []string
	for _, server := range servers {
		if d.has(server) {
			dead = append(dead, server)
		} else {
			live = append(live, server)
		}
	}
	return append(live, dead...)
}

// limitIfDead returns the context for a query. A dead server is still asked, in case it is back.
func limitIfDead(ctx context.Context, dead bool) (context.Context, context.CancelFunc) {
	if dead {
		return context.WithTimeout(ctx, deadQueryTimeout)
	}
	return ctx, func() {}
}
