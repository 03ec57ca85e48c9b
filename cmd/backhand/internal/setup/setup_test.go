package setup

import (
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
)

var rewriteCases = []struct{ name, server, text, want string }{
	{
		"both families become one line", "nginx", "server { listen 80 default_server; listen [::]:80 default_server ipv6only=on; listen 443 ssl; }",
		"server { listen 127.0.0.1:8080 default_server; port_in_redirect off; listen 443 ssl; }",
	},
	{"each server", "nginx", "server{listen 80;location /{}}server{listen\r\n'*:80';}", "}}server{listen 127.0.0.1:8080;"},
	{"comments and strings stay", "nginx", "# don't listen 80;\nreturn 200 '; listen 80;';", "# don't listen 80; return 200 '; listen 80;';"},
	{"Lua stays", "nginx", "server { access_by_lua_block { f('}', #t) } listen 80; }", "{ f('}', #t) } listen 127.0.0.1:8080;"},
	{"invalid syntax", "nginx", "server {\nlisten 80 }", "line 2: missing ;"},
	{"other ports stay", "nginx", "listen 8081; listen 180; listen unix:/x;", "listen 8081; listen 180; listen unix:/x;"},
	{"a site for this host alone", "nginx", "listen 127.0.0.1:80;", "is not clearly either port 80"},
	{"the same without port", "nginx", "listen localhost;", "is not clearly either port 80"},
	{"no listen", "nginx", "http { server { root /x; location / { } } }", "has no listen"},
	{"no plain HTTP", "nginx", "listen 80 proxy_protocol;", "has the option proxy_protocol"},
	{"behind a proxy", "nginx", "set_real_ip_from 10.0.0.1;", "already reads the client address from a proxy"},
	{"behind the agent", "nginx", "server { listen 80; set_real_ip_from 127.0.0.1; real_ip_header x-forwarded-for; }", "8080; port_in_redirect off; set_real_ip_from"},
	{"behind a tunnel", "nginx", "set_real_ip_from ::1; real_ip_header CF-Connecting-IP;", "already reads the client address from a proxy"},
	{"behind the agent", "apache2", "RemoteIPHeader X-Forwarded-For\nRemoteIPInternalProxy 127.0.0.0/8\nListen 80", "Listen 127.0.0.1:8080"},
	{"behind anybody", "apache2", "RemoteIPHeader X-Forwarded-For", "already reads the client address from a proxy"},
	{"its ports", "apache2", "listen 0.0.0.0:80\nListen [::]:80\n#Listen 80\nListen 443", "Listen 127.0.0.1:8080 #Listen 80 Listen 443"},
	{"its hosts", "apache2", "<VirtualHost \"*:80\" *:81>\r\n<VirtualHost *>", "<VirtualHost *:80 *:81 *:8080> <VirtualHost *>"},
	{"a host by address", "apache2", "<VirtualHost 10.0.0.1:80>", "is not clearly either port 80"},
	{"a variable", "apache2", "Listen ${PORT}", "is not clearly either port 80"},
	{"behind a proxy", "apache2", "RemoteIPHeader X-Real-IP", "already reads the client address from a proxy"},
}

var httpsRewriteCases = []struct{ name, server, text, want string }{
	{
		"both ports in one block", "nginx", "server { listen [::]:443 ssl ipv6only=on; listen 443 http2 default; listen 80; }",
		"server { listen 127.0.0.1:8443 ssl http2 default_server; listen 127.0.0.1:8080; port_in_redirect off; }",
	},
	{"port_in_redirect is not repeated", "nginx", "server { listen 443 ssl; port_in_redirect off; }", "8443 ssl; port_in_redirect off; }"},
	{"a third port", "nginx", "server { listen 443 ssl; listen 8444 ssl; }", "also listens on 8444"},
	{"ports in redirects", "nginx", "port_in_redirect on;", "port_in_redirect is on"},
	{"one address", "nginx", "listen 10.0.0.1:443 ssl;", "is not clearly either port 443"},
	{"HTTP/3", "nginx", "listen 443 quic;", "has the option quic"},
	{"client certificates", "nginx", "ssl_verify_client optional;", "requests client certificates"},
	{
		"Debian's ports.conf", "apache2", "<IfModule ssl_module>\nListen 443\nListen [::]:443\n</IfModule>\n<IfModule b>\nListen 443\n</IfModule>",
		"<IfModule ssl_module> Listen 127.0.0.1:8443 https </IfModule> <IfModule b> Listen 127.0.0.1:8443 https </IfModule>",
	},
	{"virtual host", "apache2", "<VirtualHost _default_:443 [::]:443>", "<VirtualHost _default_:443 [::]:443 *:8443>"},
	{"client certificates", "apache2", "SSLVerifyClient require", "requests client certificates"},
	{"ports in redirects", "apache2", "UseCanonicalPhysicalPort On", "would contain the new port"},
}

func TestRewriteWebServerConfig(t *testing.T) {
	for to, tests := range map[ports][]struct{ name, server, text, want string }{{8080, 0}: rewriteCases, {8080, 8443}: httpsRewriteCases} {
		for _, tt := range tests {
			got, err := webServers[tt.server].rewrite(tt.text, to, false)
			if err != nil {
				got = err.Error()
			}
			got = strings.Join(strings.Fields(got), " ")
			if !strings.Contains(got, tt.want) {
				t.Errorf("%s, %s: %q, want %q", tt.server, tt.name, got, tt.want)
			}
		}
	}
}

func FuzzRewrite(f *testing.F) {
	for _, tt := range slices.Concat(rewriteCases, httpsRewriteCases) {
		f.Add(tt.text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		for name, server := range webServers {
			_ = server.scan(text, new(siteInventory))
			if server.rewrite == nil {
				continue
			}
			got, err := server.rewrite(text, ports{9990, 9991}, false)
			if err == nil && got != text && !strings.Contains(got, ":999") {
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
		var all []interfaceAddress
		for word := range strings.FieldsSeq(has) {
			name, prefix, _ := strings.Cut(word, "=")
			all = append(all, interfaceAddress{Prefix: netip.MustParsePrefix(prefix), Interface: name})
		}
		if got, ok := guessAddress(all); ok != (want != "") || (ok && got.Addr().String() != want) {
			t.Errorf("%s: got %v, %v; want %q", has, got, ok, want)
		}
	}
}

func TestStatusPageIsNotOpenedToANetworkOnTheSitesPort(t *testing.T) {
	text := hostConfig{Subnet: netip.MustParsePrefix("10.58.4.0/24"), StatusPort: 4445}.TOML()
	const listener = "address = \":4445\"\nclients = false\nstatus_allow = [\"10.58.4.0/24\"]\n"
	if !strings.HasSuffix(text, "\nallow = [\"localhost\"]\n") || !strings.Contains(text, listener) {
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
	got := findPortOwner(netip.MustParseAddrPort(ln.Addr().String()))
	if want := strings.TrimSpace(string(comm)); got != want {
		t.Errorf("Holder = %q, want %q", got, want)
	}
}
