//go:build long

package e2e

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
)

// trialSite is a site on Debian's nginx or Apache, and what setup must do with it.
type trialSite struct {
	name    string
	rules   string // in its virtual host
	prepare string // a script that runs before the server starts
	agent   string // further settings of the agent
	move    bool   // it begins on port 80

	refusal string // a part of setup's error; "" if it must succeed
	// https has the statuses that differ over HTTPS from those of a plain request to the server.
	https  map[string]string
	bodies map[string]string // over HTTPS
	isDone bool              // setup has nothing to edit
	// hasCron means that only the host gets /cron.php, which setup must name and never run.
	hasCron bool

	// If later is set, that script then breaks the site, and doctor must report the finding.
	later, finding string
}

const (
	nginxPHP    = `location ~ \.php$ { include snippets/fastcgi-php.conf; fastcgi_pass unix:/run/php/site.sock; }`
	nginxApp    = `location /app { include proxy_params; proxy_pass http://127.0.0.1:9000; }`
	nginxLocal  = `location = /internal { allow 127.0.0.1; deny all; }`
	apacheApp   = "ProxyPass /app http://127.0.0.1:9000/\n"
	apacheForce = "RewriteEngine On\nRewriteCond %{HTTPS} off\nRewriteRule ^/?login https://%{HTTP_HOST}%{REQUEST_URI} [R,L]\n"
	localProxy  = "[proxy]\ntrusted_proxies = ['127.0.0.1']"
	remoteProxy = "[proxy]\ntrusted_proxies = ['203.0.113.200']"

	// These scripts make the edits of release 2.0.
	nginxEditOf20 = `sed -i -E 's/\$(scheme|https)\b/$public_\1/; s/\$server_port/$public_port/' proxy_params fastcgi.conf sites-enabled/site.conf
sed -i '$i set_real_ip_from 127.0.0.1; real_ip_header X-Forwarded-For;' sites-enabled/site.conf
sed -i '/sites-enabled/a map $realip_remote_addr $agent_scheme { 127.0.0.1 $http_x_forwarded_proto; }\
map $agent_scheme $public_scheme { default $scheme; http http; https https; } map $public_scheme $public_https { https on; }\
map $agent_scheme $public_port { default $server_port; http 80; https 443; }' nginx.conf`
	apacheEditOf20 = `cat >>ports.conf <<'END'
<IfModule !remoteip_module>
LoadModule remoteip_module /usr/lib/apache2/modules/mod_remoteip.so
</IfModule>
RemoteIPHeader X-Forwarded-For
RemoteIPInternalProxy 127.0.0.1
SetEnvIfExpr "%{CONN_REMOTE_ADDR} in {'127.0.0.1'} && req_novary('X-Forwarded-Proto') == 'https'" HTTPS=on
END`
)

var (
	seenByPHP   = map[string]string{"/whoami.php": "203.0.113.9 on"}
	seenByNginx = map[string]string{"/whoami.php": "203.0.113.9 on", "/app": "https example.com"}
)

