package convert

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// generator writes random configurations. Hosts 2 and 3 of the lab are the clients, and ports 9001
// to 9004 on loopback are the backends.
type generator struct {
	*rand.Rand
	exotic bool // it may use directives that convert cannot translate exactly
}

func newGenerator(seed uint64) generator {
	return generator{rand.New(rand.NewPCG(seed, 0)), seed%4 == 0}
}

func (g generator) pick(choices ...string) string { return choices[g.IntN(len(choices))] }

// maybe returns text with a probability of 1/n, and "" otherwise.
func (g generator) maybe(n int, text string) string {
	if g.IntN(n) > 0 {
		return ""
	}
	return text
}

// The rare method occasionally returns one of the choices if g.exotic is set. Otherwise it returns
// "".
func (g generator) rare(choices ...string) string {
	if !g.exotic {
		return ""
	}
	return g.maybe(5, g.pick(choices...)+"\n")
}

func (g generator) repeat(most int, part func() string) string {
	var b strings.Builder
	for range g.IntN(most + 1) {
		b.WriteString(part())
	}
	return b.String()
}

func (g generator) backend() string { return fmt.Sprint("127.0.0.1:", 9001+g.IntN(4)) }
func (g generator) client() string {
	return g.pick("10.58.4.2", "10.58.4.3", "10.58.4.0/24", "192.0.2.0/24")
}

func (g generator) prefix() string {
	return g.pick("/a", "/a/", "/a/b", "/a/b/", "/a/b/c/", "/ab", "/b", "/b/", "/b/a/")
}

func (g generator) pattern() string {
	return g.pick(`\.php$`, `^/a/`, `/b`, `^/a/b/.*\.php$`, `/\.git`, `^/(a|b)/?$`, `/c/`, `^/b/a`)
}

// ports returns the ports on which a site listens: 80, 81 or both. Site 0 always has both.
func (g generator) ports(site int) []string {
	if site == 0 {
		return []string{"80", "81"}
	}
	return strings.Fields(g.pick("80", "81", "80 81"))
}

// replacement returns a random path to which a rewrite rule can map the given prefix.
func (g generator) replacement(prefix string) string {
	to := g.pick("/v", "/v/w", "/a")
	if g.exotic && g.IntN(4) == 0 {
		return g.pick("/", to, to+"/")
	}
	if strings.HasSuffix(prefix, "/") {
		return g.pick("/", to+"/")
	}
	return to
}

// request returns a random request in the form "METHOD HOST TARGET USER-AGENT".
func (g generator) request() string {
	path := g.pick("", "/a", "/a", "/a/b", "/a/b/c", "/ab", "/b", "/b/a", "/x") +
		g.pick("", "", "/", "/", "x", "/x", "/x.php", "/X.PHP", "/.git/x", "/x?q=1")
	return fmt.Sprint(g.pick("GET", "GET", "POST"), " ",
		g.pick("one.test", "two.test", "x.two.test", "www.other", "unknown"), " /",
		strings.TrimPrefix(path, "/"), " ", g.pick("curl", "curl", "websocket", "BadBot", "a,BadBot"))
}

func (g generator) nginx() string {
	text := "daemon off;\npid nginx.pid;\nevents {}\nhttp {\naccess_log off;\n" +
		"geo $inside { default 0; 10.58.4.2 1; }\n" + g.maybe(6, g.nginxAddresses())
	isDefault := g.IntN(4)
	for i := range 1 + g.IntN(3) {
		text += "server {\n"
		for _, port := range g.ports(i) {
			text += "listen " + port + map[bool]string{true: " default_server"}[i == isDefault] + ";\n"
		}
		text += "server_name " + g.pick("one.test", "two.test", ".two.test", "*.test", "www.*", `~^x\.`) + ";\n" +
			g.maybe(4, g.nginxAddresses()) + g.rare("auth_request /b/x;") +
			g.maybe(4, g.nginxRewrite()) + g.nginxLocations("", 0) +
			"location / {\n" + g.nginxContent("/", false) + "}\n}\n"
	}
	return text + "}\n"
}

func (g generator) nginxAddresses() string {
	return g.repeat(2, func() string { return g.pick("allow ", "deny ") + g.client() + ";\n" }) +
		g.pick("deny all;\n", "deny all;\n", "allow all;\n", "")
}

func (g generator) nginxRewrite() string {
	return g.rare("if ($inside = 0) { return 403; }", "rewrite ^/b/(.*)$ /a/$1 last;",
		"if ($request_uri ~ q=1) { return 302 /login; }") + g.pick(
		"if ($http_user_agent ~* ^badbot) { return 403; }\n",
		"if ($request_method = POST) { return 405; }\n",
		"if ($uri ~ "+g.pattern()+") { return 410; }\n",
		"rewrite ^/a/b/(.*)$ http://new.test/n/$1 permanent;\n")
}

