package convert

import (
	"strings"
	"testing"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
)

func TestUnknownValuesNeverOpenADenial(t *testing.T) {
	t.Setenv("V", "ignored")
	const deny = `http-request deny if { hdr(host) -i "$V" }`
	const pass = " proxy_pass http://$a;"
	location := func(text string) string { return nginxServerBlock("location / { " + text + " }") }
	for _, text := range []string{
		haproxyListenConfig(deny),
		"global\npresetenv V a\n" + haproxyListenConfig(deny),
		"global\nsetenv V \"$W\"\n" + haproxyListenConfig(deny),
		"global\nsetenv V a\nsetenv \"$W\" b\n" + haproxyListenConfig(deny),
		"global\n.if defined(W)\nsetenv V a\n.endif\n" + haproxyListenConfig(deny),
		"global\nsetenv V a\n" + strings.Repeat("setenv V \"$V$V\"\n", 64) + haproxyListenConfig(deny),
		haproxyListenConfig(deny + "\nglobal\nsetenv V a"),
		haproxyListenConfig(`http-request deny if { path /"${V-a}" }`),
		haproxyListenConfig(`http-request deny if { path "${V[*]}" }`),
		haproxyListenConfig(`http-request deny if { path /a } "$V" { path /b }`),
		haproxyListenConfig(`http-request deny "$V" if { path /a }`),
		haproxyListenConfig(`http-request redirect location "$V"`),
		haproxyListenConfig(`http-request del-header "$V"`),
		haproxyListenConfig(`http-request "$V"`),
		haproxyListenConfig(`tcp-request "$V" reject`),
		haproxyListenConfig(`"${V[*]}"`),
		haproxyListenConfig("acl x path /a\nacl \"$V\" path /b\nhttp-request deny if x"),
		haproxyListenConfig("acl x path \"$V\"\nhttp-request deny if x"),
		haproxyListenConfig("http-request allow \"${V[*]}\"\nhttp-request deny"),
		haproxyListenConfig("http-request allow if !{ path \"$V\" }\nhttp-request deny"),
		haproxyListenConfig(`bind :443 ssl crt /c ca-file /a verify "${V-none}"`),
		haproxyListenConfig(".if 0\n.elif feature(X)\nhttp-request allow\n.endif\nhttp-request deny"),
		haproxyListenConfig(".if defined(V)\nbackend unused\n.endif\nhttp-request deny"),
		"backend unused\n.if defined(V)\n" + haproxyListenConfig(".endif"),
		"defaults d\nhttp-request deny\nlisten a from \"$V\"\nmode http\nbind :80\nserver s 10.0.0.1:80",

		location("set $a 10.0.0.1; if ($arg_b) { set $A 10.0.0.2; }" + pass),
		location("if ($arg_b) { set $a 10.0.0.1; }" + pass),
		location("if ($arg_b) { break; } set $a 10.0.0.1;" + pass),
		location("set $a 10.0.0.1; limit_except GET { allow all; }" + pass),
		location("set $a 10.0.0.1; location /b {" + pass + " }"),
		location("set $a 10.0.0.1; set_by_lua_block $b { ngx.var.a = 1 }" + pass),
		location("set $a 10.0.0.1; if ($uri ~ (?<a>.*)) { }" + pass),
		location("set $a $arg_b;" + pass),
		location("set $a 10.0.0.1; rewrite ^/a/(.*) /$1 break; proxy_pass http://$a/b;"),
		location("set $a _uri; proxy_pass http://10.0.0.1$request$a;"),
		nginxServerBlock("location / { auth_request /b; set $a 10.0.0.1;" + pass + " }\n" +
			"location = /b { internal; set $a 10.0.0.2;" + pass + " }"),
		nginxProxyConfig(`if ($a = "") { return 403; } set $a 1;`),
		nginxProxyConfig("set $a 0; if ($arg_b) { set $a 1; } if ($a) { return 403; }"),
		nginxProxyConfig("set $a 1; if ($a) { return 403; }"),
		nginxProxyConfig("set $arg_a $arg_b; if ($arg_a) { return 403; }"),
		"map $uri $http_bad { /a 1; }\n" + nginxProxyConfig("if ($http_bad) { return 403; }"),
		nginxProxyConfig("if ($ssl_protocol = TLSv1.2) { return 403; }"),

		apacheProxyConfig("RewriteEngine on\nRewriteCond %{HTTP_HOST} =${V}\nRewriteRule ${W} - [F]"),
		apacheProxyConfig("<Proxy http://${V}/>\nRequire all denied\n</Proxy>"),
		"ProxyPass /${V} !\n" + apacheProxyConfig(""),
	} {
		if r, err := convertText("f", text); err != nil {
			t.Errorf("%v in\n%s", err, text)
		} else if servedRoutes(t, r) != 0 {
			t.Errorf("%s\nis served by\n%s", text, r.TOML)
		}
	}
}

