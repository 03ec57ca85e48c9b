package node

import (
	"net/netip"
	"net/url"
	"testing"
	"time"
)

// stickyFarm has the static servers a and b, and a page per second on each.
type stickyFarm struct {
	live     *LiveSet
	now      time.Time
	standing [2]Standing
}

func (s *stickyFarm) snapshot() *Farm {
	p := Parts{Taken: s.now, Live: s.live}
	for i, name := range []string{"a", "b"} {
		u := &url.URL{Scheme: "http", Host: name}
		p.Physicals = append(p.Physicals, Physical{Farm: "web", Name: name, URL: u, Standing: s.standing[i]})
	}
	return NewSnapshot(p).Farm("web")
}

// play records results. A letter is a page, which has failed if it is a capital. a's pages come
// from client 1.
func (s *stickyFarm) play(a, b string) *Farm {
	for i := range len(a) {
		s.now = s.now.Add(time.Second)
		for j, m := range s.snapshot().Members {
			if pages := [...]string{a, b}[j]; i < len(pages) {
				m.Live.RecordPage(s.now, PageResult{Page: uint64(pages[i] | ' '), Client: client(1 + j), Failed: pages[i] < 'a'})
			}
		}
	}
	return s.snapshot()
}

func client(n int) netip.Addr { return netip.AddrFrom4([4]byte{192, 0, 2, byte(n)}) }

func TestSessionLeavesOnlyABrokenMember(t *testing.T) {
	for _, tc := range []struct {
		name, a, b string
		want       bool
	}{
		{"all pages fail", "abABCAB", "abcabca", true},
		{"most pages fail", "ABCdABCAB", "abcabcabc", true},
		{"too few to tell", "abcabAB", "abcabca", false},
		{"one broken page", "AAAAAAAAAAAA", "abcabcabcabc", false},
		{"two broken pages of many", "AcBdAeBfAcBdAB", "abcabcabcabcab", false},
		{"both fail", "ABCABCABCABC", "ABCABCABCABC", false},
		{"both fail often", "ABCABCAB", "aBcaBcab", false},
		{"the other has no requests", "ABCABCABCABC", "", false},
		{"it has recovered", "ABCABCABCab", "abcabcabcab", false},
	} {
		a := (&stickyFarm{live: NewLiveSet(), now: start()}).play(tc.a, tc.b).Members[0]
		if got := a.LosesSession(client(1)); got != tc.want {
			t.Errorf("%s: got %v, want %v", tc.name, got, tc.want)
		}
		if a.LosesSession(client(3)) {
			t.Errorf("%s: a client without a failure loses its session", tc.name)
		}
	}
}

func TestSessionsWaitWhileMembersRecoverInTurn(t *testing.T) {
	failing := Standing{Down: true, CheckFailed: true, Why: "GET /: 503"}
	for _, tc := range []struct {
		name          string
		before, after [2]Standing
		waits         bool
	}{
		{"a fails first", [2]Standing{}, [2]Standing{failing}, true},
		{"only a keeps failing", [2]Standing{failing}, [2]Standing{failing}, false},
		{"both keep failing", [2]Standing{failing, failing}, [2]Standing{failing, failing}, false},
		{"b recovers first", [2]Standing{failing, failing}, [2]Standing{failing}, true},
	} {
		s := &stickyFarm{live: NewLiveSet(), now: start(), standing: tc.before}
		waitsAfter := func(seconds int) bool {
			for range seconds {
				s.now = s.now.Add(time.Second)
				s.snapshot()
			}
			f := s.snapshot()
			return f.WaitFor(f.Members[0], s.now) > 0
		}
		waitsAfter(60)
		s.standing = tc.after
		if got := waitsAfter(14); got != tc.waits {
			t.Errorf("%s: the sessions of a wait: %v, want %v", tc.name, got, tc.waits)
		}
		if waitsAfter(3) {
			t.Errorf("%s: they still wait after 17 s", tc.name)
		}
	}
}
