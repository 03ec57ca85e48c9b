package proxy

import (
	"testing"
	"time"
)

func TestTheBusyAreBetterThanWhoLags(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		a := newThreeAgents(l)
		l.rawMember(deadAddr, swallows)
		a.front.SetSite(l.hedgedSite("order www1 www2 dead", "limit 1 8"))
		l.earn(1)
		a.busy(1, 2)
		a.busy(2, 2)
		got, o := l.get("/"), l.outcome()
		if got.body != "www1 0" || o.Refusals != 2 || o.Hedge != hedgeWon || o.Took > time.Second {
			t.Errorf("%q after %v and %d refusals, hedge %q", got.body, o.Took, o.Refusals, o.Hedge)
		}
	})
}
