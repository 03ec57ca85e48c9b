package convert

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/BurntSushi/toml"
	"github.com/google/go-cmp/cmp"

	"backhand/gossip/gossiptest/lab"
)

var (
	rewrite = flag.Bool("rewrite", false, "write the results in testdata anew")
	samples = []string{"balancer.conf", "member.conf", "httpd.conf", "nginx.conf", "haproxy.cfg"}
)

func readSample(t testing.TB, file string) string {
	text, err := os.ReadFile("testdata/" + file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func write(t *testing.T, file, text string) {
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// convertText converts a configuration that consists of a single file.
func convertText(name, text string) (*Result, error) {
	return (&converter{glob: func(string) ([]string, error) { return nil, nil }}).run(name, []byte(text))
}

func convertFile(t *testing.T, file string) *Result {
	r, err := convertText(file, readSample(t, file))
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestSamplesConvertInAnyEncoding(t *testing.T) {
	for _, file := range samples {
		got := convertFile(t, file).TOML
		if *rewrite {
			write(t, "testdata/"+file+".toml", got)
		}
		if diff := cmp.Diff(readSample(t, file+".toml"), got); diff != "" || strings.Contains(got, "NOT CONVERTED") {
			t.Errorf("%s is incomplete or differs from the golden file (see -rewrite):\n%s", file, diff)
		}
		if r, err := convertText(file, "\ufeff"+strings.NewReplacer("\n", "\r\n", "  ", "\t").Replace(readSample(t, file))); err != nil || r.TOML != got {
			t.Errorf("%s converts differently with CRLF and tabs: %v", file, err)
		}
	}
}

func nginxServerBlock(text string) string { return "server {\n" + text + "\n}" }
func nginxProxyConfig(text string) string {
	return nginxServerBlock("location / { proxy_pass http://10.0.0.1; " + text + " }")
}

func haproxyListenConfig(text string) string {
	return "listen a\nmode http\nbind :80\nserver s 10.0.0.1:80\n" + text
}
func apacheProxyConfig(text string) string { return "ProxyPass / http://10.0.0.1/\n" + text }

// directiveCases lists source configurations and the text expected from converting each. In the
// expected text, "..." matches anything.
var directiveCases = []struct{ what, text, want string }{
	{"wiki markup is ignored", "<!IfModule? mod_backhand.c>\nMulticastStats? 10.0.0.255:4445\nAcceptStats? 10.0.0.0/24\n</!IfModule?>", `include "network" "10.0.0.0/24"...send = ["10.0.0.255:4445"]`},
	{"only scripts are balanced", "MulticastStats 10.0.0.1 10.0.0.255:4445\nAcceptStats 10.0.0.0/24\n<Files .php|.asp>\nBackhandFromSO a.so byHostname www\n</Files>", `[[serve]]...(\.php|\.asp)(/|$)...["byHostname www"]...["off"]`},
	{"a directory is a path below the root", "DocumentRoot /www\n<Directory /www/shop>\nBackhand removeSelf\nBackhand byPerl\n</Directory>", `path = "/shop"...["removeSelf"]...NOT CONVERTED...unknown function "byPerl"`},
	{"a mod_athena host is a farm", "AthEngine On\nProxyPass /reports/ http://farm_one/app/", `to = "http://farm_one/app/"...[athena]...list the servers of farm_one`},
	{"sections for missing modules and defines are ignored", strings.Repeat("LoadModule a_module a.so\n", 10) + "Define PORT 81\nListen ${PORT}\n<IfModule ssl_module>\nListen 443\n</IfModule>\n" +
		"<IfDefine CGI>\n<Location />\nRequire all denied\n</Location>\n</IfDefine>", `":81" # f:12: Listen ${PORT} [[farm]]...farm = "local"...<IfDefine CGI> -- the condition is false`},
	{"Apache's TLS", "<VirtualHost *:443>\nSSLEngine on\nSSLProtocol -all +TLSv1.3\nSSLCertificateFile /a.pem\n</VirtualHost>", `":443"...{ cert = "/a.pem", key = "/a.pem" }...min_tls = "1.3"`},
	{"Apache's passwords", apacheProxyConfig("<Location />\nAuthType Basic\nAuthUserFile /users\nRequire valid-user\n</Location>"), `users = "/users"`},
	{"a group closes the route", apacheProxyConfig("<Location /a>\nRequire group staff\n</Location>"), `path = "/a" answer = 403...CLOSED WITH 403`},
	{"a host name among networks closes the route", apacheProxyConfig("<Location /a>\nOrder allow,deny\nAllow from example.com\n</Location>"), `path = "/a" answer = 403...CLOSED WITH 403`},
	{"a rule for some methods closes the route", apacheProxyConfig("<Location /a>\n<Limit POST>\nRequire all denied\n</Limit>\n</Location>"), `path = "/a" when = 'method in ["POST"]' answer = 403`},
	{"auth_request closes the route", nginxProxyConfig("auth_request /auth;"), `path = "/" answer = 403...CLOSED WITH 403`},
	{"a list in a file closes the known scope", haproxyListenConfig("http-request deny if { path_beg /a } !{ src -f /office }"), `when = 'path startsWith "/a"' answer = 403...CLOSED WITH 403`},
	{"an unknown scope closes the enclosing scope", nginxServerBlock(`location ~ (?<!a)b { deny all; }`), `path = "/" answer = 403...closes server (f:1)`},
	{"a counter closes the route", haproxyListenConfig("http-request deny if { sc_http_req_rate(0) gt 9 }"), `path = "/" answer = 403...no stick tables`},
	{"a header that cannot be set is not left to the client", nginxProxyConfig("proxy_set_header X-User $who;"), `"X-User" = ""...NOT CONVERTED`},
	{"an internal site does not become public", nginxServerBlock("listen 127.0.0.1:80; return 204;") + nginxServerBlock("listen 80; return 410;"), `":80"...answer = 410...its own port`},
	{"TLS never becomes plain text", nginxServerBlock("listen 443 ssl; include certs.conf;"), `certificates = [...no such file...no certificate was found`},
	{"nginx's TLS", nginxServerBlock("listen 443 ssl; listen [::]:443 ssl; ssl_certificate /a; ssl_certificate_key /b; ssl_client_certificate /ca; ssl_verify_client on; root /www;"), `[{ cert = "/a", key = "/b" }]...client_ca = "/ca"...client_cert = true`},
	{"a log of errors only", haproxyListenConfig("option httplog\noption dontlog-normal"), `min_status = 500`},
	{"HAProxy's TLS", haproxyListenConfig("bind :443 ssl crt /a.pem ssl-min-ver TLSv1.3"), `{ cert = "/a.pem", key = "/a.pem" }...min_tls = "1.3"`},
	{"the Host of health checks", haproxyListenConfig(`option httpchk GET /up HTTP/1.1\r\nHost:\ a.test` + "\nserver t 10.0.0.2:80 check"), `check = "/up"...check_host = "a.test"`},
	{"files stay with a web server on a free port", nginxServerBlock("root /www; location /a/ { proxy_pass http://127.0.0.1:8080; }"), `web server to http://127.0.0.1:8081...farm = "local"...LEFT TO THE WEB SERVER...root /www`},
	{"without a web server its directives are lost", nginxProxyConfig("ssi on;"), "NOT CONVERTED...ssi on"},
	{"a CDN's client header", nginxServerBlock("set_real_ip_from 10.1.0.0/16; real_ip_header CF-Connecting-IP; return 204;"), `real_ip_header = "CF-Connecting-IP"...10.1.0.0/16`},
	{"nginx buffers by default", nginxProxyConfig(""), "buffer = true"},
	{"streamed responses", nginxProxyConfig("proxy_buffering off;"), `buffer = "request"`},
	{"streamed requests", nginxProxyConfig("proxy_request_buffering off;"), `buffer = false`},
	{"a Unix socket", nginxServerBlock("location / { proxy_pass http://unix:/run/a.sock:/; }"), `url = "unix:/run/a.sock"`},
	{"the scheme of the client", nginxServerBlock("return 301 $scheme://www.test$request_uri;"), `redirect = "{scheme}://www.test{uri}"`},
	{"rates by header", "limit_req_zone $http_x_api_key zone=z:1m rate=30r/m;\n" + nginxProxyConfig("limit_req zone=z;"), `rate = "30/m"...rate_by = "header:x-api-key"`},
	{"rates by cookie", "limit_req_zone $cookie_sid zone=z:1m rate=30r/m;\n" + nginxProxyConfig("limit_req zone=z;"), `rate = "30/m"...rate_by = "cookie:sid"`},
	{"rates", "limit_req_zone $binary_remote_addr zone=z:1m rate=30r/m;\n" + nginxProxyConfig("limit_req zone=z burst=5;"), `rate = "30/m"...burst = 6`},
	{"values that the agent rejects are listed", nginxProxyConfig("proxy_read_timeout soon;"), "NOT CONVERTED...proxy_read_timeout soon -- route.response_head"},
	{"a filter is lost for proxied requests", nginxServerBlock("ssi on; location /a/ { root /www; } location / { proxy_pass http://10.0.0.1; }"), "NOT CONVERTED...ssi on -- proxied requests no longer"},
	{"compression of files stays", nginxServerBlock("location /a/ { root /www; gzip on; } location / { proxy_pass http://10.0.0.1; }"), "LEFT TO THE WEB SERVER...gzip on"},
	{"Apache implies TLS on port 443", "<VirtualHost *:443>\nSSLCertificateFile /a.pem\n</VirtualHost>", `{ cert = "/a.pem"`},
	{"Apache implies TLS on an https port", "Listen 8443 https\nSSLCertificateFile /a.pem", `{ cert = "/a.pem"`},
	{"the header of forwardfor", haproxyListenConfig("option forwardfor header X-Client"), `request_headers."X-Client" = "{client}"`},
	{"an exact path can become a file", nginxServerBlock("location = / { proxy_pass http://10.0.0.1/app/index.html; }"), `to = "http://at-10-0-0-1/app/index.html"...path_regex = "^/$"`},
	{"TRACE stays off", apacheProxyConfig("TraceEnable Off"), `when = 'method == "TRACE"' answer = 405`},
	{"an unknown keyword has a reason", haproxyListenConfig("frobnicate 3"), "frobnicate 3 -- convert knows no equivalent"},
	{"proxy_redirect off is inherited", nginxServerBlock("proxy_redirect off; location /a/ { proxy_pass http://10.0.0.1/; }"), `to = "http://at-10-0-0-1/"...rewrite_location = false`},
	{"proxy_redirect off is overridden", nginxServerBlock("proxy_redirect off; location / { proxy_redirect default; proxy_pass http://10.0.0.1; }"), "proxy_redirect off -- another directive overrides it"},
	{"$host has no port", nginxProxyConfig("proxy_set_header Host $host; proxy_set_header X-Forwarded-Host $host;"), `"Host" = "{host}"..."X-Forwarded-Host" = "{host}"`},
	{"a capture may lack its slash", nginxServerBlock("location /a { rewrite ^/a(.*)$ $1 break; proxy_pass http://10.0.0.1; }"), `path startsWith "/a/"...to = "http://at-10-0-0-1/{path.1}"...answer = 403...without a leading slash`},
	{"a server's rewrite begins with a capture", nginxServerBlock("rewrite ^/a(/.*)$ $1 last; location / { proxy_pass http://10.0.0.1; }"), `to = "http://at-10-0-0-1/{path.1}"`},
	{"a WebSocket balancer", apacheProxyConfig("<Proxy balancer://b>\nBalancerMember wss://10.0.0.2\n</Proxy>\nRewriteEngine on\nRewriteRule ^/ws/(.*) balancer://b/$1 [P]"), `url = "https://10.0.0.2"...to = "http://b/{path.1}"`},
	{"WebSockets keep the rules of sections", apacheProxyConfig("RewriteEngine on\nRewriteCond %{HTTP:Upgrade} websocket\nRewriteRule ^/(.*) ws://10.0.0.2/$1 [P]\n<Location /a>\nRequire ip 10.1\n</Location>"), `path = "/a" when = 'header("Upgrade") matches ` + "`websocket`' farm = \"at-10-0-0-2\"...allow = "},
	{"passwords are not copied", haproxyListenConfig("stats auth admin:secret"), "stats auth ."},
	{"TCP is not converted", "listen db\nbind :5432", "bind :5432 -- only mode http"},
}

func TestDirectiveConversion(t *testing.T) {
	for _, c := range directiveCases {
		r, err := convertText("f", c.text)
		if err != nil {
			t.Errorf("%s: %v", c.what, err)
		} else if !regexp.MustCompile(strings.ReplaceAll(regexp.QuoteMeta(c.want), `\.\.\.`, ".*")).MatchString(strings.Join(strings.Fields(r.TOML), " ")) {
			t.Errorf("%s: want %s in\n%s", c.what, c.want, r.TOML)
		}
	}
}

func TestEveryServerGetsAValidUniqueName(t *testing.T) {
	long := strings.Repeat("x", 40)
	backends := []string{"a", "a-b", long + "1", long + "2"}
	servers := []string{"b-c", "c", "c:1", "c-1", "app01.example.com", long + "1", long + "2"}
	text := "defaults\nmode http\n"
	for i, backend := range backends {
		text += fmt.Sprintf("listen %s\nbind :%d\n", backend, 80+i)
		for j, name := range servers {
			text += fmt.Sprintf("server %s 10.0.0.%d:80\nserver %[1]s_ 10.0.1.%[2]d:80 backup\n", name, 1+j)
		}
	}
	r, err := convertText("f", text)
	if err != nil {
		t.Fatal(err)
	}
	names := map[string]bool{}
	for _, m := range regexp.MustCompile(`\{ name = "(.*?)"`).FindAllStringSubmatch(r.TOML, -1) {
		names[m[1]] = true
	}
	if want := 2 * len(backends) * len(servers); len(names) != want || !names["a-app01.example.com"] {
		t.Errorf("got %d distinct members, want %d, in\n%s", len(names), want, r.TOML)
	}
}

func TestOnlyExplicitRoundRobinIsKept(t *testing.T) {
	balancer := func(set, pass string) string {
		return "<Proxy balancer://b>\nBalancerMember http://10.0.0.1\n" + set + "\n</Proxy>\n" +
			"ProxyPass / balancer://b/ " + pass
	}
	const nginx = "upstream u { server 10.0.0.1; }\nserver { location / { proxy_pass http://u; } }"
	const plain, sticky = "byRoundRobin", "bySession b, byRoundRobin, addSession b"
	for _, c := range []struct{ text, want string }{
		{haproxyListenConfig("balance roundrobin"), plain},
		{haproxyListenConfig("balance static-rr"), plain},
		{haproxyListenConfig("balance roundrobin\ncookie S insert"), "bySession a, byRoundRobin, addSession a"},
		{balancer("ProxySet lbmethod=byrequests", ""), plain},
		{balancer("ProxySet lbmethod=byrequests", "lbmethod=byrequests"), plain},
		{balancer("ProxySet lbmethod=byrequests stickysession=S", ""), sticky},
		{balancer("ProxySet stickysession=S", "lbmethod=byrequests"), sticky},
		{balancer("ProxySet lbmethod=bybusyness", ""), ""},
		{balancer("", ""), ""},
		{haproxyListenConfig(""), ""},
		{nginx, ""},
	} {
		r, err := convertText("f", c.text)
		if err != nil {
			t.Fatal(err)
		}
		var got struct{ Route []struct{ Chain []string } }
		if _, err := toml.Decode(r.TOML, &got); err != nil {
			t.Fatal(err)
		}
		if strings.Join(got.Route[0].Chain, ", ") != c.want || strings.Contains(r.TOML, "NOT CONV") {
			t.Errorf("%s\nwant the chain %q in\n%s", c.text, c.want, r.TOML)
		}
	}
}

func TestSyntaxErrorsReportTheirLine(t *testing.T) {
	for text, want := range map[string]string{
		"\n":                                          "f is empty",
		"listen a\n\x1b[1mhttp-request deny":          "f:2: the keyword",
		"hello":                                       "use --from",
		"\nserver {\nlisten 80;":                      "f:2: server is never closed",
		nginxServerBlock("listen 80"):                 `f:2: missing ; at the end of "listen"`,
		nginxServerBlock(`root "/a;`):                 "f:2: a quote is never closed",
		nginxServerBlock("}"):                         "f:3: unexpected }",
		"<Location />\n</Directory>":                  "f:2: </Directory> does not close",
		strings.Repeat("server {", maxNestingDepth+1): "blocks are nested",
	} {
		if _, err := convertText("f", text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

// FuzzConvert checks that the converted configuration is valid TOML. The result must also cite the
// source line of every directive, except for directives that only enclose others.
func FuzzConvert(f *testing.F) {
	if flag.Lookup("test.fuzz").Value.String() == "" {
		lab.Long(f) // the seeds alone take several seconds
	}
	for _, file := range samples {
		f.Add(readSample(f, file))
	}
	for _, c := range directiveCases {
		f.Add(c.text)
	}
	for _, c := range blockedRouteCases {
		f.Add(c.text)
	}
	for _, text := range variableSources {
		f.Add(text)
	}
	// Some other seeds give files whose access rules take seconds to analyze, and the fuzzer stops
	// at an input that takes ten.
	for _, seed := range []uint64{0, 3, 4, 5, 7} {
		g := newGenerator(seed)
		f.Add(g.nginx())
		f.Add(g.apache())
		f.Add(g.haproxy())
	}
	f.Fuzz(func(t *testing.T, text string) {
		r, err := convertText("f", text)
		if err != nil {
			return
		}
		if _, err := toml.Decode(r.TOML, new(map[string]any)); err != nil {
			t.Fatalf("%v in\n%s", err, r.TOML)
		}
		for i, remark := range r.Remarks {
			if remark.Kind == NotConverted && remark.Reason == "" {
				t.Errorf("%v has no reason", remark)
			}
			if remark.ClosedScope != "" && i > 0 && r.Remarks[i-1].ClosedScope == "" {
				t.Errorf("%v is closed, and is listed after %v", remark, r.Remarks[i-1])
			}
		}
		block, _ := (&converter{glob: func(string) ([]string, error) { return nil, nil }}).parseWithIncludes("f", []byte(text), nil)
		(&directive{name: "http", children: block}).containsFunc(func(d *directive) bool {
			holder := strings.HasPrefix(d.name, "<") || d.matches("http if global defaults frontend backend") || d.name == map[string]string{"nginx": "server", "haproxy": "listen"}[r.Format]
			if !holder && !strings.Contains(r.TOML, fmt.Sprintf("f:%d:", d.line)) {
				t.Errorf("line %d, %s, is not in\n%s", d.line, d.text, r.TOML)
			}
			return false
		})
	})
}
