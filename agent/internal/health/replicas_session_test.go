package health

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestSessionStaysOnAddressMissingFromDNS(t *testing.T) {
	t.Parallel()
	cfg := loadDNSFarm(t, "http://app.test")
	synctest.Test(t, func(t *testing.T) {
		f := startDNSFarm(t, cfg)
		f.respond(nil, 2)
		onSole := f.farm().Members[0].Hash
		f.respond(nil, 1, 2, 3, 4, 5, 6, 7, 8)
		onFirst := f.farm().Members[0].Hash
		f.respond(nil, 5, 6, 7, 8, 9, 10, 11, 12)
		for hash, want := range map[uint64]string{onFirst: "app@127.0.0.1:80", onSole: "app@127.0.0.2:80"} {
			if got := f.sessionOwners(hash); got != want {
				t.Errorf("the session goes to %q, want %q", got, want)
			}
		}
		during := f.sessionOwners(onFirst ^ 1) // from an unknown address
		time.Sleep(5 * time.Minute)
		if after := f.sessionOwners(onFirst); after != during {
			t.Errorf("the session goes to %q after the grace period, want %q", after, during)
		}
	})
}
