package convert

import "testing"

const nginxTLS = "listen 443 ssl; ssl_certificate /c; ssl_certificate_key /k; "

func TestVariablesThatChangeBehindTheAgent(t *testing.T) {
	const (
		difference = "CONVERTED WITH A DIFFERENCE..."
		scheme     = "proxy_set_header X-Forwarded-Proto $scheme; "
		app        = "location / { try_files $uri @app; } location @app { proxy_pass http://10.0.0.1; "
	)
	php := func(params string) string { return `location ~ \.php$ { fastcgi_pass unix:/s; ` + params + " }" }
	checkConversions(t, []conversionCase{
		{nginxServerBlock(nginxTLS + app + scheme + "}"), difference + "$http_x_forwarded_proto", "CLOSED"},
		{nginxServerBlock(nginxTLS + scheme + app + "} location /ws { proxy_pass http://10.0.0.1; }"), difference + "$scheme is", "CLOSED"},
		{nginxServerBlock(nginxTLS + php("fastcgi_param HTTPS $https if_not_empty;")), difference + "does not see HTTPS", "CLOSED"},
		{nginxServerBlock(nginxTLS + php("fastcgi_param DN ${ssl_client_s_dn};")), difference + "$ssl_client_s_dn is empty", "CLOSED"},
		{nginxServerBlock(php("fastcgi_param SERVER_PORT $server_port;")), difference + "$http_x_forwarded_port", "CLOSED"},
		{nginxServerBlock(nginxTLS + php("fastcgi_param HTTPS on;")), "LEFT TO", "DIFFERENCE"},
		{nginxServerBlock(app + scheme + "}"), "LEFT TO", "DIFFERENCE"},
		{nginxProxyConfig(scheme), "farm =", "behind the agent"},
	})
}

func TestReadTimeoutsBehindInternalRedirects(t *testing.T) {
	const (
		files = "location / { try_files $uri @app; } "
		root  = `path = "/"` + "\n" + `farm = "local"` + "\n"
	)
	checkConversions(t, []conversionCase{
		{nginxServerBlock(files + "location @app { proxy_pass http://10.0.0.1; proxy_read_timeout 300; }"), root + `response_head = "300s"`, "DIFFERENCE"},
		{nginxServerBlock(files + "location @app { uwsgi_pass 10.0.0.1:1; uwsgi_read_timeout 1h; }"), `response_idle = "3600s"`, "DIFFERENCE"},
		{nginxServerBlock(`location / { try_files $uri /index.php; } location ~ \.php$ { fastcgi_pass unix:/s; fastcgi_read_timeout 90; }`), root + `response_head = "90s"`, "DIFFERENCE"},
		{nginxServerBlock("location / { try_files $uri /app/x; } location /app/ { proxy_pass http://10.0.0.1; proxy_read_timeout 90; }"), root + `response_head = "90s"`, "CLOSED"},
		{nginxServerBlock(files + "location @app { proxy_pass http://10.0.0.1; proxy_read_timeout 5; }"), root, "response_head"},
		{nginxServerBlock("root /w; location /ws { proxy_pass http://10.0.0.1; proxy_read_timeout 90; }"), root, root + "response_head"},
	})
}
