package h2

import (
	"math"
	"sync"
	"sync/atomic"
)

// Budget limits the memory that the streams of all connections use together. The zero value has no
// limit.
//
// A client may hold only a multiple of the memory that is still free. So a single client can use
// most of the budget, and a new client finds some left although no stream is ever interrupted.
type Budget struct {
	limit   atomic.Int64
	used    atomic.Int64 // by running streams
	queued  atomic.Int64 // by streams that have not started; limited separately
	delayed atomic.Int64 // streams that ever had to wait

	mu       sync.Mutex
	accounts map[uint64]*Account
}

// SetLimit sets the budget in bytes. 0 means no limit.
func (b *Budget) SetLimit(n int64) { b.limit.Store(n) }

// Delayed returns how many streams have had to wait for memory.
func (b *Budget) Delayed() int64 { return b.delayed.Load() }

func (b *Budget) size() int64 {
	if n := b.limit.Load(); n > 0 {
		return n
	}
	return math.MaxInt64 >> 8 // leaves room to multiply
}

func (b *Budget) free() int64 { return b.size() - b.used.Load() }

// IsPlentiful reports whether so little is in use that a stream may take large buffers, which only
// save CPU time, without being charged for them.
func (b *Budget) IsPlentiful() bool { return b.used.Load() < b.size()/16 }

// queueIsFull reports whether the streams that wait hold too much data.
func (b *Budget) queueIsFull() bool { return b.queued.Load() > b.size()/4 }

// Account is the part of a Budget that one client uses on all its connections.
type Account struct {
	budget *Budget
	client uint64
	conns  int // guarded by budget.mu
	used   atomic.Int64
}

// Open returns the client's account, for one call of [Server.NewConn].
func (b *Budget) Open(client uint64) *Account {
	b.mu.Lock()
	defer b.mu.Unlock()
	a := b.accounts[client]
	if a == nil {
		if b.accounts == nil {
			b.accounts = map[uint64]*Account{}
		}
		a = &Account{budget: b, client: client}
		b.accounts[client] = a
	}
	a.conns++
	return a
}

func (a *Account) close() {
	a.budget.mu.Lock()
	defer a.budget.mu.Unlock()
	if a.conns--; a.conns == 0 {
		delete(a.budget.accounts, a.client)
	}
}

func (a *Account) add(n int) {
	a.used.Add(int64(n))
	a.budget.used.Add(int64(n))
}

// quota is how much a client may hold, in multiples of half the free memory. The more a purpose
// matters, the higher its quota.
type quota int64

// The comments give the resulting part of the budget for a single client.
const (
	quotaGrowWindow quota = 1  // a third
	quotaKeepWindow quota = 2  // half
	quotaUpload     quota = 6  // three quarters
	quotaRequest    quota = 14 // seven eighths
)

// allows reports whether the client stays within q if it takes n more bytes.
func (a *Account) allows(n int, q quota) bool {
	return 2*(a.used.Load()+int64(n)) <= int64(q)*(a.budget.free()-int64(n))
}
