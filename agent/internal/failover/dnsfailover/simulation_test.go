package dnsfailover

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

var seeds = flag.Uint64("seeds", 30, "number of clusters in TestRandomFaults")

// Each seed is a cluster with its own provider and delays. It sees routine operations, then random
// faults, and then faults that last.
func TestRandomFaults(t *testing.T) {
	for seed := range *seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				r := rand.New(rand.NewPCG(seed, 0))
				w := newWorld(t, []string{"rfc2136", "cloudflare", "hook"}[seed%3], 2+r.IntN(4), seed)
				w.maxWriteDelay = randomDuration(r, 10*time.Second)
				if r.IntN(3) == 0 {
					w.versions[0].addrs, w.template.TTL = append(w.zone(0), foreignAddr), 50*time.Second
				}
				maxLag := randomDuration(r, 30*time.Second)
				w.isAnycast = r.IntN(2) == 0
				for _, h := range w.hosts {
					h.lag = randomDuration(r, maxLag)
					h.start()
					w.wait(randomDuration(r, 6*time.Second))
				}
				runRoutineOperations(w, r)
				if w.writes > 0 {
					t.Fatalf("routine operations caused %d writes", w.writes)
				}
				runFaults(w, r)
				checkSettles(w, r)
			})
		})
	}
}

func runRoutineOperations(w *world, r *rand.Rand) {
	for range 6 {
		switch h := w.hosts[r.IntN(len(w.hosts))]; r.IntN(4) {
		case 0:
			w.logf("%s restarts", h.name)
			h.stop()
			w.wait(randomDuration(r, 7*time.Second))
			h.start()
		case 1:
			w.logf("the loop of %s gets no CPU", h.name)
			h.stall = 15 * time.Second
			w.wait(15 * time.Second)
		case 2:
			w.logf("%s deploys, and cannot serve", h.name)
			h.Condition = Condition{InTransition: true}
			w.wait(40 * time.Second)
			h.Condition = Condition{CanServe: true}
		case 3:
			w.logf("the application fails its health checks everywhere")
			for _, canServe := range []bool{false, true} {
				for _, h := range w.hosts {
					h.CanServe = canServe
					w.wait(randomDuration(r, 1500*time.Millisecond))
				}
				w.wait(25 * time.Second)
			}
		}
		w.wait(8 * time.Second)
	}
}

func runFaults(w *world, r *rand.Rand) {
	for range 30 {
		h, on := w.hosts[r.IntN(len(w.hosts))], r.IntN(3) == 0
		switch r.IntN(10) {
		case 0, 1:
			h.stop()
			if !on {
				h.start()
			}
		case 2, 3:
			h.side = r.IntN(3)
		case 4:
			h.Drained = !h.Drained
		case 5:
			h.CanServe = !on
		case 6:
			h.isFirewalled = on
		case 7:
			h.isOffline = on
		case 8:
			h.cannotRead = on
		case 9:
			w.providerErr = nil
			if on {
				w.providerErr = errors.New("status 500")
			}
		}
		w.logf("%s: running %v, side %d, firewalled %v, offline %v, cannot read %v, %+v; provider: %v",
			h.name, h.keeper != nil, h.side, h.isFirewalled, h.isOffline, h.cannotRead, h.Condition, w.providerErr)
		w.wait(randomDuration(r, 30*time.Second))
	}
}

// checkSettles ends all faults but crashes, drains and perhaps the partition.
func checkSettles(w *world, r *rand.Rand) {
	isPartitioned := r.IntN(2) == 0
	w.logf("settling; the partition lasts: %v", isPartitioned)
	w.providerErr = nil
	for _, h := range w.hosts {
		h.CanServe, h.isFirewalled, h.isOffline, h.cannotRead = true, false, false, false
		if !isPartitioned {
			h.side = 0
		}
	}
	first := w.hosts[0]
	first.Drained = false
	if first.keeper == nil {
		first.start()
	}
	w.wait(20 * time.Minute)

	const samples = 180
	writes, published := w.writes, map[*host]int{}
	for range samples {
		w.wait(5 * time.Second)
		for _, h := range w.hosts {
			if h.isPublished() {
				published[h]++
			}
		}
	}
	if n := w.writes - writes; (!isPartitioned && n > 0) || n > 8*len(w.hosts) {
		w.t.Errorf("%d writes in the last 15 minutes", n)
	}
	for _, h := range w.hosts {
		isWanted := h.keeper != nil && !h.Drained
		switch n := published[h]; {
		case isWanted && (n < samples*8/10 || (!isPartitioned && n < samples)):
			w.t.Errorf("%s can serve, but is published in only %d of %d samples", h.name, n, samples)
		case !isWanted && n > 0 && (!isPartitioned || (h.keeper == nil && n == samples)):
			w.t.Errorf("%s is dead or drained, but published in %d of %d samples", h.name, n, samples)
		}
	}
	if !slices.ContainsFunc(w.hosts, func(h *host) bool { return h.keeper != nil && h.isPublished() }) {
		w.t.Error("no live host is published")
	}
}
