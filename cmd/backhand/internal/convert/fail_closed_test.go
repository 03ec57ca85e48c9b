package convert

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/BurntSushi/toml"

	"backhand/gossip/gossiptest/lab"
)

const nginxPass = "proxy_pass http://10.0.0.1;"

// nginxAdmin returns an nginx configuration that has the given directives in its /admin location.
func nginxAdmin(text string) string {
	return nginxServerBlock("location /admin { " + text + nginxPass + " } location / { " + nginxPass + " }")
}

func apacheAdmin(text string) string {
	return apacheProxyConfig("<Location /admin>\n" + text + "\n</Location>")
}

func tlsServer(name, text string) string {
	return nginxServerBlock("listen 443 ssl; server_name " + name + "; ssl_certificate /a; ssl_certificate_key /b; " +
		"ssl_verify_client on; " + text + " location / { " + nginxPass + " }")
}

func tlsHost(name, text string) string {
	return "<VirtualHost *:443>\nServerName " + name + "\nSSLCertificateFile /a\nSSLVerifyClient require\n" +
		apacheProxyConfig(text) + "\n</VirtualHost>\n"
}

// blockedRouteCases lists configurations for which the converter may have to block routes, because
// it cannot convert an access rule. closedBy is the first directive that must be reported as the
// cause, or "" for none. Each case also has the number of routes that must still lead to a server.
var blockedRouteCases = []struct {
	text, closedBy string
	served         int
}{
	{nginxAdmin("auth_request /auth;"), "auth_request", 1},
	{nginxAdmin("auth_ldap x;"), "auth_ldap", 1},
	{nginxAdmin("access_by_lua_block { ngx.exit(403) }"), "access_by_lua_block", 1},
	{nginxAdmin("js_access check;"), "js_access", 1},
	{nginxAdmin("limit_conn z 1;"), "limit_conn", 1},
	{nginxAdmin("limit_req zone=unknown;"), "limit_req", 1},
	{nginxAdmin("secure_link $arg_s;"), "secure_link", 1},
	{nginxAdmin("valid_referers none; if ($invalid_referer) { return 403; }"), "return 403", 1},
	{nginxAdmin("if ($guest) { return 302 /login; }"), "return 302", 1},
	{nginxAdmin("allow unix:; deny all;"), "allow unix:", 1},
	{nginxAdmin("try_files $uri =404;"), "try_files", 1},
	{nginxAdmin("include missing.conf;"), "include", 1},
	{nginxAdmin("rewrite ^/admin/(\\d+) /x last;"), "rewrite", 2},
	{nginxAdmin("proxy_cache z; more_set_headers X; include mime.types; auth_request off;"), "", 2},
	{"include missing.conf;\n" + nginxAdmin(""), "include", 0},
	{"include missing.conf;\nhttp { map $a $b { include missing.map; x 1; }\n" + nginxAdmin("") + "}", "", 2},
	{"auth_request /auth;\n" + nginxAdmin("auth_request off;"), "auth_request /auth", 1},
	{nginxServerBlock("root /www; frobnicate on; rewrite ^/a /b last;"), "", 1},
	{nginxProxyConfig("") + nginxServerBlock(`server_name ~^(?!www); deny all;`), "server_name", 0},
	{nginxProxyConfig("") + nginxServerBlock(`listen 10.0.0.5:80; return 403;`), "listen", 0},
	{nginxProxyConfig("") + nginxServerBlock(`listen a.test:80; server_name a.test; deny all;`), "listen", 1},
	{"<VirtualHost *:80>\n" + apacheProxyConfig("") + "\n</VirtualHost>\n<VirtualHost a.test:80>\nServerName a.test\n" +
		apacheAdmin("Require all denied") + "\n</VirtualHost>\n", "<VirtualHost a.test", 0},
	{nginxServerBlock(`location / { proxy_pass http://10.0.0.1/home; }`), "proxy_pass", 0},
	{tlsServer("a", "ssl_client_certificate /1;") + tlsServer("b", "ssl_client_certificate /2;"), "ssl_client_certificate /2", 1},
	{tlsServer("a", "ssl_client_certificate /1;") + tlsServer("b", "ssl_client_certificate /1;"), "", 2},
	{tlsServer("a", "ssl_client_certificate /1;") + tlsServer("b", ""), "ssl_verify_client", 1},
	{tlsServer("a", "ssl_client_certificate /1; ssl_crl /crl;"), "ssl_crl", 0},

	{apacheAdmin("RewriteRule ^ - [F]"), "RewriteRule", 1},
	{apacheAdmin("SSLRequire %{SSL_CLIENT_S_DN_O} eq \"x\""), "SSLRequire", 1},
	{apacheAdmin("SecRuleEngine On"), "SecRuleEngine", 1},
	{apacheAdmin("PerlAccessHandler Check"), "PerlAccessHandler", 1},
	{apacheAdmin("AuthMerging And\nRequire ip 10.1"), "AuthMerging", 1},
	{apacheAdmin("AuthType Basic\nAuthBasicProvider ldap\nAuthUserFile /u\nRequire valid-user"), "Require", 1},
	{apacheAdmin("<If \"true\">\nRequire all denied\n</If>"), "Require", 1},
	{apacheAdmin("Include missing.conf"), "Include", 1},
	{apacheAdmin("Redirect 403"), "Redirect", 1},
	{apacheProxyConfig("<LocationMatch ^/x>\nProxyPass !\n</LocationMatch>"), "ProxyPass !", 1},
	{apacheProxyConfig("<Location ${ADMIN}>\nRequire all denied\n</Location>"), "Require", 0},
	{apacheProxyConfig("<ProxyMatch admin>\nRequire all denied\n</ProxyMatch>"), "Require", 0},
	{apacheProxyConfig("<ProxyMatch admin>\nRequire all granted\n</ProxyMatch>"), "", 1},
	{apacheProxyConfig("<Proxy http://10.0.0.2/>\nRequire all denied\n</Proxy>"), "", 1},
	{apacheProxyConfig("<Directory />\nRequire group x\n</Directory>\nIncludeOptional /missing/*.conf"), "", 1},
	{apacheProxyConfig("Listen 80\n<VirtualHost a.test:80>\n<Location />\nRequire ip 10.1\n</Location>\n</VirtualHost>"), "<VirtualHost", 0},
	{tlsHost("a", "SSLCACertificateFile /1") + tlsHost("b", "SSLCACertificateFile /2"), "SSLCACertificateFile /2", 1},
	{tlsHost("a", "SSLCACertificateFile /1\nSSLCARevocationFile /crl"), "SSLCARevocationFile", 0},

	{haproxyListenConfig("http-request lua.check"), "http-request", 0},
	{haproxyListenConfig("http-request set-src hdr(x-ip)"), "http-request", 0},
	{haproxyListenConfig("http-request redirect location /login unless { var(txn.ok) -m bool }"), "http-request", 0},
	{haproxyListenConfig("tcp-request connection reject if { src -f /list }"), "tcp-request", 0},
	{haproxyListenConfig("http-response deny if { status 500 }"), "http-response", 0},
	{haproxyListenConfig(".if defined(OPEN)\nhttp-request allow\n.endif\nhttp-request deny"), ".if", 0},
	{haproxyListenConfig("stats uri /stats\nstats auth a:b"), "stats auth", 1},
	{haproxyListenConfig("bind :443 ssl crt /a ca-file /1 verify required crl-file /crl"), "bind :443", 0},
	{haproxyListenConfig("bind :443 ssl crt-list /list"), "bind :443", 0},
	{haproxyListenConfig("use_backend b if { path -f /list }\nbackend b\nmode http\nhttp-request deny"), "use_backend", 0},
	{haproxyListenConfig("http-request track-sc0 src\nhttp-request set-var(txn.a) src\nbackend b\nmode http\nhttp-request deny"), "", 1},
}

