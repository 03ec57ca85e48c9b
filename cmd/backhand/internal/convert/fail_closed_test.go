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

// inAdmin returns an nginx configuration that has the given directives in its /admin location.
func inAdmin(text string) string {
	return server("location /admin { " + text + nginxPass + " } location / { " + nginxPass + " }")
}

func inLocation(text string) string { return passed("<Location /admin>\n" + text + "\n</Location>") }

func tlsServer(name, text string) string {
	return server("listen 443 ssl; server_name " + name + "; ssl_certificate /a; ssl_certificate_key /b; " +
		"ssl_verify_client on; " + text + " location / { " + nginxPass + " }")
}

func tlsHost(name, text string) string {
	return "<VirtualHost *:443>\nServerName " + name + "\nSSLCertificateFile /a\nSSLVerifyClient require\n" +
		passed(text) + "\n</VirtualHost>\n"
}

// The closures table lists configurations for which the converter may have to block routes, because
// it cannot convert an access rule. closedBy is the first directive that must be reported as the
// cause, or "" for none. Each case also has the number of routes that must still lead to a server.
var closures = []struct {
	text, closedBy string
	served         int
}{
	{inAdmin("auth_request /auth;"), "auth_request", 1},
	{inAdmin("auth_ldap x;"), "auth_ldap", 1},
	{inAdmin("access_by_lua_block { ngx.exit(403) }"), "access_by_lua_block", 1},
	{inAdmin("js_access check;"), "js_access", 1},
	{inAdmin("limit_conn z 1;"), "limit_conn", 1},
	{inAdmin("limit_req zone=unknown;"), "limit_req", 1},
	{inAdmin("secure_link $arg_s;"), "secure_link", 1},
	{inAdmin("valid_referers none; if ($invalid_referer) { return 403; }"), "return 403", 1},
	{inAdmin("if ($guest) { return 302 /login; }"), "return 302", 1},
	{inAdmin("allow unix:; deny all;"), "allow unix:", 1},
	{inAdmin("try_files $uri =404;"), "try_files", 1},
	{inAdmin("include missing.conf;"), "include", 1},
	{inAdmin("rewrite ^/admin/(\\d+) /x last;"), "rewrite", 2},
	{inAdmin("proxy_cache z; more_set_headers X; include mime.types; auth_request off;"), "", 2},
	{"include missing.conf;\n" + inAdmin(""), "include", 0},
	{"include missing.conf;\nhttp { map $a $b { include missing.map; x 1; }\n" + inAdmin("") + "}", "", 2},
	{"auth_request /auth;\n" + inAdmin("auth_request off;"), "auth_request /auth", 1},
	{server("root /www; frobnicate on; rewrite ^/a /b last;"), "", 1},
	{proxied("") + server(`server_name ~^(?!www); deny all;`), "server_name", 0},
	{proxied("") + server(`listen 10.0.0.5:80; return 403;`), "listen", 0},
	{proxied("") + server(`listen a.test:80; server_name a.test; deny all;`), "listen", 1},
	{"<VirtualHost *:80>\n" + passed("") + "\n</VirtualHost>\n<VirtualHost a.test:80>\nServerName a.test\n" +
		inLocation("Require all denied") + "\n</VirtualHost>\n", "<VirtualHost a.test", 0},
	{server(`location / { proxy_pass http://10.0.0.1/home; }`), "proxy_pass", 0},
	{tlsServer("a", "ssl_client_certificate /1;") + tlsServer("b", "ssl_client_certificate /2;"), "ssl_client_certificate /2", 1},
	{tlsServer("a", "ssl_client_certificate /1;") + tlsServer("b", "ssl_client_certificate /1;"), "", 2},
	{tlsServer("a", "ssl_client_certificate /1;") + tlsServer("b", ""), "ssl_verify_client", 1},
	{tlsServer("a", "ssl_client_certificate /1; ssl_crl /crl;"), "ssl_crl", 0},

	{inLocation("RewriteRule ^ - [F]"), "RewriteRule", 1},
	{inLocation("SSLRequire %{SSL_CLIENT_S_DN_O} eq \"x\""), "SSLRequire", 1},
	{inLocation("SecRuleEngine On"), "SecRuleEngine", 1},
	{inLocation("PerlAccessHandler Check"), "PerlAccessHandler", 1},
	{inLocation("AuthMerging And\nRequire ip 10.1"), "AuthMerging", 1},
	{inLocation("AuthType Basic\nAuthBasicProvider ldap\nAuthUserFile /u\nRequire valid-user"), "Require", 1},
	{inLocation("<If \"true\">\nRequire all denied\n</If>"), "Require", 1},
	{inLocation("Include missing.conf"), "Include", 1},
	{inLocation("Redirect 403"), "Redirect", 1},
	{passed("<LocationMatch ^/x>\nProxyPass !\n</LocationMatch>"), "ProxyPass !", 1},
	{passed("<Location ${ADMIN}>\nRequire all denied\n</Location>"), "Require", 0},
	{passed("<ProxyMatch admin>\nRequire all denied\n</ProxyMatch>"), "Require", 0},
	{passed("<ProxyMatch admin>\nRequire all granted\n</ProxyMatch>"), "", 1},
	{passed("<Proxy http://10.0.0.2/>\nRequire all denied\n</Proxy>"), "", 1},
	{passed("<Directory />\nRequire group x\n</Directory>\nIncludeOptional /missing/*.conf"), "", 1},
	{passed("Listen 80\n<VirtualHost a.test:80>\n<Location />\nRequire ip 10.1\n</Location>\n</VirtualHost>"), "<VirtualHost", 0},
	{tlsHost("a", "SSLCACertificateFile /1") + tlsHost("b", "SSLCACertificateFile /2"), "SSLCACertificateFile /2", 1},
	{tlsHost("a", "SSLCACertificateFile /1\nSSLCARevocationFile /crl"), "SSLCARevocationFile", 0},

	{frontend("http-request lua.check"), "http-request", 0},
	{frontend("http-request set-src hdr(x-ip)"), "http-request", 0},
	{frontend("http-request redirect location /login unless { var(txn.ok) -m bool }"), "http-request", 0},
	{frontend("tcp-request connection reject if { src -f /list }"), "tcp-request", 0},
	{frontend("http-response deny if { status 500 }"), "http-response", 0},
	{frontend(".if defined(OPEN)\nhttp-request allow\n.endif\nhttp-request deny"), ".if", 0},
	{frontend("stats uri /stats\nstats auth a:b"), "stats auth", 1},
	{frontend("bind :443 ssl crt /a ca-file /1 verify required crl-file /crl"), "bind :443", 0},
	{frontend("bind :443 ssl crt-list /list"), "bind :443", 0},
	{frontend("use_backend b if { path -f /list }\nbackend b\nmode http\nhttp-request deny"), "use_backend", 0},
	{frontend("http-request track-sc0 src\nhttp-request set-var(txn.a) src\nbackend b\nmode http\nhttp-request deny"), "", 1},
}

