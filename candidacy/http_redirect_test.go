package candidacy_test

import (
	"strings"
	"testing"

	"backhand/candidacy"
	"backhand/candidacy/candidacytest"
	"backhand/gossip/node"
)

// redirectTarget runs the given chain step for a request with the given Host header. It returns the
// host to which the client would be redirected to reach the farm's last member.
func redirectTarget(t *testing.T, step, host string, f *node.Farm) string {
	t.Helper()
	req := candidacytest.Request(f)
	req.Host = host
	left := selectFrom(req, step)
	if got, want := candidacytest.Names(left), candidacytest.Names(f.Candidates); got != want {
		t.Errorf("%s changed the candidates: got %q, want %q", step, got, want)
	}
	if !req.Redirect.On || req.Redirect.Host == nil {
		t.Fatalf("%s sets no redirect", step)
	}
	return req.Redirect.Host(req, f.Members[len(f.Members)-1])
}

func TestHTTPRedirectToIP(t *testing.T) {
	for _, row := range []struct{ name, member, want string }{
		{"port 80 is omitted", "www1 addr=10.0.0.5:80", "10.0.0.5"},
		{"another port is kept", "www1 addr=10.0.0.5:8080", "10.0.0.5:8080"},
		{"port 443 is omitted with TLS", "www1 addr=10.0.0.5:443 tls=true", "10.0.0.5"},
		{"port 443 is kept without TLS", "www1 addr=10.0.0.5:443", "10.0.0.5:443"},
		{"port 80 is kept with TLS", "www1 addr=10.0.0.5:80 tls=true", "10.0.0.5:80"},
		{"IPv6 goes in brackets", "www1 addr=[2001:db8::5]:80", "[2001:db8::5]"},
		{"IPv6 with a port", "www1 addr=[2001:db8::5]:8080", "[2001:db8::5]:8080"},
		{"no redirect to an IPv6 address with a zone", "www1 addr=[fe80::5%eth0]:80", ""},
		{"a physical's address", "physical app1 url=http://10.0.0.7:8080", "10.0.0.7:8080"},
		{"a physical's own name", "physical app1 url=https://app1.example.com", "app1.example.com"},
		{"a physical's own name and port", "physical app1 url=https://app1.example.com:80", "app1.example.com:80"},
	} {
		t.Run(row.name, func(t *testing.T) {
			if got := redirectTarget(t, "HTTPRedirectToIP", "www", candidacytest.Cluster(row.member)); got != row.want {
				t.Errorf("got redirect host %q, want %q", got, row.want)
			}
		})
	}
}

func TestHTTPRedirectToName(t *testing.T) {
	const dc = "www-1.datacenter-3.provider.net"
	for _, row := range []struct{ name, format, member, host, want string }{
		{"default format is the member's name", "", dc, "www.client.com", dc},
		{"non-default port is appended", "", dc + " addr=10.0.0.5:8080", "x", dc + ":8080"},
		{"default TLS port is omitted", "", dc + " addr=10.0.0.5:443 tls=true", "x", dc},
		{"example from the mod_backhand announcement", "%-2S.%1H", dc, "www.client.com", "www-1.datacenter-3.client.com"},
		{"strips labels from the left", "%1S", dc, "x", "datacenter-3.provider.net"},
		{"strips labels from the right", "%-3S", dc, "x", "www-1"},
		{"strips no labels", "%0S", dc, "x", dc},
		{"Host only", "%H", dc, "www.client.com", "www.client.com"},
		{"strips labels of the Host from the right", "%-1H.net", dc, "www.client.com", "www.client.net"},
		{"literal suffix", "%-3S.example.com", dc, "x", "www-1.example.com"},
		{"literal text only", "www2.example.com", dc, "x", "www2.example.com"},
		{"port in the format", "%S:8081", "www1 addr=10.0.0.5:8080", "x", "www1:8081"},
		{"default port in the format", "%S:80", "www1 addr=10.0.0.5:8080", "x", "www1:80"},
		{"physical uses its name and port", "", "physical app1 url=http://10.0.0.7:8080", "x", "app1:8080"},

		{"no redirect if all labels are stripped", "%4S", dc, "x", ""},
		{"no redirect if too many labels are stripped", "%9S", dc, "x", ""},
		{"no redirect if the result starts with a dot", "%4S.client.com", dc, "x", ""},
		{"no redirect for an invalid Host", "%S.%H", "www1", "a/b", ""},
		{"no redirect for an IPv6 Host", "%H", "www1", "[::1]", ""},
		{"no redirect for an empty Host", "%H", "www1", "", ""},
	} {
		t.Run(row.name, func(t *testing.T) {
			step := strings.TrimSpace("HTTPRedirectToName " + row.format)
			if got := redirectTarget(t, step, row.host, candidacytest.Cluster(row.member)); got != row.want {
				t.Errorf("got redirect host %q, want %q", got, row.want)
			}
		})
	}
}