func (g generator) nginxLocations(parent string, depth int) string {
	var seen []string
	return g.repeat(4-depth, func() string {
		kind, name := g.pick("", "", "", "^~", "=", "~", "~*"), g.prefix()
		if strings.HasPrefix(kind, "~") {
			name = g.pattern()
			if g.rare("lookbehind") != "" {
				name = g.pick(`^/a/(?!b)x`, `(?<!a)/x`)
			}
			return fmt.Sprintf("location %s %q {\n%s}\n", kind, name, g.nginxContent("", false))
		}
		key := strings.Trim(kind, "^~") + name
		if slices.Contains(seen, key) || !strings.HasPrefix(name, parent) {
			return ""
		}
		seen = append(seen, key)
		nested := ""
		if kind != "=" && depth < 2 {
			nested = g.maybe(2, g.nginxLocations(name, depth+1))
		}
		return "location " + kind + " " + name + " {\n" + g.nginxContent(name, kind == "=") + nested + "}\n"
	})
}

func (g generator) nginxContent(prefix string, exact bool) string {
	text := g.maybe(3, g.nginxAddresses()) + g.maybe(8, g.nginxRewrite()) + g.rare("internal;", "auth_request /b/x;")
	if g.IntN(10) == 0 {
		return text + g.maybe(4, "limit_except GET { deny all; }\n") + "return " + g.pick("204", "403", "404") + ";\n"
	}
	text += g.maybe(6, "limit_except GET {\n"+g.nginxAddresses()+"}\n")
	pass := "proxy_pass http://" + g.backend()
	replaceable := strings.HasSuffix(prefix, "/") || exact || (g.exotic && prefix != "")
	switch n := g.IntN(10); {
	case n < 3 && replaceable:
		return text + pass + g.replacement(prefix) + ";\n"
	case n == 3 && exact && !strings.HasSuffix(prefix, "/"):
		return text + pass + "/v/;\n"
	case n == 4:
		old, to := g.pick("/a/", "/a/b/", "/"), g.replacement("/")
		if old != "/" && to == "/" { // the same, with the slash in the capture
			return text + "rewrite ^" + strings.TrimSuffix(old, "/") + "(/.*)$ $1 break;\n" + pass + ";\n"
		}
		return text + "rewrite ^" + old + "(.*)$ " + to + "$1 break;\n" + pass + ";\n"
	case n == 5:
		return text + pass + g.pick("", "/v") + "$request_uri;\n"
	}
	return text + pass + ";\n"
}

func (g generator) apache() string {
	text := "ServerName main.test\nPidFile httpd.pid\nErrorLog error.log\nListen 80\nListen 81\n" +
		g.repeat(1, g.apacheSection)
	for i := range 1 + g.IntN(3) {
		text += "<VirtualHost *:" + strings.Join(g.ports(i), " *:") + ">\nServerName " +
			g.pick("one.test", "two.test", "three.test") + "\n" +
			g.maybe(2, "ServerAlias "+g.pick("*.two.test", "*.test", "www.*")+"\n") +
			"RewriteEngine On\n" + g.repeat(1, g.apacheRewrite) + g.maybe(4, g.apacheWebSocketRewrite())
		text += g.repeat(3, func() string {
			p := g.prefix()
			if g.IntN(6) == 0 {
				return "ProxyPass " + p + " !\nRedirect " + p + " http://new.test" + p + "\n"
			}
			return "ProxyPass " + p + " http://" + g.backend() + g.pick(p, g.replacement(p)) + "\n"
		})
		text += g.rare(`ProxyPassMatch \.php$ !`) + "ProxyPass / http://" + g.backend() + "/\n" +
			g.repeat(5, g.apacheSection) + "</VirtualHost>\n"
	}
	return text
}

func (g generator) apacheRewrite() string {
	return g.rare("RewriteCond %{TIME_YEAR} >2000\nRewriteRule ^/b - [F]", "RewriteRule ^/b/(.*) /a/$1 [PT]") +
		g.maybe(4, "RewriteRule ^/a/b - [L]\n") + g.pick("", "RewriteCond %{HTTP_USER_AGENT} ^badbot [NC]\n",
		"RewriteCond %{REMOTE_ADDR} !=10.58.4.2\n", "RewriteCond %{REQUEST_METHOD} POST [OR]\nRewriteCond %{QUERY_STRING} q=\n") +
		"RewriteRule " + g.pick(g.pattern()+" - [F]", g.pattern()+" - [G]", "^/b/(.*)$ http://new.test/n/$1 [R=301,L]") + "\n"
}