func TestVariablesCloseNoMoreThanNecessary(t *testing.T) {
	auth := func(service string) string {
		return nginxServerBlock("location / { auth_request /auth/x; " + nginxPass + " }\n" +
			"location /auth/ { internal; " + service + " }")
	}
	checkConversions(t, []conversionCase{
		{haproxyListenConfig(`http-request deny if { path /a } !{ src "$V" }`), `path == "/a"...farm = ...$V depends`, "client in"},
		{haproxyListenConfig("stats uri /s\"$V\"\nstats auth \"$W\""), "`^/s`...farm = ", "closes listen"},
		{haproxyListenConfig(`http-request set-header X "$V"`), `"X" = ""...$V depends`, "CLOSED"},
		{haproxyListenConfig(`server t "$V":80`), "farm = ...$V depends", "$${"},
		{haproxyListenConfig(`log "$V" local0`), "farm = ", "NOT CONVERTED"},
		{haproxyListenConfig(`bind ":${V-81}"`), `":81"...their defaults`, "CLOSED"},
		{haproxyListenConfig(`bind "${V-0.0.0.0}:81"`), "$V depends", `":81"`},
		{"global\npresetenv V 10.0.0.2\n" + haproxyListenConfig("server t $V:80"), "http://10.0.0.2...their defaults", "CLOSED"},
		{"global\n.if feature(X)\nnbthread 2\n.endif\n" + haproxyListenConfig(""), "farm = ", "CLOSED"},
		{haproxyListenConfig(`http-request deny if { hdr(a) b\tc }`), `(b\tc)`, "CLOSED"},
		{haproxyListenConfig("server t 10.0.0.2:80 check\n" + `option httpchk GET / HTTP/1.1\r\nHost:\ a\r\nB:\ c`), `check_host = "a"`, "CLOSED"},

		{nginxProxyConfig(`if ($http_a = "b\tc") { return 403; }`), `== "b\tc"`, "CLOSED"},
		{nginxProxyConfig(`if ($ssl_protocol = "") { return 403; }`), `'scheme == "http"'`, "CLOSED"},
		{nginxProxyConfig(`if ($ssl_protocol) { return 403; }`), `'scheme == "https"'`, "CLOSED"},
		{nginxProxyConfig(`if ($ssl_protocol = "") { rewrite ^ https://$host$request_uri? permanent; }`), `"https://{host}{uri}"`, "CLOSED"},
		{nginxServerBlock("set $a 10.0.0.1; location / { proxy_pass http://$a; }"), `"http://10.0.0.1"`, "NOT CONVERTED"},
		{auth(authServicePass + "proxy_cache off;"), `/verifyx"`, "NOT CONVERTED"},
		{auth("resolver 10.0.0.3; set $a 10.0.0.2; proxy_pass http://$a/verify;"), `/verify"`, "CLOSED"},
		{auth(authServicePass + "set $args a=b;"), "CLOSED", "forward_auth.url"},

		{"Listen 80\nDocumentRoot /www\nRewriteEngine on\nRewriteCond %{HTTP_HOST} ${V}\nRewriteRule ^/a - [F]", "path matches `^/a`...answer = 403...farm = ", "host matches"},
	})
}

// variableSources must convert exactly. Their paths and hosts are those of generator.request.
var variableSources = map[string]string{
	"haproxy": `global
	setenv HOSTS "x.two.test www.other"
	setenv PORT 9002
	unsetenv NONE
listen a
	mode http
	bind :80,:81
	acl open path_beg /a/b/c "$NONE" /a/b
	http-request allow if open
	http-request deny if { path_beg /"a"/'b' /\x61b }
	http-request deny deny_status 410 if { hdr(host) "${HOSTS[*]}" }
.if defined(NONE)
	http-request allow
.elif streq("$PORT",9002)
	http-request de"ny" if { path_reg '\.php$' "${NONE-/x}\$" }
.endif
	server s 127.0.0.1:$PORT
`,
	"nginx": `daemon off; pid nginx.pid; events {}
http {
	access_log off;
	upstream pool { server 127.0.0.1:9004; }
	server {
		listen 80; listen 81;
		set $ip 127.0.0.1; set $down 0; set $bot BadBot;
		if ($down) { return 503; }
		if ($ssl_protocol != "") { return 404; }
		if ($http_user_agent = $bot) { return 403; }
		location / { set $app "http://${IP}:9001"; proxy_pass $app; proxy_set_header X-Note $bot; }
		location /a/ { set $app $ip:9002; proxy_pass http://$app/v/; }
		location /a/b/ { set $app pool; rewrite ^/a/(.*)$ /$1 break; proxy_pass http://$app; }
		location /ab/ { proxy_pass http://$ip:9003/v$request_uri; }
		location /b/ { proxy_pass http://$ip:9003/; }
		location /b/a/ { if ($ssl_protocol = "") { return 301 https://$ip$request_uri; } }
		location ~ "\\.php$" { if ($bot ~* ^bad) { return 410; } }
	}
}`,
	"apache": `ServerName main.test
PidFile httpd.pid
ErrorLog error.log
Listen 80
Listen 81
RewriteEngine on
RewriteRule \\.git - [G]
ProxyPass / http://127.0.0.1:9001/
<LocationMatch "\\.php$">
Require all denied
</LocationMatch>
`,
}

func TestVariablesAndEscapesBehaveLikeOriginalServers(t *testing.T) {
	lab.Need(t, "root", "ip", "nft", "nginx", "haproxy", "apache2")
	agent, l := agenttest.BuildAgent(t), lab.New(t, 4)
	for port := 9001; port <= 9004; port++ {
		startEchoServer(t, l.Host(1), port)
		startEchoServer(t, l.Host(4), port)
	}
	for program, text := range variableSources {
		t.Run(program, func(t *testing.T) {
			if !compareWithProgram(t, l, agent, program, text, newGenerator(1)) {
				t.Error("the conversion is not exact")
			}
		})
	}
}
