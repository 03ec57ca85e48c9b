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

func TestSessionsStayWhileChecksFailInTurn(t *testing.T) {
	failing := func(why string) Standing { return Standing{Down: true, CheckFailed: true, Why: why} }
	for _, tc := range []struct {
		name          string
		before, after [2]Standing
		b             string // the pages of b
		want          bool
	}{
		{"only a fails", [2]Standing{}, [2]Standing{failing("GET /: 500")}, "abc", false},
		{"b fails pages", [2]Standing{}, [2]Standing{failing("GET /: 500")}, "aBC", true},
		{"a enters maintenance first", [2]Standing{}, [2]Standing{failing("GET /: 503")}, "abc", true},
		{"b recovers first", [2]Standing{failing("GET /: 503"), failing("GET /: 503")}, [2]Standing{failing("GET /: 503")}, "abc", true},
		{"a is taken out on purpose", [2]Standing{}, [2]Standing{failing("GET /health: 503")}, "aBC", false},
	} {
		s := &stickyFarm{live: NewLiveSet(), now: start(), standing: tc.before}
		s.play("abc", tc.b)
		s.standing = tc.after
		if got := len(s.snapshot().Doubted()) > 0; got != tc.want {
			t.Errorf("%s: a keeps its sessions: %v, want %v", tc.name, got, tc.want)
		}
		if f := s.play("abcabcabcabc", "ABCABCABCABC"); len(f.Doubted()) > 0 {
			t.Errorf("%s: a still keeps its sessions after 12 s", tc.name)
		}
	}
}