var nginxSites = []trialSite{
	{name: "PHP and an application", rules: nginxPHP + nginxApp, bodies: seenByNginx},
	{name: "local pages", rules: nginxLocal + `location /admin/ { allow 127.0.0.1; allow 203.0.113.64/26; deny all; } location ~ \.sql$ { deny all; }`},
	{name: "a script for cron", rules: `location = /cron.php { allow 127.0.0.1; deny all; include fastcgi.conf; fastcgi_pass unix:/run/php/site.sock; }`, hasCron: true},
	{name: "a hidden page", rules: `location /internal { if ($remote_addr != 127.0.0.1) { return 404; } }`},
	{name: "an office's site", rules: `allow 127.0.0.1; allow 203.0.113.64/26; deny all;`},
	{name: "a password for others", rules: `satisfy any; allow 127.0.0.1; deny all; auth_basic x; auth_basic_user_file /var/www/users;`},
	{name: "a flaky page", rules: nginxPHP + `location = /flaky.php { include fastcgi.conf; fastcgi_pass unix:/run/php/site.sock; }`},
	{
		name: "a rate limit", rules: `location /shop/ { limit_req zone=a; }`,
		prepare: `echo 'limit_req_zone $binary_remote_addr zone=a:1m rate=2r/s;' >conf.d/limit.conf`,
	},
	{name: "a page for another port", rules: `listen 127.0.0.1:9001; location = /internal { if ($server_port = 8080) { return 403; } }`},
	{name: "a login over HTTPS", rules: `location /login { if ($scheme = http) { return 301 https://$host$uri; } }`, https: map[string]string{"/login": "200"}},
	{name: "a target in a variable", rules: `location /app { set $to $scheme://127.0.0.1:9000; proxy_pass $to; }`},
	{name: "a proxy on the host", rules: nginxLocal, agent: localProxy},
	{
		name: "edited by 2.0", rules: nginxPHP + nginxApp + nginxLocal, prepare: nginxEditOf20, isDone: true, bodies: seenByNginx,
		later: `sed -i '$i location = /login { if ($public_port = 8080) { return 403; } }' sites-enabled/site.conf`, finding: "shows visitors http://example.com/login",
	},
	{name: "closed later", later: `sed -i '$i allow 127.0.0.1; deny all;' sites-enabled/site.conf`, finding: "only this host gets http://example.com/"},
	{name: "edit lost later", rules: nginxLocal, later: `sed -i /real_ip/d sites-enabled/site.conf`, finding: "/internal.*run: backhand setup --origin"},
	{
		name: "broken over HTTPS later", rules: nginxPHP, finding: "https://example.com/app gives 502",
		later: `sed -i '$i location /app { proxy_pass $public_scheme://127.0.0.1:9000; }' sites-enabled/site.conf`,
	},
	{name: "moved", move: true, rules: nginxPHP + nginxApp + nginxLocal, bodies: seenByNginx},
	{name: "moved with a rule for port 80", move: true, rules: `location /login { if ($server_port = 80) { return 301 https://$host$uri; } }`, https: map[string]string{"/login": "200"}},

	{name: "only for its proxy", rules: `allow 127.0.0.1; deny all;`, refusal: "visitors lose http://example.com/,"},
	{name: "only for proxies in its network", rules: `allow 127.0.0.1; allow 10.58.4.0/24; deny all;`, refusal: "visitors lose http://example.com/,"},
	{
		name: "an application only for its proxy", refusal: "visitors lose http://example.com/shop/,",
		rules: `location = / { return 302 http://$host/shop/; } location /shop/ { allow 127.0.0.1; deny all; }`,
	},
	{name: "a port in a variable", rules: `location = /internal { set $p $server_port; if ($p = 8080) { return 403; } }`, refusal: "visitors gain http://example.com/internal"},
	{name: "a page for a TLS port", rules: `location ~ ^/admin/.+\.html$ { if ($https = "") { return 403; } }`, refusal: "visitors gain https://example.com/admin/x.html"},
	{name: "a page for plain HTTP", rules: `location /login { if ($scheme = https) { return 404; } }`, refusal: "visitors lose https://example.com/login"},
	{name: "a trusted proxy in an admitted network", rules: `location = /internal { allow 203.0.113.200; deny all; }`, agent: remoteProxy, refusal: "the proxy 203.0.113.200"},
	{name: "moved onto a rule's port", move: true, rules: `location /login { if ($server_port = 8080) { return 403; } }`, refusal: "visitors lose http://example.com/login"},
}

var apacheSites = []trialSite{
	{name: "PHP", bodies: seenByPHP, later: "cat >/var/www/site/.htaccess <<'END'\n" + apacheForce + "END", finding: "redirects http://example.com/login to HTTPS"},
	{name: "an application", rules: apacheApp, bodies: map[string]string{"/app": "https example.com"}},
	{name: "local pages", rules: "<Directory /var/www/site/admin>\nRequire ip 127.0.0.1 203.0.113.64/26\n</Directory>\n<Files *.sql>\nRequire local\n</Files>"},
	{name: "a script for cron", rules: "<Files cron.php>\nRequire local\n</Files>", hasCron: true},
	{name: "a local directory in .htaccess", prepare: "echo 'Require local' >/var/www/site/admin/.htaccess"},
	{name: "an office's site", rules: "<Location />\nRequire local\nRequire ip 203.0.113.64/26\n</Location>"},
	{name: "a list of proxies", prepare: `a2enmod -q remoteip; printf 'RemoteIPHeader X-Forwarded-For\nRemoteIPTrustedProxyList /var/www/cdn\n' >conf-enabled/cdn.conf`},
	{name: "a proxy on the host", agent: localProxy},
	{name: "a login over HTTPS", rules: strings.Replace(apacheForce, "{HTTPS} off", "{HTTP:X-Forwarded-Proto} !=https", 1), https: map[string]string{"/login": "200"}},
	{name: "edited by 2.0", prepare: apacheEditOf20, isDone: true, bodies: seenByPHP},
	{name: "moved", move: true, rules: apacheApp + "<Location /internal>\nRequire local\n</Location>", bodies: seenByPHP},

	{name: "only for its proxy", rules: "<Location />\nRequire local\n</Location>", refusal: "visitors lose http://example.com/,"},
	{name: "only for its proxy in .htaccess", prepare: "echo 'Require ip 127.0.0.1' >/var/www/site/.htaccess", refusal: "visitors lose http://example.com/,"},
	{name: "a redirect that ignores the agent", rules: apacheForce, refusal: "redirects http://example.com/login to HTTPS"},
	{
		name: "such a redirect for a query", refusal: "redirects http://example.com/login?do=in to HTTPS",
		rules: strings.Replace(apacheForce, "RewriteRule", "RewriteCond %{QUERY_STRING} do=(in|out)\nRewriteRule", 1),
	},
	{name: "a page for a TLS port", rules: "<Location /internal>\nRequire env HTTPS\n</Location>", refusal: "visitors gain https://example.com/internal"},
	{
		name: "a proxy that cannot name private visitors", refusal: "visitors gain http://example.com/server-status",
		prepare: `a2enmod -q remoteip; printf 'RemoteIPHeader X-Forwarded-For\nRemoteIPTrustedProxy 127.0.0.1\n' >conf-enabled/cdn.conf`,
	},
}

