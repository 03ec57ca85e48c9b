package rate

import (
	"net/netip"
	"testing"
	"time"

	"backhand/proxy/internal/message/memory"
)

func TestRecentLoginsAreBounded(t *testing.T) {
	l, addr := &Limiter{table: NewTable(new(memory.Share), time.Now())}, netip.MustParseAddr("192.0.2.1")
	const total = 2*maxRecentLogins + 1
	for i := range uint64(total) {
		l.RecordLogin(Client{1, i})
	}
	for i, want := range map[uint64]bool{0: false, total - maxRecentLogins: true, total - 1: true, total: false} {
		if account := (Client{1, i}); (l.FailureClient(addr, account, true) == account) != want {
			t.Errorf("account %d has its own limit: got %t, want %t", i, !want, want)
		}
	}
}
