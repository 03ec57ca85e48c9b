package overload

import (
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"testing"
	"time"

	"backhand/proxy/internal/message/classify"
)

func TestHeaviestGroup(t *testing.T) {
	anywhere := func(i int) Source {
		return Source{Network: classify.NetworkOf(netip.AddrFrom4([4]byte{10, byte(i)})), Kind: Kind{Host: "a.test", IsGet: true}}
	}
	strangers := func(i int) Source {
		s := anywhere(i)
		s.Reputation, s.Kind.Referer = Stranger, Referer(i%3)
		return s
	}
	browsers := func(i int) Source {
		s := strangers(i)
		s.Kind.IsNavigation = true
		return s
	}
	oneNetwork := func(i int) Source {
		return Source{Network: classify.NetworkOf(netip.AddrFrom16([16]byte{0x20, 1, 0xd, 0xb8, byte(i)}))}
	}
	visitor := Source{Network: classify.NetworkOf(netip.MustParseAddr("::ffff:192.0.2.1")), Kind: Kind{HasCredentials: true}}
	for _, tc := range []struct {
		name                  string
		heavy                 func(int) Source
		delayed, visitors     int
		isPageLoad, isCrawler bool
		want                  string
	}{
		{"one network", oneNetwork, 300, 5, true, true, "come from 2001:db8::/32"},
		{"all clients behind one proxy", oneNetwork, 50, 1, true, false, "come from 2001:db8::/32"},
		{"many networks", anywhere, 50, 5, false, true, "GET requests for a.test without cookies and with no Referer"},
		{"a crowd of new visitors", anywhere, 50, 5, true, false, "without cookies"},
		{"many addresses and kinds", strangers, 50, 5, false, true, "come from many new addresses"},
		{"those could be browsers without HTTPS", strangers, 50, 5, true, false, "come from many new addresses"},
		{"those could be new visitors", browsers, 50, 5, true, false, "come from many new addresses"},
		{"a burst", oneNetwork, 5, 5, true, false, ""},
	} {
		var tracker Tracker
		now := time.Now()
		for i := range tc.delayed {
			tracker.Record(now, "web", Request{Source: tc.heavy(i), Wait: 5 * time.Second})
		}
		for range tc.visitors {
			tracker.Record(now, "web", Request{Source: visitor, Served: true})
		}
		s := tracker.Summarize(now, "web")
		if got := s.Heaviest(); !strings.Contains(got, tc.want) || (got == "") != (tc.want == "") {
			t.Errorf("%s: got %q, want %q", tc.name, got, tc.want)
		}
		if got := s.IsCrawler(tc.heavy(0), tc.isPageLoad); got != tc.isCrawler || s.IsCrawler(visitor, false) {
			t.Errorf("%s: the heavy group is a crawler: %v, want %v; the visitor must not be", tc.name, got, tc.isCrawler)
		}
		if got := tracker.Summarize(now.Add(time.Minute), "web").Heaviest(); got != "" {
			t.Errorf("%s: a minute later, got %q", tc.name, got)
		}
	}
}

func TestRequestWithoutBrowserHeadersIsNoVisitorBesideBrowsers(t *testing.T) {
	var tracker Tracker
	now, crawler := time.Now(), Source{Reputation: Stranger}
	for i := range 50 {
		crawler.Network = classify.NetworkOf(netip.AddrFrom4([4]byte{10, byte(i)}))
		tracker.Record(now, "web", Request{Source: crawler, Wait: 5 * time.Second})
		tracker.Record(now, "web", Request{Kind: Kind{IsNavigation: true}, Served: true})
	}
	if !tracker.Summarize(now, "web").IsCrawler(crawler, true) {
		t.Error("the crawler's timeouts count as a visitor's")
	}
}

func TestHotURL(t *testing.T) {
	for want, url := range map[string]func(i int) URL{
		"a.test/story": func(i int) URL { return NewURL("a.test", "/story", "secret="+strconv.Itoa(i/15)) },
		"":             func(i int) URL { return NewURL("a.test", "/search", "q="+strconv.Itoa(i)) },
	} {
		var tracker Tracker
		now := time.Now()
		for i := range 20 {
			tracker.Record(now, "web", Request{URL: url(i), Wait: time.Second})
		}
		if s := tracker.Summarize(now, "web"); s.HotURL() != want || !strings.HasSuffix(s.Heaviest(), want) {
			t.Errorf("got %q and %q, want %q", s.HotURL(), s.Heaviest(), want)
		}
	}
}

func TestOnlyCallsWithCredentialsArePersonal(t *testing.T) {
	for kind, want := range map[Kind]bool{{HasCredentials: true}: true, {HasCredentials: true, IsNavigation: true}: false, {}: false} {
		var tracker Tracker
		now := time.Now()
		for range 20 {
			tracker.Record(now, "web", Request{Kind: kind, Wait: time.Second})
		}
		if got := tracker.Summarize(now, "web").IsPersonal(); got != want {
			t.Errorf("%+v: got %t", kind, got)
		}
	}
}

func FuzzClassifyReferer(f *testing.F) {
	for _, rest := range []string{"a.test", "a.test:8443/x", "a.test.example/", "b.test/?from=a.test"} {
		f.Add(rest)
	}
	f.Fuzz(func(t *testing.T, rest string) {
		got := ClassifyReferer("https://"+rest, "a.test") == OwnReferer
		if u, err := url.Parse("https://" + rest); err == nil && u.User == nil && strings.Count(u.Host, ":") < 2 &&
			got != (u.Hostname() == "a.test") {
			t.Errorf("%q is of a.test: %v", rest, got)
		}
	})
}
