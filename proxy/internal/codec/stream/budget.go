package stream

import (
	"math"
	"sync"
	"sync/atomic"
)

// Estimates of a stream's memory, in bytes. They include the handler's.
const (
	QueuedCost   = 2 << 10
	RunningCost  = 40 << 10 // stack, request state, member connection and its read buffer
	OpenBodyCost = 24 << 10 // stack and buffer of the goroutine that forwards the body
	ReplayCost   = 64 << 10 // the handler keeps a body up to this size for retries

	// ConnAllowance is what a connection's streams may use outside the budget, both running and
	// queued. The connection limit accounts for it, as it does for a request in HTTP/1.
	ConnAllowance = 128 << 10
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

// Size returns the budget in bytes, or a huge number if there is no limit.
func (b *Budget) Size() int64 {
	if n := b.limit.Load(); n > 0 {
		return n
	}
	return math.MaxInt64 >> 8 // leaves room to multiply
}

// Usage returns the memory of the running and of the queued streams, and the number of accounts.
func (b *Budget) Usage() (running, queued int64, accounts int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.used.Load(), b.queued.Load(), len(b.accounts)
}

// IsPlentiful reports whether so little is in use that a stream may take large buffers, which only
// save CPU time, without being charged for them.
func (b *Budget) IsPlentiful() bool { return b.used.Load() < b.Size()/16 }

// Account is the part of a Budget that one client uses on all its connections.
type Account struct {
	budget *Budget
	client uint64
	conns  int // guarded by budget.mu
	used   atomic.Int64
}

// Open returns the client's account, for one connection, which must close it.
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

// Close undoes one call of [Budget.Open].
func (a *Account) Close() {
	a.budget.mu.Lock()
	defer a.budget.mu.Unlock()
	a.conns--
	if a.conns == 0 {
		delete(a.budget.accounts, a.client)
	}
}

// AddRunning changes the memory of the client's running streams by n bytes.
func (a *Account) AddRunning(n int) {
	a.used.Add(int64(n))
	a.budget.used.Add(int64(n))
}

// AddQueued changes the memory of the streams that have not started by n bytes.
func (a *Account) AddQueued(n int) { a.budget.queued.Add(int64(n)) }

// QueueIsFull reports whether the streams that have not started hold too much memory.
func (a *Account) QueueIsFull() bool { return a.budget.queued.Load() > a.budget.Size()/4 }

// CountDelay counts a stream that has to wait for memory.
func (a *Account) CountDelay() { a.budget.delayed.Add(1) }

// Free returns the part of the whole budget that no running stream uses.
func (a *Account) Free() int64 { return a.budget.Size() - a.budget.used.Load() }

// Quota is how much a client may hold, in multiples of half the free memory. The more a purpose
// matters, the higher its quota.
type Quota int64

// The comments give the resulting part of the budget for a single client.
const (
	QuotaGrowWindow Quota = 1  // a third
	QuotaKeepWindow Quota = 2  // half
	QuotaUpload     Quota = 6  // three quarters
	QuotaRequest    Quota = 14 // seven eighths
)

// Allows reports whether the client stays within q if it takes n more bytes.
func (a *Account) Allows(n int, q Quota) bool {
	return 2*(a.used.Load()+int64(n)) <= int64(q)*(a.Free()-int64(n))
}

// AllowsLastingGrowth reports whether the client may add n bytes to a window that cannot shrink
// again. It applies QuotaGrowWindow, but leaves a quarter of the budget for other requests.
func (a *Account) AllowsLastingGrowth(n int) bool {
	free := a.Free() - a.budget.Size()/4
	return 2*(a.used.Load()+int64(n)) <= int64(QuotaGrowWindow)*(free-int64(n))
}
