package bans

import (
	"math/rand/v2"
	"net/netip"
	"strings"
	"testing"
	"time"

	"backhand/agent/control"
)

var parseCases = map[string]string{
	"203.0.113.7":              "203.0.113.7",
	"203.0.113.7/24":           "203.0.113.0/24",
	"203.0.0.0/16":             "203.0.0.0/16",
	"::ffff:203.0.113.7":       "203.0.113.7",
	"::ffff:203.0.113.0/120":   "203.0.113.0/24",
	"64:ff9b::203.0.113.7":     "203.0.113.7",
	"64:ff9b:1::7":             "64:ff9b:1::7/128",
	"2001:0:1:2::7":            "2001:0:1:2::7/128",
	"2001:DB8:1:2:3::7":        "2001:db8:1:2::/64",
	"2001:db8::7/128":          "2001:db8::7/128",
	"2001:db8::/32":            "2001:db8::/32",
	"202.0.0.0/15":             "too large",
	"0.0.0.0/0":                "too large",
	"2001:db8::/31":            "too large",
	"::ffff:0:0/96":            "too large",
	"64:ff9b::/64":             "too large",
	"127.1.2.3":                "127.1.2.3",
	"::ffff:127.0.0.1":         "localhost",
	"::1":                      "localhost",
	"0.0.0.0":                  "unspecified",
	"fe80::1%eth0":             "not an IP address",
	"example.com":              "not an IP address",
	"":                         "not an IP address",
	"203.0.113.7 198.51.100.1": "not an IP address",
}

func TestParse(t *testing.T) {
	for text, want := range parseCases {
		p, err := control.ParseBanNetwork(text)
		isValid := strings.ContainsAny(want, ".:") // errors quote the input, so they may contain it too
		if (err == nil) != isValid || (err == nil && Format(p) != want) || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("Parse(%q) = %v, %v; want %s", text, p, err, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	for text := range parseCases {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		p, err := control.ParseBanNetwork(text)
		if err != nil {
			return
		}
		if again, err := control.ParseBanNetwork(Format(p)); again != p {
			t.Errorf("%v becomes %v, %v", p, again, err)
		}
		if _, ok := (&Set{}).With([]Change{{Network: p, IsSet: true}}).Find(p.Addr(), time.Time{}); !ok {
			t.Errorf("the ban of %v has no effect", p)
		}
	})
}

func TestSetAgreesWithList(t *testing.T) {
	r, now := rand.New(rand.NewPCG(1, 2)), time.Now()
	address := func() netip.Addr { return netip.AddrFrom4([4]byte{203, 0, byte(r.IntN(16)), byte(r.IntN(16))}) }
	set, list := &Set{}, map[netip.Prefix]time.Time{}
	for range 1000 {
		now = now.Add(time.Second)
		c := Change{netip.PrefixFrom(address(), 22+r.IntN(11)).Masked(), r.IntN(3) > 0, now.Add(time.Minute)}
		delete(list, c.Network)
		if c.IsSet {
			list[c.Network] = c.Expires
		}
		before := set
		covering, _ := before.Find(c.Network.Addr(), now)
		set = set.With([]Change{c})
		if r.IntN(20) == 0 {
			set = set.WithoutExpired(now)
		}
		if p, _ := before.Find(c.Network.Addr(), now); p != covering {
			t.Fatalf("a change of %v has modified the previous set", c.Network)
		}
		client, want := address(), false
		for p, expires := range list {
			want = want || (p.Contains(client) && now.Before(expires))
		}
		if _, got := set.Find(netip.AddrFrom16(client.As16()), now); got != want {
			t.Fatalf("%v is banned: %v, want %v", client, got, want)
		}
	}
	if n := set.WithoutExpired(now.Add(time.Hour)).Len(); n != 0 {
		t.Errorf("%d bans remain", n)
	}
}

func TestLookupAllocatesNothing(t *testing.T) {
	var changes []Change
	for i := range 10_000 {
		addr := netip.AddrFrom4([4]byte{203, 0, byte(i >> 8), byte(i)})
		changes = append(changes, Change{Network: netip.PrefixFrom(addr, 32), IsSet: true})
	}
	set := (&Set{}).With(append(changes, Change{Network: netip.MustParsePrefix("2001:db8::/64"), IsSet: true}))
	var protected Protected
	protected.AddAddress(netip.MustParseAddr("203.0.0.1"), "a node")
	for text, want := range map[string]bool{
		"203.0.0.2": true, "203.0.0.1": false, "198.51.100.1": false, "2001:db8::1%eth0": true, "64:ff9b::203.0.0.2": true,
	} {
		client := netip.MustParseAddr(text)
		if n := testing.AllocsPerRun(10, func() {
			if _, ok := set.Find(client, time.Time{}); (ok && !protected.Contains(client)) != want {
				t.Errorf("%v is banned: %v", client, !want)
			}
		}); n > 0 {
			t.Errorf("%v: %v allocations", client, n)
		}
	}
}
