package setup

import (
	"cmp"
	"net/url"
	"os"
	"regexp"
	"strings"
	"testing"

	"backhand/gossip/node"
)

// visitorCases has configurations for an origin at 127.0.0.1:8080. "---" starts the next file,
// which is inc.conf unless its name and a colon follow.
// In want, "" stands for no change, and "…" for any text.
var visitorCases = []struct{ name, server, text, want string }{
	{
		"address", "nginx", "http { server { listen 8080; } server { listen 81; } }",
		"listen 8080; set_real_ip_from 127.0.0.1; real_ip_header X-Forwarded-For; real_ip_recursive on; } server { listen 81; } }",
	},
	{"another port", "nginx", "http { server { listen 81; return 200 $scheme; } }", ""},
	{"another address", "nginx", "http { server { listen 10.0.0.1:8080; } }", ""},
	{"an included listen", "nginx", "http { server { include inc.conf; } }---listen *:8080;", "include inc.conf; set_real_ip_from 127.0.0.1;"},
	{
		"configured by hand", "nginx", "http { include *.conf; server { listen 8080; } }---set_real_ip_from 127.0.0.0/8; real_ip_header x-forwarded-for;", "",
	},
	{
		"an inherited list", "nginx", "http { set_real_ip_from 10.0.0.0/8; real_ip_header X-Forwarded-For; server { listen 8080; } }",
		"listen 8080; set_real_ip_from 127.0.0.1; set_real_ip_from 10.0.0.0/8; }",
	},
	{"another header", "nginx", "http { real_ip_header X-Real-IP; server { listen 8080; } }", "address from X-Real-IP"},
	{"another site's header", "nginx", "http { server { listen 81; real_ip_header X-Real-IP; } server { listen 8080; } }", "8080; set_real_ip_from"},
	{
		"the operator's snippet", "nginx",
		"http { include conf.d/*.conf; server { listen 8080; location / { include inc.conf; proxy_pass $scheme://app; } location /b { include inc.conf; } } }" +
			"---proxy_set_header X-Forwarded-Proto $scheme;",
		"proxy_pass $scheme://app;…X-Forwarded-Proto $public_scheme;---conf.d/backhand.conf:…map $realip_remote_addr $agent_scheme { 127.0.0.1 $http_x_forwarded_proto; }",
	},
	{"no place for the maps", "nginx", "http { server { listen 8080; include inc.conf; } }---return 200 $scheme;", "loads no directory"},
	{
		"the package's snippets", "nginx",
		"http { server { listen 8080; include 'fastcgi-php.conf'; } server { listen 81; include fastcgi.conf; } }" +
			"---fastcgi-php.conf:include fastcgi.conf;---fastcgi.conf:fastcgi_param HTTPS $https;",
		"include 'fastcgi-php.conf.backhand';…81; include fastcgi.conf;…map…:include fastcgi.conf;---fastcgi.conf:fastcgi_param HTTPS $https;" +
			"---fastcgi-php.conf.backhand:…include fastcgi.conf.backhand;---fastcgi.conf.backhand:…HTTPS $public_https;",
	},
	{
		"maps follow their hash size", "nginx", "http { include a/*; map_hash_bucket_size 64; include b/*; server { listen 8080; return 200 $scheme; } }",
		"---b/backhand.conf:",
	},
	{
		"a target in variables", "nginx",
		"http { map $scheme $a { default $scheme; } server { listen 8080; set $b $a:$server_port; set $c $scheme; proxy_pass $b; } }",
		"map $scheme $a { default $scheme; }…set $b $a:$server_port; set $c $public_scheme;",
	},
	{
		"conditions on the port", "nginx",
		"http { map $server_port $a { 9000 1; } server { listen 8080; if ($server_port = 8080) { return 403; } if ($server_port != 443) {} } }",
		"map $server_port $a…if ($server_port = 8080)…if ($public_port != 443)",
	},
	{
		"FastCGI", "nginx", `http { server { listen 8080; fastcgi_param HTTPS $https if_not_empty; return 200 "${server_port}x $server_ports"; } }`,
		`HTTPS $public_https if_not_empty; return 200 "${public_port}x $server_ports";`,
	},
	{"a fixed scheme", "nginx", "http { server { listen 8080; proxy_set_header X-Forwarded-Proto http; } }", "Proto $public_scheme;"},
	{"TCP", "nginx", "stream { server { return $server_port; } } http { server { listen 8080; } }", "return $server_port;"},
	{
		"moved by 1.10", "nginx", "http { server { listen 8080; return 200 $public_port; } map $server_port $public_port { 8080 80; } }",
		"} map $agent_scheme $public_port { default $server_port; http 80; https 443; } #",
	},
	{
		"stock", "apache2", "Listen 8080",
		"LoadModule remoteip_module…RemoteIPHeader X-Forwarded-For RemoteIPInternalProxy 127.0.0.1…== 'https'\" HTTPS=on",
	},
	{"another port", "apache2", "Listen 80", ""},
	{
		"a list in a file", "apache2", "LoadModule remoteip_module x.so\nListen 8080\nRemoteIPHeader X-Forwarded-For\nRemoteIPTrustedProxyList cdn",
		"RemoteIPInternalProxy 127.0.0.1",
	},
	{
		"configured by hand", "apache2", "LoadModule remoteip_module x.so\nListen 8080\n---<VirtualHost *:8080>\nRemoteIPHeader X-Forwarded-For\n" +
			"RemoteIPInternalProxy 127.0.0.1\nSetEnvIf X-Forwarded-Proto \"^https$\" HTTPS=on\n</VirtualHost>", "",
	},
	{
		"a module that is not loaded", "apache2", "Listen 8080\n<IfModule remoteip_module>\nRemoteIPHeader X-Forwarded-For\n</IfModule>",
		"LoadModule remoteip_module",
	},
	{"another header that it activates", "apache2", "Listen 8080\n---RemoteIPHeader X-Real-IP", "address from X-Real-IP"},
	{"another site's header", "apache2", "Listen 8080\n<VirtualHost *:81>\nRemoteIPHeader X-Real-IP\n</VirtualHost>", "RemoteIPHeader X-Forwarded-For"},
	{
		"a site's own list", "apache2", "Listen 8080\n<VirtualHost *>\nRemoteIPInternalProxy 10.0.0.1\n</VirtualHost>",
		"10.0.0.1 RemoteIPInternalProxy 127.0.0.1 </VirtualHost>",
	},
	{"mod_proxy", "apache2", "Listen 8080\nProxyPass / http://127.0.0.1:8000/", "LoadModule headers_module…RequestHeader unset X-Forwarded-Host"},
	{
		"the scheme of the connection", "apache2", "Listen 8080\nRequestHeader set X-Forwarded-Proto expr=%{REQUEST_SCHEME}\r\n",
		`expr=%{REQUEST_SCHEME} "expr=!(%{CONN_REMOTE_ADDR} in {'127.0.0.1'})"`,
	},
}