// servedRoutes counts the routes that lead to a server.
func servedRoutes(t *testing.T, r *Result) int {
	var file struct{ Route []struct{ Farm, To string } }
	if _, err := toml.Decode(r.TOML, &file); err != nil {
		t.Fatal(err)
	}
	return len(slices.DeleteFunc(file.Route, func(r struct{ Farm, To string }) bool { return r.Farm+r.To == "" }))
}

func checkBlockedRoutes(t *testing.T, r *Result, closedBy string, served int) {
	t.Helper()
	got := ""
	if len(r.Remarks) > 0 && r.Remarks[0].ClosedScope != "" {
		got = r.Remarks[0].Text
	}
	if !strings.HasPrefix(got, closedBy) || (got == "") != (closedBy == "") || servedRoutes(t, r) != served {
		t.Errorf("want %q closed and %d routes to servers in\n%s", closedBy, served, r.TOML)
	}
}

func TestUnconvertedAccessRulesCloseTheirScope(t *testing.T) {
	for _, c := range blockedRouteCases {
		r, err := convertText("f", c.text)
		if err != nil {
			t.Fatalf("%v in\n%s", err, c.text)
		}
		checkBlockedRoutes(t, r, c.closedBy, c.served)
	}
}

func TestSuspendedLimitsAreNotEnforced(t *testing.T) {
	const zones = "limit_req_zone $binary_remote_addr zone=a:1m rate=1r/s; limit_req_zone $uri zone=b:1m rate=1r/s;"
	for _, c := range []struct {
		server, admin string
		rates, served int
	}{
		{"", "limit_req zone=a; limit_req_dry_run on;", 0, 2},
		{"", "limit_req zone=b; limit_req_dry_run on;", 0, 2},
		{"", "limit_conn c 1; limit_conn_dry_run on;", 0, 2},
		{"limit_req zone=a; limit_req_dry_run on;", "limit_req_dry_run off;", 1, 2},
		{"limit_req zone=a;", "limit_req_dry_run on;", 1, 2},
		{"limit_conn c 1;", "limit_conn_dry_run on;", 0, 1},
		{"limit_req_dry_run on;", "limit_conn c 1;", 0, 1},
	} {
		text := nginxServerBlock(c.server+"\nlocation /admin { "+c.admin+nginxPass+" } location / { "+nginxPass+" }") + "\n" + zones
		r, err := convertText("f", text)
		if err != nil {
			t.Fatal(err)
		}
		if strings.Count(r.TOML, "\nrate = ") != c.rates || servedRoutes(t, r) != c.served {
			t.Errorf("%+v gives\n%s", c, r.TOML)
		}
	}
}

