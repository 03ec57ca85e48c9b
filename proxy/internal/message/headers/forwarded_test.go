package headers

import (
	"bufio"
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

type forwardingCase struct {
	what, peer           string
	tls                  bool
	head                 []string
	client               string
	xff, proto, xhost, f string
}

var forwardingCases = []forwardingCase{
	{
		"an untrusted client's headers are ignored", "192.0.2.7", false,
		[]string{"X-Forwarded-For: 1.2.3.4", "Forwarded: for=1.2.3.4", "X-Forwarded-Proto: https", "X-Forwarded-Host: evil"},
		"192.0.2.7", "192.0.2.7", "http", "example.com", "for=192.0.2.7;host=example.com;proto=http",
	},
	{
		"IPv6 over TLS", "2001:db8::1", true, nil,
		"2001:db8::1", "2001:db8::1", "https", "example.com", `for="[2001:db8::1]";host=example.com;proto=https`,
	},
	{
		"a trusted proxy is appended", "10.9.0.1", false,
		[]string{"X-Forwarded-For: 192.0.2.7", "X-Forwarded-Proto: https", "X-Forwarded-Host: www.example:8443"},
		"192.0.2.7", "192.0.2.7, 10.9.0.1", "https", "www.example:8443",
		`for=192.0.2.7;host="www.example:8443";proto=https, for=10.9.0.1;host="www.example:8443";proto=https`,
	},
	{
		"the rightmost that is not trusted is the client", "10.9.0.1", false,
		[]string{"X-Forwarded-For: 1.2.3.4, 192.0.2.7", "X-Forwarded-For: 10.9.0.2"},
		"192.0.2.7", "1.2.3.4, 192.0.2.7, 10.9.0.2, 10.9.0.1", "http", "example.com",
		"for=1.2.3.4;host=example.com;proto=http, for=192.0.2.7, for=10.9.0.2, for=10.9.0.1;host=example.com;proto=http",
	},
	{
		"all trusted: the leftmost", "10.9.0.1", false,
		[]string{"X-Forwarded-For: 10.9.0.3, 10.9.0.2"},
		"10.9.0.3", "10.9.0.3, 10.9.0.2, 10.9.0.1", "http", "example.com",
		"for=10.9.0.3;host=example.com;proto=http, for=10.9.0.2, for=10.9.0.1;host=example.com;proto=http",
	},
	{
		"entries left of an invalid address are not trusted", "10.9.0.1", false,
		[]string{"X-Forwarded-For: 192.0.2.7, unknown, 10.9.0.2"},
		"10.9.0.2", "192.0.2.7, unknown, 10.9.0.2, 10.9.0.1", "http", "example.com",
		"for=192.0.2.7;host=example.com;proto=http, for=10.9.0.2, for=10.9.0.1;host=example.com;proto=http",
	},
	{
		"Forwarded alone", "2001:db8:9::1", false,
		[]string{`Forwarded: for="[2001:db8::7]:4711";proto=HTTPS;host="a.example:1", for=10.9.0.2;by=_x`},
		"2001:db8::7", "2001:db8::7, 10.9.0.2, 2001:db8:9::1", "https", "a.example:1",
		`for="[2001:db8::7]:4711";host="a.example:1";proto=https, for=10.9.0.2;by=_x, for="[2001:db8:9::1]";host="a.example:1";proto=https`,
	},
	{
		"a conflicting Forwarded is rebuilt", "10.9.0.1", false,
		[]string{"Forwarded: for=1.2.3.4;proto=https;host=evil", "X-Forwarded-For: 192.0.2.7"},
		"192.0.2.7", "192.0.2.7, 10.9.0.1", "http", "example.com",
		"for=192.0.2.7;host=example.com;proto=http, for=10.9.0.1;host=example.com;proto=http",
	},
	{
		"a malformed Forwarded is ignored", "10.9.0.1", false,
		[]string{`Forwarded: for="1.2.3.4`},
		"10.9.0.1", "10.9.0.1", "http", "example.com", "for=10.9.0.1;host=example.com;proto=http",
	},
	{
		"headers that Connection names are ignored", "10.9.0.1", false,
		[]string{"Connection: x-forwarded-for, close", "Connection: Forwarded", "X-Forwarded-For: 1.2.3.4", "Forwarded: for=1.2.3.4"},
		"10.9.0.1", "10.9.0.1", "http", "example.com", "for=10.9.0.1;host=example.com;proto=http",
	},
	{
		"a proxy passes on the client's Forwarded", "10.9.0.1", false,
		[]string{"X-Forwarded-For: 192.0.2.7", "X-Forwarded-Proto: https", "Forwarded: for=192.0.2.7;xhost=evil;host=evil;proto=http"},
		"192.0.2.7", "192.0.2.7, 10.9.0.1", "https", "example.com",
		"for=192.0.2.7;host=example.com;proto=https, for=10.9.0.1;host=example.com;proto=https",
	},
	{
		"a proxy appends to the client's Forwarded", "10.9.0.1", false,
		[]string{`Forwarded: for="host=evil";host=evil;proto=http, for=192.0.2.7;host=a;proto=https`},
		"192.0.2.7", "192.0.2.7, 10.9.0.1", "https", "a",
		"host=a;proto=https, for=192.0.2.7;host=a;proto=https, for=10.9.0.1;host=a;proto=https",
	},
	{
		"a proxy appends to the client's X-Forwarded-Host, and sends its port", "10.9.0.1", false,
		[]string{"X-Forwarded-For: 192.0.2.7", "X-Forwarded-Host: evil, a", "X-Forwarded-Port: 81"},
		"192.0.2.7", "192.0.2.7, 10.9.0.1", "http", "a",
		`for=192.0.2.7;host="a:81";proto=http, for=10.9.0.1;host="a:81";proto=http`,
	},
	{
		"a host imitates a parameter", "10.9.0.1", false,
		[]string{"X-Forwarded-Host: a;proto=https"},
		"10.9.0.1", "10.9.0.1", "http", "a;proto=https", "for=10.9.0.1;proto=http",
	},
	{
		"an unknown protocol", "10.9.0.1", false,
		[]string{"X-Forwarded-For: 192.0.2.7", "X-Forwarded-Proto: javascript"},
		"192.0.2.7", "192.0.2.7, 10.9.0.1", "http", "example.com",
		"for=192.0.2.7;host=example.com;proto=http, for=10.9.0.1;host=example.com;proto=http",
	},
}

func TestForwardedAsClientHeader(t *testing.T) {
	trusted := []netip.Prefix{netip.MustParsePrefix("10.9.0.0/16")}
	for forwarded, want := range map[string]string{
		"for=192.0.2.7;proto=https;host=a":                   "192.0.2.7 [192.0.2.7] https a",
		"for=192.0.2.7;proto=https, for=10.9.0.2;proto=http": "192.0.2.7 [192.0.2.7 10.9.0.2] https example.com",
		"for=1.2.3.4;proto=https;host=a, for=192.0.2.7":      "192.0.2.7 [192.0.2.7] http example.com",
		`for="1.2.3.4, for="[2001:db8::7]:80"`:               "2001:db8::7 [2001:db8::7] http example.com",
		"for=1.2.3.4, for=unknown":                           "10.9.0.1 [] http example.com",
		"":                                                   "10.9.0.1 [] http example.com",
	} {
		var f Forwarding
		req := requestOf("X-Forwarded-For: 1.2.3.4", "Forwarded: "+forwarded)
		f.Init(req, netip.MustParseAddr("10.9.0.1"), "http", trusted, "forwarded")
		if got := fmt.Sprintf("%v %v %s %s", f.Client, f.ForwardedFor, f.Proto, f.Host); got != want {
			t.Errorf("%s: got %s, want %s", forwarded, got, want)
		}
		if sent := string(f.Append(nil, "by")); strings.Contains(sent, "1.2.3.4") {
			t.Errorf("%s: the member receives the client's claim: %s", forwarded, sent)
		}
	}
}

func TestForwarding(t *testing.T) {
	trusted := []netip.Prefix{netip.MustParsePrefix("10.9.0.0/16"), netip.MustParsePrefix("2001:db8:9::/48")}
	for _, tc := range forwardingCases {
		var f Forwarding
		scheme := map[bool]string{false: "http", true: "https"}[tc.tls]
		f.Init(requestOf(tc.head...), netip.MustParseAddr(tc.peer), scheme, trusted, "")
		res, err := http.ReadResponse(bufio.NewReader(strings.NewReader("HTTP/1.0 200 OK\r\n"+string(f.Append(nil, "backhand-feedface"))+"\r\n")), nil)
		if err != nil {
			t.Fatal(err)
		}
		out := res.Header
		want := http.Header{
			"X-Forwarded-For": {tc.xff}, "X-Forwarded-Proto": {tc.proto}, "X-Forwarded-Host": {tc.xhost}, "Forwarded": {tc.f + ";by=_backhand-feedface"},
		}
		if d := cmp.Diff(want, out); d != "" || f.Client.String() != tc.client {
			t.Errorf("%s: client %v, want %s; headers (-want +got):\n%s", tc.what, f.Client, tc.client, d)
		}
	}
}