// passVisitorIn returns the edited files, in the form of visitorCases.
func passVisitorIn(server, text string, o localOrigin) (string, error) {
	const dir = "/nonexistent/"
	e := serverEdit{server: webServers[server]}
	var labels []string
	for i, text := range strings.Split(text, "---") {
		name, label := "main", ""
		if i > 0 {
			label = fileLabel.FindString(text)
			name = cmp.Or(strings.TrimSuffix(label, ":"), "inc.conf")
		}
		labels = append(labels, label)
		e.edits = append(e.edits, fileEdit{listedAs: []string{dir + name}, contentByStage: [3]string{stageFinal: text[len(label):]}})
	}
	err := e.passVisitor(stageFinal, o)
	var texts []string
	for i, f := range e.edits {
		if i == len(labels) {
			labels = append(labels, strings.TrimPrefix(f.file, dir)+":")
		}
		texts = append(texts, labels[i]+f.contentByStage[stageFinal])
	}
	return strings.Join(texts, "---"), err
}

var fileLabel = regexp.MustCompile(`^[\w./-]+:`)

func TestPassVisitor(t *testing.T) {
	for _, tt := range visitorCases {
		got, err := passVisitorIn(tt.server, tt.text, loopbackOrigin(8080))
		if again, _ := passVisitorIn(tt.server, got, loopbackOrigin(8080)); err == nil && again != got {
			t.Errorf("%s, %s: a second edit changes\n%s\nto\n%s", tt.server, tt.name, got, again)
		}
		if tt.want == "" && (got != tt.text || err != nil) {
			t.Errorf("%s, %s: got %q, %v, want no change", tt.server, tt.name, got, err)
		}
		if err != nil {
			got = err.Error()
		}
		rest, ok := strings.Join(strings.Fields(got), " "), true
		for part := range strings.SplitSeq(tt.want, "…") {
			_, rest, ok = strings.Cut(rest, part)
			if !ok {
				t.Errorf("%s, %s: %q is missing in\n%s", tt.server, tt.name, part, got)
				break
			}
		}
	}
}

func TestPassVisitorForEachKindOfOrigin(t *testing.T) {
	const nginx = "http { server { listen unix:/run/a.sock; listen [::]:8080; return 200 $scheme; } }"
	for origin, want := range map[string]string{
		"unix:/run/a.sock": "unix:", "http://[::1]:8080": "::1", "http://localhost:8080": "::1", "http://127.0.0.5:8080": "127.0.0.1",
	} {
		u, _ := url.Parse(origin)
		if u.Scheme == "unix" {
			u = node.SocketURL(url.URL{Scheme: "http"}, u.Path)
		}
		o, isLocal := parseLocalOrigin(u)
		got, err := passVisitorIn("nginx", nginx, o)
		if !isLocal || err != nil || !strings.Contains(got, "set_real_ip_from "+want+";") || !strings.Contains(got, want+" $http_x_forwarded_proto;") {
			t.Errorf("%s: local: %v, %v\n%s", origin, isLocal, err, got)
		}
	}
	if _, isLocal := parseLocalOrigin(&url.URL{Scheme: "http", Host: "192.0.2.1:8080"}); isLocal {
		t.Error("another host counts as local")
	}
}

func TestApacheDropInIsBelowServerRoot(t *testing.T) {
	root := t.TempDir()
	if err := os.Mkdir(root+"/conf.d", 0o700); err != nil {
		t.Fatal(err)
	}
	text := "ServerRoot " + root + "\nListen 8080\nInclude conf.modules.d/*.conf\nIncludeOptional conf.d/*.conf\n"
	got, err := passVisitorIn("httpd", text, loopbackOrigin(8080))
	if err != nil || !strings.HasPrefix(got, text+"---"+root+"/conf.d/backhand.conf:") {
		t.Errorf("got %q, %v", got, err)
	}
}

func FuzzPassVisitor(f *testing.F) {
	for _, tt := range visitorCases {
		f.Add(tt.text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		for _, server := range []string{"nginx", "apache2"} {
			webServers[server].listSites(configFiles{{[]string{"/nonexistent/main"}, &text}}, loopbackOrigin(8080))
			got, err := passVisitorIn(server, text, loopbackOrigin(8080))
			if again, _ := passVisitorIn(server, got, loopbackOrigin(8080)); err == nil && again != got {
				t.Errorf("%s: a second edit changes %q to %q", server, got, again)
			}
		}
	})
}
