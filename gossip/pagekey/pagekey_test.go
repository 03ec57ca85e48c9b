package pagekey

import (
	"strings"
	"testing"
	"unicode/utf8"
)

func TestWhichRequestsAreForOnePage(t *testing.T) {
	for _, tt := range []struct {
		a, b                  string
		isOnePage, areSibling bool
	}{
		{"/items/7", "/items/3f2a", true, true},
		{"/?p=1&utm=a", "/?p=22", true, true},
		{"/", "/?utm_source=mail&fbclid=abc", true, true},
		{"/?s=lamp", "/?s=table", true, true},
		{"/poll?room=lobby", "/poll?room=office", true, true},
		{"/news?1700000000", "/news", true, true},
		{"/index.php?title=Jam&action=history", "/index.php?action=history&title=Bread", true, true},
		{"/index.php?title=Jam&action=history", "/index.php?title=Jam&action=edit", false, true},
		{"/index.php?title=Special:Search", "/index.php?title=Special:Log/a", false, true},
		{"/index.php?route=cart", "/index.php?route=home", false, true},
		{"/index.php?seite=korb", "/index.php?seite=start", false, true},
		{"/blog/jam/", "/blog/bread/", false, true},
		{"/blog/jam", "/shop/jam", false, false},
		{"/top-10", "/c99.php", false, true},
		{"/", "/?id=1", false, false},
	} {
		if got := Of("web", "GET", "a", tt.a) == Of("web", "GET", "a", tt.b); got != tt.isOnePage {
			t.Errorf("%s and %s are one page: %t", tt.a, tt.b, got)
		}
		if got := Parent("web", "GET", "a", tt.a) == Parent("web", "GET", "a", tt.b); got != tt.areSibling {
			t.Errorf("%s and %s are siblings: %t", tt.a, tt.b, got)
		}
	}
	if a, b := Of("web", "GET", "a", "/"), Of("web", "GET", "b", "/"); a.OnSite == b.OnSite || a.AnySite != b.AnySite {
		t.Errorf("two sites have the keys %v and %v", a, b)
	}
}

// Release 2.0 has saved these keys, and sends them in its notes.
func TestKeysAreThoseOfEarlierReleases(t *testing.T) {
	for target, want := range map[string][2]uint64{
		"/":                     {2887442490938177063, 1881509799103632150},
		"/shop/item-7/a.php":    {10165920659487791657, 18085838697211643236},
		"/?p=12&x=y":            {6254625529349897740, 2099393929495916381},
		"/index.php?route=cart": {14490520619637419965, 10089807139442555205},
		"/index.php?seite=korb": {10182491408533488795, 2019555129511442688},
	} {
		if k := Of("web", "GET", "a.test", target); [2]uint64{k.OnSite, k.URL(target)} != want {
			t.Errorf("%s has the keys %d and %d, want %d", target, k.OnSite, k.URL(target), want)
		}
	}
	if got := Parent("web", "GET", "a.test", "/blog/jam").OnSite; got != 3584265533319169823 {
		t.Errorf("the parent is %d", got)
	}
}

func TestDescriptionHasNoPrivateName(t *testing.T) {
	for target, want := range map[string]string{
		"http://user:secret@a.test/reset/a1b2/?key=secret": "GET /reset/*/",
		"/index.php?title=Jam&action=history":              "GET /index.php?action=history",
		"/index.php?user=alice":                            "GET /index.php",
		"/s/otter":                                         "GET /s/*",
		"/alice/plans/issues":                              "GET /*/*/issues",
	} {
		if got := Describe("GET", target); got != want {
			t.Errorf("%s is described as %q, want %q", target, got, want)
		}
	}
}

func TestKeyAllocatesNothing(t *testing.T) {
	if n := testing.AllocsPerRun(10, func() { Of("web", "GET", "a", "/index.php?a=1&title=Special:Search/x") }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

func FuzzTarget(f *testing.F) {
	f.Add("/a/1/?utm_a=b&c%5Bd=e&action=f")
	f.Fuzz(func(t *testing.T, target string) {
		if text := Describe("GET", target); len(text) > MaxDescription || !utf8.ValidString(text) {
			t.Errorf("%q is described as %q", target, text)
		}
		tracked := target + "&utm_source=mail"
		if strings.Contains(target, "?") && (Of("", "", "", target) != Of("", "", "", tracked) || Parent("", "", "", target) != Parent("", "", "", tracked)) {
			t.Errorf("a tracker's parameter changes the page of %q", target)
		}
	})
}