// TestSetupKeepsVisitorsPages compares what visitors get from a web server with what they get
// through the agent after setup. If setup refuses, nothing may have changed.
func TestSetupKeepsVisitorsPages(t *testing.T) {
	lab.Need(t, "root", "ip", "nft", "curl", "nginx", "apache2", "php", "php-fpm")
	lab.Lock(t)
	script, err := os.ReadFile("testdata/host/pages.sh")
	if err != nil {
		t.Fatal(err)
	}
	l := lab.New(t, 2)
	testAll := func(n int, server string, sites []trialSite) func(*testing.T) {
		return func(t *testing.T) {
			host := startScratchHost(t, l.Host(n), "www", server)
			host.run(string(script))
			for _, site := range sites {
				t.Run(site.name, func(t *testing.T) {
					h := *host
					h.t = t
					site.test(&h)
				})
			}
		}
	}
	runConcurrently(t, map[string]func(*testing.T){"nginx": testAll(1, "nginx", nginxSites), "Apache": testAll(2, "apache2", apacheSites)})
}

// start runs the site on a host without an agent, and returns its port.
func (s trialSite) start(h *scratchHost) (port string) {
	port = "8080"
	if s.move {
		port = "80"
	}
	text := "server {\nlisten %s;\nserver_name example.com;\nroot /var/www/site;\n%s\n}"
	prepare, start := s.prepare, "nginx"
	if h.server == "apache2" {
		text = "<VirtualHost *:%s>\nServerName example.com\nDocumentRoot /var/www/site\n<Directory /var/www/site>\nAllowOverride All\n</Directory>\n%s\n</VirtualHost>"
		prepare, start = "echo Listen "+port+" >ports.conf\n"+prepare, "apache2ctl start"
	}
	h.t.Cleanup(func() {
		h.run(fmt.Sprintf(`systemctl disable --now backhand.service; kill $(cat /run/nginx.pid /run/apache2/apache2.pid 2>/dev/null)
			for _ in {1..600}; do ss -Hltn | grep -qE ':(80|8080) ' || break; sleep 0.1; done
			rm -rf /etc/backhand /var/lib/backhand /etc/%s; cp -a /root/%[1]s /etc; find /var/www/site -name .htaccess -delete`, h.server))
	})
	h.run(fmt.Sprintf("cd /etc/%s; cat >sites-enabled/site.conf <<'END'\n%s\nEND\n%s\n%s", h.server, fmt.Sprintf(text, port, s.rules), prepare, start))
	h.run("mkdir -p /etc/backhand/conf.d; cat >/etc/backhand/conf.d/test.toml <<'END'\n" + s.agent + "\nEND")
	h.run("for _ in {1..600}; do curl -so /dev/null 127.0.0.1:" + port + " && exit; sleep 0.1; done; false")
	return port
}

// visitPages returns the statuses of the site's pages, on a line for each visitor and page. With a
// proxy, the requests come from it.
func visitPages(h *scratchHost, port, proxy string) string {
	return h.run(fmt.Sprintf(`proxy=%s; for visitor in 203.0.113.9 203.0.113.77; do
		for path in / /internal /login /admin/users.html /shop/ /data.sql /whoami.php /app /server-status /none; do
			curl -s -m 20 -o /tmp/page --retry 5 --retry-delay 1 --interface ${proxy:-$visitor} ${proxy:+-H X-Forwarded-For:$visitor} \
				-H Host:example.com -w "$visitor $path %%{http_code}\n" %v:%s$path || true
		done; done`, proxy, h.Addr, port))
}

