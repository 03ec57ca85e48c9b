package setup

import (
	"net"
	"net/netip"
	"os"
	"strings"
	"testing"
)

var rewrites = []struct{ name, server, text, want string }{
	{
		"both families become one line", "nginx", "server { listen 80 default_server; listen [::]:80 default_server ipv6only=on; listen 443 ssl; }",
		"server { listen 127.0.0.1:8080 default_server; set_real_ip_from 127.0.0.1; real_ip_header X-Forwarded-For; listen 443 ssl; }",
	},
	{"each server", "nginx", "server{listen 80;location /{}}server{listen\r\n'*:80';}", "}}server{listen 127.0.0.1:8080;"},
	{"comments and strings stay", "nginx", "# don't listen 80;\nreturn 200 '; listen 80;';", "# don't listen 80; return 200 '; listen 80;';"},
	{"other ports stay", "nginx", "listen 8081; listen 180; listen unix:/x;", "listen 8081; listen 180; listen unix:/x;"},
	{"a site for this host alone", "nginx", "listen 127.0.0.1:80;", "is not clearly either port 80"},
	{"the same without port", "nginx", "listen localhost;", "is not clearly either port 80"},
	{"no listen", "nginx", "http { server { root /x; location / { } } }", "has no listen"},
	{"no plain HTTP", "nginx", "listen 80 proxy_protocol;", "has the option proxy_protocol"},
	{"behind a proxy", "nginx", "set_real_ip_from 10.0.0.1;", "already reads the client address from a proxy"},
	{"its ports", "apache2", "listen 0.0.0.0:80\nListen [::]:80\n#Listen 80\nListen 443", "RemoteIPInternalProxy 127.0.0.1 #Listen 80 Listen 443"},
	{"its hosts", "apache2", "<VirtualHost \"*:80\" *:81>\r\n<VirtualHost *>", "<VirtualHost *:81 *:8080> <VirtualHost *>"},
	{"a host by address", "apache2", "<VirtualHost 10.0.0.1:80>", "is not clearly either port 80"},
	{"a variable", "apache2", "Listen ${PORT}", "is not clearly either port 80"},
	{"behind a proxy", "apache2", "RemoteIPHeader X-Real-IP", "already reads the client address from a proxy"},
}

func TestRewriteWebServerConfig(t *testing.T) {
	for _, tt := range rewrites {
		got, err := webServers[tt.server].rewrite(tt.text, 8080, false)
		if err != nil {
			got = err.Error()
		}
		if got = strings.Join(strings.Fields(got), " "); !strings.Contains(got, tt.want) {
			t.Errorf("%s, %s: %q, want %q", tt.server, tt.name, got, tt.want)
		}
	}
}

func FuzzRewrite(f *testing.F) {
	for _, tt := range rewrites {
		f.Add(tt.text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		for name, server := range webServers {
			if got, err := server.rewrite(text, 9999, false); err == nil && got != text && !strings.Contains(got, ":9999") {
				t.Errorf("%s loses something and gets no new port: %q", name, got)
			}
		}
	})
}

func TestGuessAddress(t *testing.T) {
	for has, want := range map[string]string{
		"eth0=203.0.113.5/24 eth1=10.58.4.1/24 eth1=fd00::1/64": "10.58.4.1",
		"docker0=172.17.0.1/16 eth0=203.0.113.5/24":             "203.0.113.5",
		"eth0=10.58.4.100/32 eth0=10.58.4.1/24":                 "10.58.4.1",
		"eth0=10.58.4.1/24 eth1=10.58.5.1/24":                   "",
		"":                                                      "",
	} {
		var all []InterfaceAddress
		for word := range strings.FieldsSeq(has) {
			name, prefix, _ := strings.Cut(word, "=")
			all = append(all, InterfaceAddress{Prefix: netip.MustParsePrefix(prefix), Interface: name})
		}
		if got, ok := GuessAddress(all); ok != (want != "") || ok && got.Addr().String() != want {
			t.Errorf("of %s: %v, %v; want %q", has, got, ok, want)
		}
	}
}

func TestStatusPageIsNotOpenedToPublicNetwork(t *testing.T) {
	w := HostConfig{Accept: []netip.Prefix{netip.MustParsePrefix("203.0.113.0/24"), netip.MustParsePrefix("10.58.4.0/24")}}
	if text := w.TOML(); !strings.HasSuffix(text, `allow = ["127.0.0.0/8", "::1/128", "10.58.4.0/24"]`+"\n") {
		t.Error(text)
	}
}

// Holder parses the text of doctor.TCPHolders, so this test fails if that format changes.
func TestPortOwnerReturnsProgramNameWithoutPID(t *testing.T) {
	comm, err := os.ReadFile("/proc/self/comm")
	if err != nil {
		t.Skip(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	got := PortOwner(netip.MustParseAddrPort(ln.Addr().String()))
	if want := strings.TrimSpace(string(comm)); got != want {
		t.Errorf("Holder = %q, want %q", got, want)
	}
}