func TestIncludesResolveLikeOriginalServer(t *testing.T) {
	dir := t.TempDir()
	files := map[string]string{
		"nginx/nginx.conf":               "events {} http { include conf.d/*.conf; include sites/good; }",
		"nginx/proxy_params":             "proxy_set_header Host $http_host;",
		"nginx/snippets/.hidden":         "frobnicate on;",
		"nginx/snippets/office":          "allow 192.0.2.0/24; deny all;",
		"nginx/sites/good":               nginxAdmin("include proxy_params; include snippets/*; include sites/*.none;"),
		"nginx/sites/dangling":           nginxAdmin("include link;"),
		"elsewhere/sites/site":           nginxAdmin("include no-such-directory/*.conf;"),
		"apache/apache2.conf":            "IncludeOptional none/*.conf\nInclude sites/",
		"apache/sites/nested/site":       apacheAdmin("Include rules/office.conf"),
		"apache/rules/office.conf":       "Require ip 192.0.2.0/24",
		"apache/sites/nested/empty.conf": "",
	}
	for name, text := range files {
		if err := os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700); err != nil {
			t.Fatal(err)
		}
		write(t, filepath.Join(dir, name), text)
	}
	if err := os.Symlink("missing", filepath.Join(dir, "nginx/link")); err != nil {
		t.Fatal(err)
	}
	for name, closed := range map[string]bool{
		"nginx/nginx.conf": false, "nginx/sites/good": false, "nginx/sites/dangling": true,
		"elsewhere/sites/site": true, "apache/apache2.conf": false, "apache/sites/nested/site": false,
	} {
		from := map[bool]string{true: "apache", false: "nginx"}[strings.HasPrefix(name, "apache")]
		r, err := Convert(filepath.Join(dir, name), []byte(files[name]), Options{Format: from})
		if err != nil {
			t.Fatal(err)
		}
		if closed {
			checkBlockedRoutes(t, r, "include", 1)
		} else {
			checkBlockedRoutes(t, r, "", 2)
			if !strings.Contains(r.TOML, `allow = ["192.0.2.0/24"]`) {
				t.Errorf("%s: the included rule is missing in\n%s", name, r.TOML)
			}
		}
	}
}

// Converting Debian's default configurations, with a typical proxy site added, must not block any
// route.
func TestDebianDefaultsCloseNothing(t *testing.T) {
	lab.Need(t, "nginx", "apache2", "haproxy")
	for file, edit := range map[string][2]string{
		"/etc/nginx/nginx.conf": {"http {", "http {\n" + nginxServerBlock("listen 81; location / { include proxy_params; "+nginxPass+" }")},
		"/etc/apache2/apache2.conf": {
			"Include ports.conf", "Include ports.conf\n<VirtualHost *:80>\nServerName a.test\n" + apacheProxyConfig("</VirtualHost>"),
		},
		"/etc/haproxy/haproxy.cfg": {"504.http\n", "504.http\n" + haproxyListenConfig("")},
	} {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		r, err := Convert(file, []byte(strings.Replace(string(text), edit[0], edit[1], 1)), Options{})
		if err != nil {
			t.Fatal(err)
		}
		if r.Remarks[0].ClosedScope != "" || !strings.Contains(r.TOML, `url = "http://10.0.0.1`) {
			t.Errorf("%s: want an open site in\n%s", file, r.TOML)
		}
		for _, remark := range r.Remarks {
			if remark.Kind == NotConverted && (remark.Reason == "" || strings.HasPrefix(remark.Reason, "convert ")) {
				t.Errorf("%v has no specific reason", remark)
			}
		}
	}
}