func (s trialSite) test(h *scratchHost) {
	t, port := h.t, s.start(h)
	expect := func(what, got, want string) {
		t.Helper()
		if got != want {
			t.Errorf("%s: got\n%s\nwant\n%s", what, got, want)
		}
	}
	command := "backhand setup --origin 8080 --balancer --start --peer " + h.Addr.String()
	if s.move {
		command += " --move"
	}
	direct := visitPages(h, port, "")
	if !strings.Contains(direct, "/ ") || strings.Contains(direct, " 000\n") {
		t.Fatalf("the site does not respond:\n%s", direct)
	}
	if s.refusal != "" {
		proxied := visitPages(h, port, "127.0.0.1")
		h.expectUnchanged(command, "", s.refusal)
		expect("visitors of the server", visitPages(h, port, ""), direct)
		expect("visitors of its old proxy", visitPages(h, port, "127.0.0.1"), proxied)
		return
	}

	h.run("rm -rf /root/before; cp -a /etc/" + h.server + " /root/before")
	out := h.run(command)
	if lines := strings.Count(out, "\n"); strings.Contains(out, "FAIL") || (s.move && lines > 40) || strings.Count(out, "\nNext, ") != 1 {
		t.Errorf("want no failed check, one next step, and at most 40 lines for a move:\n%s", out)
	}
	h.run(`printf '[[listen]]\naddress = ":8443"\nbehind_tls = true\n' >/etc/backhand/conf.d/tls.toml; backhand reload`)
	lab.Eventually(t, time.Minute, func() error {
		_, err := h.tryRun("curl -fs 127.0.0.1/backhand/ready", "")
		return err
	})
	if s.hasCron {
		h.run("backhand doctor --for 1s || true")
		runs := h.run("cat /var/www/runs; curl -s -H Host:example.com 127.0.0.1:8080/cron.php; echo +; cat /var/www/runs")
		if strings.Join(strings.Fields(runs), "") != "+x" || !strings.Contains(out, "example.com/cron.php") {
			t.Errorf("the script's runs are %q after this output:\n%s", runs, out)
		}
	}
	expect("visitors over HTTP", visitPages(h, "80", ""), direct)
	if s.agent == localProxy {
		expect("visitors of the proxy", visitPages(h, "80", "127.0.0.1"), direct)
	}
	for path, status := range s.https {
		direct = regexp.MustCompile(" "+path+` \d+`).ReplaceAllString(direct, " "+path+" "+status)
	}
	expect("visitors over HTTPS", visitPages(h, "8443", ""), direct)
	for path, want := range s.bodies {
		expect(path, h.run(fmt.Sprintf("curl -s --interface 203.0.113.9 -H Host:example.com %v:8443%s", h.Addr, path)), want)
	}
	s.checkFiles(h)
	if s.later != "" {
		h.run(fmt.Sprintf("cd /etc/%s\n%s\nsystemctl reload-or-restart %[1]s.service", h.server, s.later))
		lab.Eventually(t, time.Minute, func() error {
			out, err := h.tryRun("backhand doctor --for 1s", "")
			if err == nil || !regexp.MustCompile("FAIL +visitor .*"+s.finding).MatchString(out) {
				return fmt.Errorf("doctor does not report %q:\n%s", s.finding, out)
			}
			return nil
		})
	}
}

// checkFiles requires that setup has edited only the site and the ports that move, that the server
// accepts its files if any one of them is restored, and that a second run changes nothing.
func (s trialSite) checkFiles(h *scratchHost) {
	test := map[string]string{"nginx": "nginx -t", "apache2": "apache2ctl -t"}[h.server]
	edited := h.run(fmt.Sprintf(`cd /root/before; for file in $(find . -type f); do
		now=/etc/%s/$file; cmp -s $file $now && continue
		echo $file; cp $now /tmp/edited; cp $file $now; %s 2>/tmp/said || { cat /tmp/said; false; }; cp /tmp/edited $now
	done`, h.server, test))
	for file := range strings.FieldsSeq(edited) {
		if s.isDone || (file != "./sites-enabled/site.conf" && !(s.move && file == "./ports.conf")) {
			h.t.Errorf("setup has edited %s", file)
		}
	}
	if out := h.run("backhand setup --origin 8080 --farm web"); !strings.Contains(out, "already has these settings") {
		h.t.Errorf("a second run prints:\n%s", out)
	}
}