func TestUnsafeNamesAreNotRedirectedTo(t *testing.T) {
	for _, name := range []string{
		"", ".", "a..b", ".a", "a.", "a/b", "a@b", "a:80", "a b", "a\r\nSet-Cookie: x", "<script>", "www%2e", "a?b", "a#b", `a\b`,
		"\x00", "ü.example", "a_b", "[::1]", strings.Repeat("a", 64), strings.Repeat("a.", 127) + "aa",
	} {
		f := candidacytest.Cluster("www1")
		f.Members[0].Name = name
		if got := redirectTarget(t, "HTTPRedirectToName", "www", f); got != "" {
			t.Errorf("member %q: got redirect host %q, want none", name, got)
		}
	}
}

func TestLastRedirectStepWins(t *testing.T) {
	f := candidacytest.Cluster("www1")
	req := candidacytest.Request(f)
	selectFrom(req, "HTTPRedirectToIP", "HTTPRedirectToName")
	if got := req.Redirect.Host(req, f.Members[0]); got != "www1" {
		t.Errorf("got redirect host %q, want www1", got)
	}
}

func TestNoRedirectByDefault(t *testing.T) {
	req := candidacytest.Request(candidacytest.Cluster("www1"))
	selectFrom(req, candidacy.DefaultChain()...)
	if req.Redirect.On {
		t.Error("the default chain redirects")
	}
}

func TestHTTPRedirectRejectsInvalidFormats(t *testing.T) {
	const usage = " (usage: HTTPRedirectToName [FORMAT])"
	wants := map[string]string{
		"HTTPRedirectToIP x":     `HTTPRedirectToIP: unexpected argument "x" (usage: HTTPRedirectToIP)`,
		"HTTPRedirectToName a b": `HTTPRedirectToName: unexpected argument "b"` + usage,

		"HTTPRedirectToName " + strings.Repeat("a", 256): "HTTPRedirectToName: FORMAT is 256 bytes long, want at most 255" + usage,
	}
	for _, f := range []string{"%", "%%", "%s", "%X", "%12S", "%-S", "%--1S", "%+1S", "%1", "%-1", "www.%"} {
		wants["HTTPRedirectToName "+f] = `HTTPRedirectToName: FORMAT is "` + f +
			`": want S or H after %, or %2S or %-2S to omit two parts` + usage
	}
	for f, text := range map[string]string{"a/%S": "a/", "%S/x": "/x", "a@b": "a@b", "ü": "ü", "a_b": "a_b"} {
		wants["HTTPRedirectToName "+f] = `HTTPRedirectToName: FORMAT is "` + f + `": "` + text +
			`" is not valid in a host name, want letters, digits, hyphens and dots` + usage
	}
	for f, port := range map[string]string{"%S:": "", "%S:0": "0", "%S:65536": "65536", "%S:x": "x", "%S:080": "080", "%S:1:2": "1:2"} {
		wants["HTTPRedirectToName "+f] = `HTTPRedirectToName: FORMAT is "` + f + `": invalid port "` + port + `", want 1 to 65535` + usage
	}
	wants["HTTPRedirectToName :80"] = `HTTPRedirectToName: FORMAT is ":80", want a host name before the port` + usage
	checkErrors(t, wants)
}

func Example_httpRedirectToIP() {
	explain("self www1\nwww2 addr=10.0.0.5:8080 load=1", "HTTPRedirectToIP")
	// Output:
	// HTTPRedirectToIP
	//   www1 (this host, no redirect)
	//   www2 (redirect to 10.0.0.5:8080)
}

func Example_httpRedirectToName() {
	req := candidacytest.Request(candidacytest.Cluster("www-1.datacenter-3.provider.net\nwww_2"))
	req.Host = "www.client.com"
	explainRequest(req, "HTTPRedirectToName %-2S.%1H")
	// Output:
	// HTTPRedirectToName %-2S.%1H
	//   www-1.datacenter-3.provider.net (redirect to www-1.datacenter-3.client.com)
	//   www_2 (no valid host name, no redirect)
}
