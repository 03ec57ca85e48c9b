package rate

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"backhand/proxy/internal/message/memory"
)

// With a memory limit of smallMemory bytes, the table of clients has smallTableSlots slots.
const smallMemory, smallTableSlots = 8 << 20, 16384

func newTable(totalMemory int64) *Table { return NewTable(&memory.NewBudget(totalMemory).Rates, start) }

func (t *Table) size() (bytes int64) {
	for i := range t.shards {
		bytes += int64(len(t.shards[i].rows)) * rowSize
	}
	return bytes
}

func clientAddr(n int) netip.Addr {
	return netip.AddrFrom4([4]byte{10, byte(n >> 16), byte(n >> 8), byte(n)})
}

func TestManySitesKeepAllClientsInLittleMemory(t *testing.T) {
	const sites, clients = 500, 80
	table := newTable(0)
	for pass, wantLimited := range []bool{false, true} {
		for site := range sites {
			l := table.NewLimiter(fmt.Sprint(site), time.Minute, 1)
			for c := range clients {
				if limited := l.Take(clientAddr(c), start) > 0; limited != wantLimited {
					t.Fatalf("request %d of client %d to site %d: limited is %v", pass+1, c, site, limited)
				}
			}
		}
	}
	if size := table.size(); size > 4<<20 || table.LostLimits() != 0 {
		t.Errorf("the table has %d bytes and has lost %d limits", size, table.LostLimits())
	}
}

func TestTableDoesNotGrowForClientsWithoutDebt(t *testing.T) {
	table := newTable(0)
	l := table.NewLimiter("", time.Second, 1)
	for c := range 10_000 {
		l.Take(clientAddr(c), start.Add(time.Duration(c)*time.Second))
	}
	if size := table.size(); size > numShards*rowSize {
		t.Errorf("the table has %d bytes", size)
	}
}

// Two limiters share a table. A flood of new clients at the slow limiter must not evict a client
// that has reached its limit at the fast one, although the new clients' entries expire much later.
func TestFloodOfOneLimiterDoesNotResetAnother(t *testing.T) {
	table := newTable(smallMemory)
	fast, slow := table.NewLimiter("fast", time.Millisecond, 10), table.NewLimiter("slow", time.Hour, 100)
	greedy := ip("192.0.2.1")
	for range 10 {
		fast.Take(greedy, start)
	}
	for c := range 4 * smallTableSlots {
		slow.Take(clientAddr(c), start)
	}
	if fast.Take(greedy, start) == 0 || table.LostLimits() != 0 {
		t.Errorf("the greedy client was forgotten, or %d limits were lost", table.LostLimits())
	}
	if size, limit := table.size(), table.share.Limit(); size != limit || table.share.Used() > limit {
		t.Errorf("the table has %d bytes, want its share of %d", size, limit)
	}
}

func TestTableCountsLostLimits(t *testing.T) {
	table := newTable(smallMemory)
	l := table.NewLimiter("", time.Hour, 1)
	for c := range 2 * smallTableSlots {
		l.Take(clientAddr(c), start)
	}
	if lost := table.LostLimits(); lost < smallTableSlots {
		t.Errorf("%d limits were lost, want at least %d", lost, smallTableSlots)
	}
}

func TestTableRemembersRecentClientsWithoutDebt(t *testing.T) {
	table := newTable(0)
	table.seed = [4]uint64{1 << 60, 3 << 50, 5 << 40, 7 << 30}
	l := table.NewLimiter("", time.Millisecond, 1)
	const clients = 200
	for c := range clients {
		l.Take(clientAddr(c), start.Add(time.Duration(c)*time.Second))
	}
	for c := range clients {
		if l.localPaidUntil(AddrClient(clientAddr(c))) == 0 {
			t.Fatalf("client %d was forgotten, although the table has free slots", c)
		}
	}
}
