package convert

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
)

// captureSources holds configurations that must behave the same after conversion, except for their
// error pages. Each request has the form "HOST TARGET", with an optional user agent. /DIR stands
// for the directory with the error pages, and nothing listens on port 9009.
var captureSources = map[string]struct{ text, requests string }{
	"nginx": {
		`daemon off; pid nginx.pid; events {} http { access_log off; absolute_redirect off;
		server { listen 80;
			rewrite ^/old/(\d+)/(.*)$ /new/$2/$1 permanent;
			rewrite ^/ask/(?<id>\w+)$ http://b.test/q?id=$id redirect;
			rewrite ^/drop/(.*)x$ /new/$1? redirect;
			rewrite ^/gone$ /new redirect;
			if ($host ~* ^www\.(.*)) { return 301 http://$1$request_uri; }
			location = / { proxy_pass http://127.0.0.1:9001/v2/index.html; }
			location ~ ^/r/(\w+)/(.*)$ { return 302 /$2/$1; }
			location ~* ^/s/(.*)$ { return 302 /t/$1$is_args$args; }
			location ~ ^/p/(\w+)$ { proxy_pass http://127.0.0.1:9002/x/$1.html$is_args$args; }
			location /api/ { rewrite ^/api/(\w+)/(.*)$ /v2/$2?kind=$1 break; proxy_pass http://127.0.0.1:9003; }
			location /app { rewrite ^/app(.*) /v3$1 break; proxy_pass http://127.0.0.1:9003; }
			location /in/ { rewrite ^/in(/.*)$ $1 break; proxy_pass http://127.0.0.1:9002; }
			location /rest/ { rewrite ^/rest(.*)$ $1 break; proxy_pass http://127.0.0.1:9002; }
			location ~ ^/named(?<tail>/.*)$ { proxy_pass http://127.0.0.1:9002$tail$is_args$args; }
			location /host/ { proxy_set_header Host $host; proxy_pass http://127.0.0.1:9002; }
			location /port/ { proxy_set_header Host $http_host; proxy_pass http://127.0.0.1:9002; }
			location /git/ { proxy_pass http://127.0.0.1:9002/; }
			location /off/ { proxy_redirect off; proxy_pass http://127.0.0.1:9002/; }
			error_page 502 /outage.html;
			location = /outage.html { root /DIR; }
			location /stopped/ { proxy_pass http://127.0.0.1:9009; }
			location /down/ { proxy_pass http://down; }
			location / { proxy_pass http://127.0.0.1:9001; }
		}
		upstream down { server 127.0.0.1:9009 down; server 127.0.0.1:9008 down; }
		server { listen 80; server_name ~^(?<sub>\w+)\.sub\.test$;
			location /go/ { return 302 http://$sub.example.org$request_uri; }
			location / { proxy_pass http://127.0.0.1:9002/sites/$sub$request_uri; }
		}
		server { listen 80; server_name c.test;
			rewrite ^/u/(\d+)$ /users/show?id=$1 last;
			rewrite ^/a/(.*)$ /admin/x/$1 last;
			location /users/ { proxy_pass http://127.0.0.1:9002; }
			location /admin/ { allow 10.9.9.9; deny all; proxy_pass http://127.0.0.1:9003; }
		} }`,
		"a.test /,a.test /?q=1,a.test /x,a.test /old/1/a%20b?q=1,a.test /old/x/a,a.test /ask/a?q=1,a.test /ask/a,a.test /drop/ax?q," +
			"a.test /gone?q,www.a.test /x?q,a.test /r/a/b/c?q,a.test /S/a?q,a.test /p/a?q,a.test /api/a/b%20c?q=1,a.test /api/a," +
			"a.test /apple,a.test /app/x,x.sub.test /go/a?q,x.sub.test /a?q,c.test /u/7?q,c.test /a/b,c.test /users/," +
			"a.test /in/a%20b?q,a.test /in/,a.test /rest/a?q,a.test /named/a?q,a.test:81 /host/,[::1]:81 /host/,a.test:81 /port/," +
			"a.test /git/moved?to=/git/home,a.test /off/moved?to=/home,a.test /off/moved?to=http://127.0.0.1:9002/home," +
			"a.test /stopped/,a.test /stopped/,a.test /down/",
	},
	"apache": {
		`Listen 80
		ServerName a.test
		PidFile httpd.pid
		ErrorLog /dev/null
		ProxyPass /pass/ http://127.0.0.1:9001/pass/
		ProxyPass /stopped/ http://127.0.0.1:9009/
		DocumentRoot /DIR
		ErrorDocument 502 /other.html
		ErrorDocument 503 /outage.html
		RewriteEngine on
		RewriteCond %{HTTP:Upgrade} websocket [NC]
		RewriteCond %{HTTP:Connection} upgrade [NC]
		RewriteRule ^/?(.*) "ws://127.0.0.1:9003/$1" [P,L]
		RewriteRule ^/in(/.*)$ http://127.0.0.1:9002$1 [P]
		RewriteCond %{HTTP_HOST} ^www\.(.+)$ [NC]
		RewriteRule ^/(.*)$ http://%1/$1 [R=301,L]
		RewriteRule ^/old/(\d+)/(.*)$ http://b.test/new/$2/$1 [R=301,L]
		RewriteRule ^/ask/(\w+)$ http://b.test/q?id=$1 [R,L,NC]
		RewriteRule ^/add/(\w+)$ http://b.test/q?id=$1 [R,L,QSA]
		RewriteRule ^/drop/(.*)$ http://b.test/new/$1 [R,L,QSD]
		RewriteRule ^/api/(\w+)/(.*)$ http://127.0.0.1:9002/v2/$2/$1 [P]
		RedirectMatch 301 ^/m/(.*)\.gif$ http://b.test/$1.png`,
		"www.a.test /x/y?q,a.test /old/1/a%20b?q=1,a.test /ASK/a?q=1,a.test /add/a?q=1,a.test /add/a,a.test /drop/a?q," +
			"a.test /api/a/b%20c?q=1,a.test /m/a/b.gif?q,a.test /pass/x,a.test /pass/x?q websocket,a.test /in/a?q," +
			"a.test /stopped/,a.test /stopped/",
	},
	"haproxy": {
		`defaults
		mode http
		frontend f
		bind :80
		use_backend b if { path_beg /b }
		use_backend stopped if { path_beg /stopped }
		use_backend disabled if { path_beg /disabled }
		default_backend a
		backend stopped
		retries 0
		errorfile 502 /DIR/other.http
		errorfile 503 /DIR/outage.http
		server a 127.0.0.1:9009
		backend disabled
		errorfile 503 /DIR/outage.http
		server a 127.0.0.1:9009 disabled
		backend a
		http-request deny if { path_beg /api/secret }
		http-request replace-path ^/api(/)?(.*) /\2
		http-request set-header X-Note a
		server app01.production.eu-west-1.example.com:80 127.0.0.1:9001
		backend b
		http-request replace-path /(\w+)\.gif$ /img/\1.png if { method GET }
		server b 127.0.0.1:9002` + "\n",
		"a.test /api,a.test /api/a%20b?q=1,a.test /apix,a.test /api/secret,a.test /x,a.test /b/c/d.gif?q,a.test /b/c," +
			"a.test /stopped,a.test /stopped,a.test /disabled",
	},
}

