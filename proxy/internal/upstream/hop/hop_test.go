package hop

import (
	"net/netip"
	"strings"
	"testing"

	"backhand/gossip/node"
)

const someID = "00112233445566778899aabbccddeeff"

func TestParseInfo(t *testing.T) {
	good := "v1 " + someID + " web 192.0.2.7 https"
	h, err := ParseInfo(good)
	id, _ := node.ParseID(someID)
	want := Info{Sender: id, Farm: "web", Client: netip.MustParseAddr("192.0.2.7"), Proto: "https"}
	if err != nil || h != want {
		t.Errorf("ParseInfo(%q) = %+v, %v; want %+v", good, h, err, want)
	}
	for _, tc := range []struct {
		what, line string
	}{
		{"an empty line", ""},
		{"another version", strings.Replace(good, "v1", "v2", 1)},
		{"a word more", good + " x"},
		{"a word less", "v1 " + someID + " web 192.0.2.7"},
		{"a space more", strings.Replace(good, " web", "  web", 1)},
		{"a space at the end", good + " "},
		{"an id in upper case", strings.Replace(good, "aabb", "AABB", 1)},
		{"a short id", "v1 0011 web 192.0.2.7 http"},
		{"a farm with letters beyond ASCII", strings.Replace(good, "web", "w\u00e9b", 1)},
		{"a farm of 33 bytes", strings.Replace(good, "web", strings.Repeat("w", 33), 1)},
		{"a client with a port", strings.Replace(good, "2.7", "2.7:80", 1)},
		{"a client with a zone", strings.Replace(good, "192.0.2.7", "fe80::1%eth0", 1)},
		{"IPv4 in IPv6", strings.Replace(good, "192.0.2.7", "::ffff:192.0.2.7", 1)},
		{"an address written at length", strings.Replace(good, "192.0.2.7", "2001:db8:0:0:0:0:0:1", 1)},
		{"another protocol", strings.Replace(good, "https", "gopher", 1)},
		{"300 bytes", good + strings.Repeat(" ", 300)},
	} {
		if h, err := ParseInfo(tc.line); err == nil {
			t.Errorf("%s: %q parsed as %+v, want an error", tc.what, tc.line, h)
		}
	}
}

func FuzzHop(f *testing.F) {
	f.Add("v1 " + someID + " web 192.0.2.7 https")
	f.Add("v1 " + someID + " a:b/c 2001:db8::1 http")
	f.Add("v1  web 192.0.2.7 http")
	f.Add("v1 " + someID + " web fe80::1%eth0 http")
	f.Fuzz(func(t *testing.T, s string) {
		h, err := ParseInfo(s)
		if err != nil {
			return
		}
		if string(h.Append(nil)) != s {
			t.Errorf("%q is read as %q", s, h)
		}
		if !h.Client.IsValid() || h.Client.Zone() != "" || h.Client.Is4In6() || !ValidFarm(h.Farm) {
			t.Errorf("%q gives %+v", s, h)
		}
	})
}