// servedRoutes counts the routes that lead to a server.
func servedRoutes(t *testing.T, r *Result) int {
	var file struct{ Route []struct{ Farm, To string } }
	if _, err := toml.Decode(r.TOML, &file); err != nil {
		t.Fatal(err)
	}
	return len(slices.DeleteFunc(file.Route, func(r struct{ Farm, To string }) bool { return r.Farm+r.To == "" }))
}

func checkClosure(t *testing.T, r *Result, closedBy string, served int) {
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
	for _, c := range closures {
		r, err := alone("f", c.text)
		if err != nil {
			t.Fatalf("%v in\n%s", err, c.text)
		}
		checkClosure(t, r, c.closedBy, c.served)
	}
}

func TestIncludesResolveLikeOriginalServer(t *testing.T) {
	dir := t.TempDir()
	files := map[string]string{
		"nginx/nginx.conf":               "events {} http { include conf.d/*.conf; include sites/good; }",
		"nginx/proxy_params":             "proxy_set_header Host $http_host;",
		"nginx/snippets/.hidden":         "frobnicate on;",
		"nginx/snippets/office":          "allow 192.0.2.0/24; deny all;",
		"nginx/sites/good":               inAdmin("include proxy_params; include snippets/*; include sites/*.none;"),
		"nginx/sites/dangling":           inAdmin("include link;"),
		"elsewhere/sites/site":           inAdmin("include no-such-directory/*.conf;"),
		"apache/apache2.conf":            "IncludeOptional none/*.conf\nInclude sites/",
		"apache/sites/nested/site":       inLocation("Include rules/office.conf"),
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
			checkClosure(t, r, "include", 1)
		} else if checkClosure(t, r, "", 2); !strings.Contains(r.TOML, `allow = ["192.0.2.0/24"]`) {
			t.Errorf("%s: the included rule is missing in\n%s", name, r.TOML)
		}
	}
}

// Converting Debian's default configurations, with a typical proxy site added, must not block any
// route.
func TestDebianDefaultsCloseNothing(t *testing.T) {
	lab.Need(t, "nginx", "apache2", "haproxy")
	for file, edit := range map[string][2]string{
		"/etc/nginx/nginx.conf": {"http {", "http {\n" + server("listen 81; location / { include proxy_params; "+nginxPass+" }")},
		"/etc/apache2/apache2.conf": {
			"Include ports.conf", "Include ports.conf\n<VirtualHost *:80>\nServerName a.test\n" + passed("</VirtualHost>"),
		},
		"/etc/haproxy/haproxy.cfg": {"504.http\n", "504.http\n" + frontend("")},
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