func TestCapturesConvertWithoutDifference(t *testing.T) {
	expected := regexp.MustCompile(`^(absolute_redirect|ErrorDocument|errorfile|retries) |\b(down|disabled)\b`)
	for name, source := range captureSources {
		result, err := Convert("source", []byte(source.text), Options{Format: name})
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range result.Remarks {
			if (r.Kind == NotConverted || r.Kind == Approximated) && !expected.MatchString(r.Text) {
				t.Errorf("%s: %v", name, r)
			}
		}
	}
}

func TestCapturesWithoutEquivalentFailClosed(t *testing.T) {
	for _, text := range []string{
		nginxProxyConfig(`rewrite ^/a/(.*)x /b/$1 last;`),
		nginxProxyConfig(`rewrite ^/a/(.*)x /b/$1 break; return 404;`),
		nginxProxyConfig(`rewrite ^/a/(.*)x http://$1/ redirect;`),
		nginxProxyConfig(`rewrite ^/a/(?!b)(.*)x /b/$1 break;`),
		nginxProxyConfig(`rewrite ^/a/(.*)$ $1 break;`),
		nginxProxyConfig(`rewrite ^/a(/b|c)$ $1 break;`),
		nginxProxyConfig(`rewrite ^/a(/b)|(c)$ $1 break;`),
		nginxServerBlock(`location ~ ^/(\w+)/ { proxy_pass http://$1/; }`),
		nginxServerBlock(`location ~ ^/(\w+)/ { proxy_pass http://app$1; }`),
		apacheProxyConfig("RewriteEngine on\nRewriteCond %{HTTP:Upgrade} websocket\nRewriteRule ^/(.*) ws://%{HTTP_HOST}:6001/$1 [P]"),
		nginxServerBlock(`location ~ ^/(\w+)/ { if ($arg_a ~ (.)) { } return 301 /x/$1; }`),
		nginxServerBlock(`rewrite ^/a/(.*) /$1 last; location /admin/ { deny all; } location / { proxy_pass http://10.0.0.1; }`),
		apacheProxyConfig("RewriteEngine on\nRewriteRule ^/a/(.*)x /b/$1 [R,B]"),
		apacheProxyConfig("RewriteEngine on\nRewriteRule ^/a/(.*)x http://10.0.0.2/$1 [P]\n<Location /a/b>\nRequire all denied\n</Location>"),
		haproxyListenConfig(`http-request replace-path ^/a(.*) \1` + "\nhttp-request deny if { path_beg /admin }"),
	} {
		r, err := convertText("f", text)
		if err != nil || !strings.Contains(r.TOML, "CLOSED WITH 403") || strings.Contains(r.TOML, "{path.1}\"") {
			t.Errorf("%s\ngives %v, %+v", text, err, r)
		}
	}
}

