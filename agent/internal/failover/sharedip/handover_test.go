package sharedip

import (
	"net/netip"
	"testing"
	"testing/synctest"
	"time"
)

func (h *host) DeferClients(_ netip.Addr, on bool) error {
	h.isDeferring = on
	if on {
		h.deferrals++
	}
	return nil
}

func (h *host) Clients(netip.Addr) map[netip.AddrPort]bool {
	if !time.Now().Before(h.clientsUntil) {
		return nil
	}
	return map[netip.AddrPort]bool{netip.MustParseAddrPort("192.0.2.1:50000"): true}
}

func (h *host) ResetClients(a netip.Addr) error {
	if !h.hasAddr(a) {
		h.t.Errorf("%s resets connections without the address, so no client hears of it", h.name)
	}
	if len(h.Clients(a)) > 0 {
		h.resets++
	}
	return nil
}

func TestHandoverWaitsForRequests(t *testing.T) {
	shutDown := func(h *host) (took time.Duration) {
		began, tick := time.Now(), time.NewTicker(RoundInterval)
		defer tick.Stop()
		h.manager.shutDown(h.t.Context(), tick.C)
		return time.Since(began)
	}
	for name, tt := range map[string]struct {
		request time.Duration
		resets  int
		story   func(w *simNetwork, a, b *host)
	}{
		"a request finishes": {time.Second, 0, func(w *simNetwork, a, _ *host) {
			a.readiness = Standby
			w.wantHoldersAfter(0.9, "a")
			if !a.isDeferring {
				w.t.Error("the holder accepts new clients")
			}
			w.wantHoldersAfter(0.5, "b")
		}},
		"a download is reset": {time.Hour, 1, func(w *simNetwork, a, _ *host) {
			a.readiness = Leaving
			w.wantHoldersAfter(2.5, "a")
			w.wantHoldersAfter(0.4, "b")
		}},
		"the drain is cancelled": {time.Hour, 0, func(w *simNetwork, a, _ *host) {
			a.readiness = Standby
			w.wantHoldersAfter(1, "a")
			a.readiness = Ready
			w.wantHoldersAfter(0.1, "a")
		}},
		"the standby dies": {time.Hour, 0, func(w *simNetwork, a, b *host) {
			a.readiness = Standby
			w.wantHoldersAfter(1, "a")
			b.frozen = true
			w.wantHoldersAfter(5, "a")
		}},
		"a holder that cannot serve does not wait": {time.Hour, 1, func(w *simNetwork, a, _ *host) {
			a.noMembers = true
			w.wantHoldersAfter(1.6, "b")
		}},
		"the manager stops": {500 * time.Millisecond, 0, func(w *simNetwork, a, _ *host) {
			if took := shutDown(a); took != 500*time.Millisecond {
				w.t.Errorf("the shutdown took %v", took)
			}
			a.frozen = true
			w.wantHoldersAfter(0.4, "b")
		}},
		// Its connections survive if the manager is only restarted.
		"the last manager stops": {time.Hour, 0, func(w *simNetwork, a, b *host) {
			b.frozen = true
			w.advance(time.Second)
			if took := shutDown(a); took != 0 {
				w.t.Errorf("the shutdown took %v", took)
			}
			w.wantHoldersAfter(0, "")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newSimNetwork(t, 1)
				w.hosts = w.hosts[:2]
				w.advance(time.Second)
				a := w.hosts[0]
				a.clientsUntil = time.Now().Add(tt.request)
				tt.story(w, a, w.hosts[1])
				if a.resets != tt.resets || a.isDeferring {
					t.Errorf("%d requests were reset, want %d; new clients are ignored: %t", a.resets, tt.resets, a.isDeferring)
				}
			})
		})
	}
}

func TestMoveThatCanWaitResetsNoRequest(t *testing.T) {
	drain := func(a *host) { a.readiness, a.patience = Standby, time.Minute }
	for name, tt := range map[string]struct {
		request             time.Duration
		hasTunnel, isOthers bool
		begin               func(*host)
		stays, moves        float64 // seconds; the latter is 0 if it never does
		resets, deferrals   int
	}{
		"a drain beside a slow order":  {request: 25 * time.Second, begin: drain, stays: 24, moves: 3, deferrals: 1},
		"a drain beside a download":    {request: time.Hour, begin: drain, stays: 59, moves: 5, resets: 1, deferrals: 1},
		"a drain beside a WebSocket":   {hasTunnel: true, begin: drain, moves: 1, deferrals: 1},
		"a drain beside ssh":           {request: time.Hour, isOthers: true, begin: drain, stays: 59, moves: 5, resets: 1, deferrals: 2},
		"spreading beside an order":    {request: 55 * time.Second, stays: 54, moves: 8, deferrals: 1},
		"spreading beside a download":  {request: 2 * time.Hour, stays: 3600},
		"spreading beside a WebSocket": {hasTunnel: true, stays: 600},
		"spreading beside ssh":         {request: 2 * time.Hour, isOthers: true, stays: 3600, deferrals: 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				addresses, before, after := 1, "a", "b"
				if tt.begin == nil {
					addresses, before, after = 2, "a a", "b a"
				}
				w := newSimNetwork(t, addresses)
				w.hosts = w.hosts[:2]
				a, b := w.hosts[0], w.hosts[1]
				b.noAgent = true
				w.wantHoldersAfter(3, before)
				b.noAgent = false
				w.advance(time.Second)
				a.clientsUntil, a.hasTunnel, a.hasOtherProgram = time.Now().Add(tt.request), tt.hasTunnel, tt.isOthers
				if tt.begin != nil {
					tt.begin(a)
				}
				w.wantHoldersAfter(tt.stays, before)
				if tt.moves > 0 {
					w.wantHoldersAfter(tt.moves, after)
				}
				if a.resets != tt.resets || a.deferrals != tt.deferrals {
					t.Errorf("%d resets and %d attempts, want %d and %d", a.resets, a.deferrals, tt.resets, tt.deferrals)
				}
			})
		})
	}
}

func TestOverlappingRequestsDelayNoNewClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newSimNetwork(t, 1)
		w.hosts = w.hosts[:2]
		w.advance(time.Second)
		a := w.hosts[0]
		a.readiness, a.patience = Standby, 10*time.Minute
		for range 30 {
			a.clientsUntil = time.Now().Add(15 * time.Second)
			w.wantHoldersAfter(10, "a")
		}
		w.wantHoldersAfter(7, "b")
		if a.resets != 0 || a.deferrals != 1 {
			t.Errorf("%d resets and %d attempts, want 0 and 1", a.resets, a.deferrals)
		}
	})
}
