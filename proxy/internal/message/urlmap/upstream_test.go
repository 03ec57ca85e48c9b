package urlmap

import (
	"net/url"
	"strings"
	"testing"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/headers"
)

// A redirect is rewritten only if it points to the member's own address. It then points to the
// scheme and host that the client used.
func TestUpstreamURLsMapToPublicOrigin(t *testing.T) {
	const loopback = "http://127.0.0.1:8080"
	for _, tc := range []struct {
		what, client, member, told, says, want string
	}{
		{"nginx names its port", "http://shop.example", loopback, "", "http://shop.example:8080/docs/", "http://shop.example/docs/"},
		{"for a client with TLS", "https://shop.example", loopback, "", "http://shop.example:8080/docs/", "https://shop.example/docs/"},
		{"and a port", "https://shop.example:8443", loopback, "", "http://shop.example:8080/docs/?a=b#c", "https://shop.example:8443/docs/?a=b#c"},
		{"by an IPv6 address", "https://[2001:db8::1]:8443", loopback, "", "http://[2001:DB8::1]:8080/x", "https://[2001:db8::1]:8443/x"},
		{"its own address", "http://shop.example", loopback, "", loopback + "/docs/", "http://shop.example/docs/"},
		{"or a name for it", "http://shop.example", loopback, "", "http://localhost:8080/docs/", "http://shop.example/docs/"},
		{"the name of its host", "http://shop.example", "http://10.0.0.9:8080", "", "http://APP1:8080/docs/", "http://shop.example/docs/"},
		{"the loopback of a server elsewhere", "http://shop.example", "http://10.0.0.9:8080", "", "http://127.0.0.1:8080/docs/", ""},
		{"a server at port 80", "http://shop.example:7200", "http://10.0.0.9", "", "http://shop.example/docs/", "http://shop.example:7200/docs/"},
		{"Apache goes by Host", "https://shop.example", loopback, "", "http://shop.example/docs/", "https://shop.example/docs/"},
		{"with its port", "https://shop.example:8443", loopback, "", "http://shop.example:8443/docs/", "https://shop.example:8443/docs/"},
		{"without scheme", "https://shop.example", loopback, "", "//shop.example:8080/x", "https://shop.example/x"},
		{"a proxy in front has another Host", "https://shop.example", loopback, "inner:81", "http://inner:81/x", "https://shop.example/x"},
		{"and the port of the server", "https://shop.example", loopback, "inner:81", "http://inner:8080/x", "https://shop.example/x"},
		{"a server with TLS", "https://shop.example", "https://10.0.0.9:8443", "", "https://shop.example:8443/x", "https://shop.example/x"},

		{"a redirect to https", "http://shop.example", loopback, "", "https://shop.example/asked", ""},
		{"to the same port", "http://shop.example:8080", loopback, "", "https://shop.example:8080/asked", ""},
		{"of a server with TLS", "http://shop.example", "https://10.0.0.9", "", "https://shop.example/x", ""},
		{"which names its port", "http://shop.example", "https://10.0.0.9:8443", "", "https://shop.example:8443/x", "https://shop.example/x"},
		{"the public TLS port is unknown", "http://shop.example:7200", "https://10.0.0.9:8443", "", "https://shop.example:8443/x", ""},
		{"its own address, which no client can mean", "http://shop.example", "https://10.0.0.9:8443", "", "https://10.0.0.9:8443/x", "http://shop.example/x"},
		{"a redirect to http", "https://shop.example", loopback, "", "http://shop.example/asked?q", ""},
		{"a page that redirects to itself", "https://shop.example", loopback, "", "http://shop.example:8080/asked?q", "https://shop.example/asked?q"},

		{"already the public origin", "http://shop.example:81", loopback, "", "http://shop.example:81/x", ""},
		{"without scheme", "https://shop.example", loopback, "", "//shop.example/x", ""},
		{"a path", "https://shop.example", loopback, "", "/x", ""},
		{"another port of the host", "http://shop.example", loopback, "", "http://shop.example:9000/x", ""},
		{"another host at the port", "http://shop.example", loopback, "", "http://www.shop.example:8080/x", ""},
		{"another scheme at the port", "http://shop.example", loopback, "", "https://shop.example:8080/x", ""},
		{"another server", "http://shop.example", "http://10.0.0.9:8080", "", "http://10.0.0.8:8080/x", ""},
		{"a name before the host", "http://shop.example", loopback, "", "http://shop.example:8080@evil.example/", ""},
		{"no host", "http://shop.example", loopback, "", "http://:8080/x", ""},
	} {
		client, member := mustURL(tc.client), mustURL(tc.member)
		port := member.Port()
		if port == "" {
			port = headers.PortOrDefault("", member.Scheme)
		}
		told := client.Host
		if tc.told != "" {
			told = tc.told
		}
		m := &Mapper{
			ClientScheme: client.Scheme, ClientHost: client.Host, RequestURI: "/asked?q",
			Upstream: Upstream{Scheme: member.Scheme, Host: told, Port: port, Names: [2]string{member.Hostname(), "app1"}},
		}
		if strings.HasSuffix(tc.says, "/asked") {
			m.RequestURI = "/asked"
		}
		got, ok := m.mapURL(tc.says)
		if !ok || got == tc.says {
			got = ""
		}
		if got != tc.want {
			t.Errorf("%s: client at %s, member at %s: %s leads to %q, want %q", tc.what, tc.client, tc.member, tc.says, got, tc.want)
		}
	}
}

// A rewritten URL always has the client's host and the original path.
func FuzzPublicOrigin(f *testing.F) {
	f.Add("http://shop.example:8080/docs/", "https", "http")
	f.Fuzz(func(t *testing.T, s, client, member string) {
		if !h1.ValidValue([]byte(s)) || (client != "http" && client != "https") || (member != "http" && member != "https") {
			return
		}
		m := &Mapper{ClientScheme: client, ClientHost: "shop.example", Upstream: Upstream{Scheme: member, Host: "shop.example", Port: "8080", Names: [2]string{"127.0.0.1", "www1"}}}
		got, ok := m.mapURL(s)
		if !ok {
			return
		}
		u, err := url.Parse(encodePercents(got))
		if err != nil || u.Host != "shop.example" || u.User != nil || (u.Scheme != "http" && u.Scheme != "https") {
			t.Errorf("%q leads to %q, %v", s, got, err)
		}
		if _, path, _ := strings.Cut(s, "//"); !strings.HasSuffix(path, strings.TrimPrefix(got, u.Scheme+"://shop.example/")) {
			t.Errorf("%q maps to %q: the path changed", s, got)
		}
	})
}