func TestConvertedCapturesBehaveLikeOriginalServers(t *testing.T) {
	lab.Need(t, "root", "ip", "nft", "nginx", "haproxy", "apache2")
	agent, l := agenttest.BuildAgent(t), lab.New(t, 4)
	for port := 9001; port <= 9003; port++ {
		startEchoServer(t, l.Host(1), port)
		startEchoServer(t, l.Host(4), port)
	}
	for name, source := range captureSources {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			writeErrorPages(t, dir)
			source.text = strings.ReplaceAll(source.text, "/DIR", dir)
			result, err := Convert(dir+"/source", []byte(source.text), Options{Format: name})
			if err != nil {
				t.Fatal(err)
			}
			write(t, dir+"/source", source.text)
			write(t, dir+"/backhand.toml", result.TOML+"[node]\nstate_dir = "+tomlString(dir))
			command := programCommand(name, dir)
			for _, p := range []*lab.Process{
				l.Host(1).Start(t, command[0], append(command[1:], dir+"/source")...),
				l.Host(4).Start(t, agent, "run", "--config", dir+"/backhand.toml"),
			} {
				defer func() { _ = p.Signal(syscall.SIGKILL); <-p.Done() }()
			}
			client := l.Host(2).HTTPClient(t)
			ready := map[bool]string{true: "200", false: "301"}[name == "haproxy"]
			waitForResponse(t, client, "10.58.4.1", "/x", ready)
			waitForResponse(t, client, "10.58.4.4", "/x", ready)
			for request := range strings.SplitSeq(source.requests, ",") {
				request = "GET " + request + " curl"
				got, want := fetchSummary(client, "10.58.4.4", request), fetchSummary(client, "10.58.4.1", request)
				if got != want || (strings.Contains(request, "/stopped") && got != outagePage) {
					t.Errorf("%s: got %q, and %s answers %q", request, got, name, want)
				}
			}
		})
	}
}

// writeErrorPages writes the error pages that the configurations in captureSources refer to. It
// makes the files readable by Apache's user.
func writeErrorPages(t *testing.T, dir string) {
	const head = "HTTP/1.0 503 Service Unavailable\r\nContent-Type: text/html\r\n\r\n"
	for name, body := range map[string]string{"outage": outagePage, "other": "another page"} {
		write(t, filepath.Join(dir, name+".html"), body)
		write(t, filepath.Join(dir, name+".http"), head+body)
	}
	for _, name := range []string{filepath.Dir(dir), dir, filepath.Join(dir, "outage.html")} {
		if err := os.Chmod(name, 0o755); err != nil {
			t.Fatal(err)
		}
	}
}
