package clientaddr

import (
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"
)

// FuzzAppend tries arbitrary remote addresses and proxy headers. Append must either fail or return
// every address in them.
func FuzzAppend(f *testing.F) {
	for _, s := range [][3]string{
		{"127.0.0.1:1234", "", ""},
		{"[::ffff:10.0.0.7]:80", "10.0.0.8, 2001:db8::1", `for=192.0.2.1;by="[2001:db8::1]:80", for=10.0.0.9`},
		{"[fe80::1%eth0]:80", "fe80::2%lo,::ffff:192.0.2.1", "For=1.2.3.4"},
		{"127.0.0.1:1", "[::1", `a="\"`},
		{"@", "unknown", "for=_hidden"},
		{"10.0.0.7", "10.0.0.7:80,[::1],[::1]:80", "for"},
		{"127.0.0.1:1", ",", "=;,"},
	} {
		f.Add(s[0], s[1], s[2])
	}
	f.Fuzz(func(t *testing.T, peer, list, forwarded string) {
		r := &http.Request{RemoteAddr: peer, Header: http.Header{}}
		for field, value := range map[string]string{"X-Forwarded-For": list, "Forwarded": forwarded} {
			if value != "" {
				r.Header[field] = []string{value}
			}
		}
		all, err := Append(nil, r)
		if len(all) > maxAddrs {
			t.Fatalf("got %d addresses, want at most maxAddrs", len(all))
		}
		for _, a := range all {
			again, err := appendAddress(nil, a.String())
			if err != nil || again[0] != a || a.Zone() != "" || a.Is4In6() {
				t.Errorf("address %v is not normalized: round trip gave %v, %v", a, again, err)
			}
		}
		if err != nil {
			return
		}
		want := []string{peer}
		if list != "" {
			want = append(want, strings.Split(list, ",")...)
		}
		for i, text := range want {
			if a, ok := addressOf(strings.Trim(text, " \t")); !ok || all[i] != a {
				t.Errorf("%q was parsed as %v", text, all[i])
			}
		}
		if !strings.Contains(forwarded, `"`) {
			checkForwarded(t, forwarded, all[len(want):])
		}
	})
}

// checkForwarded checks that found has every unquoted address of a Forwarded header.
func checkForwarded(t *testing.T, value string, found []netip.Addr) {
	t.Helper()
	for element := range strings.SplitSeq(value, ",") {
		for pair := range strings.SplitSeq(element, ";") {
			name, text, _ := strings.Cut(strings.Trim(pair, " \t"), "=")
			name = strings.ToLower(name)
			if name != "for" && name != "by" {
				continue
			}
			if a, err := netip.ParseAddr(text); err == nil && !slices.Contains(found, a.Unmap().WithZone("")) {
				t.Errorf("%v in %q is missing from %v", a, value, found)
			}
		}
	}
}

// addressOf parses an address with an optional port, independently of the code under test.
func addressOf(text string) (netip.Addr, bool) {
	a, err := netip.ParseAddr(text)
	if err != nil {
		a, err = netip.ParseAddr(strings.TrimSuffix(strings.TrimPrefix(text, "["), "]"))
	}
	p, perr := netip.ParseAddrPort(text)
	if err != nil {
		a, err = p.Addr(), perr
	}
	return a.Unmap().WithZone(""), err == nil
}

func TestUnixSocketClientIsRejected(t *testing.T) {
	for _, peer := range []string{"@", "", "/run/client.sock"} {
		_, err := Append(nil, &http.Request{RemoteAddr: peer})
		if err == nil || !strings.Contains(err.Error(), "Unix socket") {
			t.Errorf("%q: got %v, want an error about a Unix socket", peer, err)
		}
	}
}
