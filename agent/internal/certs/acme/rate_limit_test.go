package acme

import (
	"fmt"
	"slices"
	"testing"
	"time"

	protocol "github.com/mholt/acmez/v3/acme"

	"backhand/gossip/pace"
)

func TestParseRetryAfter(t *testing.T) {
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	for header, want := range map[string]time.Duration{
		"120": 2 * time.Minute, "Tue, 01 Jan 2030 01:00:00 GMT": time.Hour,
		"4294967295": maxBackoff, "99999999999999999999999": maxBackoff, "Fri, 31 Dec 9999 00:00:00 GMT": maxBackoff,
		"": 0, "-5": 0, "1.5": 0, "soon": 0, "Mon, 01 Jan 0001 00:00:00 GMT": 0,
	} {
		if got := pace.RetryAfter(header, now, maxBackoff); got != want {
			t.Errorf("%q: got %v, want %v", header, got, want)
		}
	}
}

func FuzzRetryAfter(f *testing.F) {
	f.Add("120")
	f.Add("Tue, 01 Jan 2030 01:00:00 GMT")
	f.Fuzz(func(t *testing.T, header string) {
		if d := pace.RetryAfter(header, time.Now(), maxBackoff); d < 0 || d > maxBackoff {
			t.Errorf("%q: got %v", header, d)
		}
	})
}

func TestClassifyLimit(t *testing.T) {
	for _, c := range []struct {
		status       int
		name, detail string
		want         limitScope
	}{
		{503, site, "", limitOnAll},
		{429, "", "slow down", limitOnAll},
		{429, site, "too many new orders (300) from this account in the last 3h0m0s", limitOnAll},
		{429, site, `too many certificates (50) already issued for "example.test"`, limitOnName},
		{429, site, "too many certificates (5) already issued for this exact set of identifiers", limitOnName},
		{429, site, "Your account may not request certificates for WWW.example.test", limitOnName},
		{429, site, "slow down", limitUnknown},
		{403, site, "the account is not authorized", noLimit},
	} {
		if got := classifyLimit(c.status, protocol.Problem{Detail: c.detail}, c.name); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

// addNames inserts n generated host names at the start of the list of names that need certificates.
func (w *simCluster) addNames(n int) {
	for i := range n {
		w.settings.Names = append([]string{fmt.Sprintf("site%d.other.test", i)}, w.settings.Names...)
	}
}

// limitOrders makes the CA reject certificate orders with a rate limit error. Orders for the names
// in except still succeed.
func (w *simCluster) limitOrders(scope limitScope, retryAfter time.Duration, except ...string) {
	w.locked(func() {
		w.fault = func(int) *orderFailure {
			if slices.Contains(except, w.attempts[len(w.attempts)-1].name) {
				return nil
			}
			return &orderFailure{ordered: true, limit: scope, retryAfter: retryAfter}
		}
	})
}

func TestAccountLimitPausesAllNamesOnAllNodes(t *testing.T) {
	runSimCluster(t, func(w *simCluster) {
		w.addNames(3)
		w.limitOrders(limitOnAll, time.Hour)
		w.start(1, 2)
		w.advance(10 * time.Minute)
		w.locked(func() { w.fault = nil })
		for _, apply := range configChanges {
			apply(w)
			w.advance(15 * time.Minute)
		}
		w.wantOrders(1)
		w.advance(10 * time.Minute)
		w.wantShared()
	})
}

func TestPauseAppliesOnlyToItsCA(t *testing.T) {
	runSimCluster(t, func(w *simCluster) {
		production := w.settings.Directory
		w.limitOrders(limitOnAll, time.Hour)
		w.start(1)
		w.advance(time.Minute)
		w.locked(func() { w.fault = nil })
		w.settings.Directory = staging
		w.reload(1)
		w.advance(time.Minute)
		w.wantOrders(1, 1)
		w.settings.Directory = production
		w.reload(1)
		w.advance(50 * time.Minute)
		w.wantOrders(1, 1)
	})
}

func TestLimitOnOtherNamesDoesNotBlockRenewal(t *testing.T) {
	for scope, wantOrders := range map[limitScope]int{limitOnName: 8, limitUnknown: 2 + unknownLimitsPerPause} {
		t.Run(fmt.Sprint(scope), func(t *testing.T) {
			runSimCluster(t, func(w *simCluster) {
				w.start(1)
				w.advance(time.Minute)
				w.stop(1)
				w.advance(61 * day)
				w.addNames(6)
				w.limitOrders(scope, maxBackoff, site)
				w.start(1)
				w.advance(10 * time.Minute)
				if left := time.Until(w.running[1].Certificate(site).Leaf.NotAfter); left < 80*day || len(w.allAttempts()) != wantOrders {
					w.t.Errorf("the certificate expires in %v after the orders %v", left, w.allAttempts())
				}
				w.advance(2 * maxUnknownPause)
				if len(w.allAttempts()) != 8 {
					w.t.Errorf("want one order for each name, got %v", w.allAttempts())
				}
			})
		})
	}
}

func TestExcessiveRetryAfterIsShortened(t *testing.T) {
	for scope, age := range map[limitScope]time.Duration{limitOnAll: 61 * day, limitOnName: 88 * day} {
		t.Run(fmt.Sprint(scope), func(t *testing.T) {
			runSimCluster(t, func(w *simCluster) {
				w.start(1)
				w.advance(time.Minute)
				w.stop(1)
				w.advance(age)
				w.limitOrders(scope, maxBackoff)
				w.start(1)
				w.advance(time.Minute)
				w.locked(func() { w.fault = nil })
				w.advance(23 * time.Hour)
				w.wantOrders(1, 1)
				w.advance(time.Hour + time.Minute)
				w.wantShared()
			})
		})
	}
}