func (g generator) apacheWebSocketRewrite() string {
	rule := g.pick("^/(.*) URL/$1", "^/?(.*) URL/v/$1", "^/a/(.*)$ URL/$1", "^/a(.*) URL/a$1", "^(.*)$ URL$1",
		"^(/b/.*)$ URL$1", "/b URL%{REQUEST_URI}")
	return "RewriteCond %{HTTP:Upgrade} =websocket [NC]\nRewriteRule " +
		strings.Replace(rule, "URL", "ws://"+g.backend(), 1) + " [P,L]\n"
}

func (g generator) apacheSection() string {
	name, arg, _ := strings.Cut(g.pick("Location /", "Location "+g.prefix(), "Location "+g.prefix(),
		"Location "+g.prefix(), "LocationMatch "+g.pattern(), "LocationMatch "+g.pattern(), "Location /a/*",
		"Proxy *", "Proxy http://"+g.backend()+g.pick("", "/", "/a/", "/v*"), "Files x.php"), " ")
	if exotic := g.rare("Proxy */x", "ProxyMatch php", "LocationMatch ^/a/(?!b)x"); exotic != "" {
		name, arg, _ = strings.Cut(strings.TrimSpace(exotic), " ")
	}
	body := g.pick("Require all granted", "Require all granted", "Require all denied", "Require ip "+g.client(),
		"Require ip "+g.client()+"\nRequire ip "+g.client(), "Require ip "+g.client()+"\nRequire all granted",
		"RequestHeader set X-Note "+g.pick("one", "two"))
	if g.IntN(12) == 0 {
		body = g.pick("Order allow,deny\nAllow from all", "Order deny,allow\nDeny from all", "Order allow,deny")
	}
	return "<" + name + " " + arg + ">\n" + body + "\n" + g.rare(
		"<Limit POST>\nRequire ip 10.58.4.2\n</Limit>", "<If \"%{QUERY_STRING} == 'q=1'\">\nRequire all denied\n</If>",
		"RewriteEngine On\nRewriteRule x - [F]", "Deny from 10.58.4.3", "Require method GET",
		"Order deny,allow\nDeny from all\nAllow from "+g.client()) + "</" + name + ">\n"
}

func (g generator) haproxy() string {
	text := "global\ndefaults base\nmode http\ntimeout connect 30s\ntimeout client 30s\ntimeout server 30s\n" +
		"frontend www\nbind :80,:81\n" + g.haproxyACLs() + g.haproxyRules() +
		g.repeat(4, func() string { return "use_backend b" + g.pick("0", "1", "2") + g.haproxyCondition() }) +
		g.maybe(4, "redirect prefix http://new.test code 301"+g.haproxyCondition()) +
		g.maybe(4, "option forwardfor header X-Note\n") + "default_backend b0\n"
	for i := range 3 {
		text += fmt.Sprint("backend b", i, "\n", g.haproxyACLs(), g.maybe(2, g.haproxyRules()), "server ",
			g.pick("s", "app:1", "app01.production.eu-west-1.example.com"), " ", g.backend(), "\n")
	}
	return text
}

func (g generator) haproxyACLs() string {
	return "acl one " + g.haproxyTest() + "\nacl two " + g.haproxyTest() + "\n" + g.maybe(2, "acl two "+g.haproxyTest()+"\n")
}

func (g generator) haproxyRules() string {
	return g.repeat(3, func() string {
		action := g.pick("deny", "deny", "deny deny_status 405", "allow", "redirect location /login", "return status 410")
		if exotic := g.rare("set-path /a/x", "auth", "set-header User-Agent BadBot"); exotic != "" {
			action = strings.TrimSpace(exotic)
		}
		return "http-request " + action + g.haproxyCondition()
	})
}

func (g generator) haproxyTest() string {
	if exotic := g.rare("path_len gt 6", "url_sub q=1", "base_beg one.test/a"); exotic != "" {
		return strings.TrimSpace(exotic)
	}
	return g.pick("path_beg "+g.prefix(), "path_beg "+g.prefix()+" "+g.prefix(), "path "+g.prefix(), "path_end -i .php",
		"path_dir b", "path_reg "+strings.ReplaceAll(g.pattern(), `\.`, "[.]"), "src "+g.client(), "method POST",
		"hdr(host) -i one.test", "hdr_end(host) .two.test", "hdr_dom(host) two", "hdr(user-agent) BadBot",
		"hdr_beg(user-agent) -i bad", "urlp(q) 1")
}

func (g generator) haproxyCondition() string {
	term := func() string { return " " + g.maybe(5, "!") + g.pick("one", "two", "{ "+g.haproxyTest()+" }") }
	return g.pick(" if", " if", " if", " if", " unless") + term() + g.maybe(2, term()) + g.maybe(4, " or"+term()) + "\n"
}
