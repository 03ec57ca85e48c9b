package convert

import (
	"regexp"
	"strings"
	"testing"
)

func TestErrorPagesAndCompression(t *testing.T) {
	const pass = " location / { proxy_pass http://10.0.0.1; }"
	checkConversions(t, []conversionCase{
		{
			nginxServerBlock("gzip on; gzip_types text/css; gzip_min_length 256; gzip_vary on;" + pass),
			`compress = ["gzip"]...compress_types = ["text/css", "text/html"]...compress_min_size = "256B"`, "NOT CONVERTED",
		},
		{nginxServerBlock("gzip on; location / { gzip off; proxy_pass http://10.0.0.1; }"), "NOT NEEDED", "compress ="},
		{
			nginxServerBlock("error_page 502 503 /e.html; proxy_intercept_errors on; location = /e.html { root /www; internal; }" + pass),
			`error_pages.502 = "/www/e.html"...error_pages.503 = "/www/e.html"...intercept_errors = true`, "NOT CONVERTED",
		},
		{
			nginxServerBlock("error_page 503 /e/m.html; location /e/ { alias /pages/; } location / { return 503; }"),
			`answer = 503...error_pages.503 = "/pages/m.html"`, "NOT CONVERTED",
		},
		{nginxServerBlock("root /www; error_page 502 /e.html;" + pass), "NOT CONVERTED...must be a static file", "error_pages.502"},
		{nginxServerBlock("error_page 502 /e/a.php; location /e/ { root /www; }" + pass), "must be a static file", "error_pages.502"},
		{nginxServerBlock("error_page 502 =200 /e/a; location /e/ { root /www; }" + pass), "cannot change the status", "error_pages.502"},
		{
			haproxyListenConfig("errorfile 503 /e/503.http\ncompression algo gzip\ncompression type text/ application/json"),
			`error_pages.503 = "/e/503.http"...compress = ["gzip"]...["application/json", "text/*"]`, "NOT CONVERTED",
		},
		{
			"http-errors e\nerrorfile 503 /e/503.http\n" + haproxyListenConfig("errorfiles e"),
			`error_pages.503 = "/e/503.http"`, "NOT CONVERTED",
		},
		{
			"DocumentRoot /www\nProxyPass /e/ !\n" + apacheProxyConfig("ErrorDocument 503 /e/a.html\nProxyErrorOverride On\nAddOutputFilterByType DEFLATE text/html"),
			`error_pages.503 = "/www/e/a.html"...intercept_errors = true...compress_types = ["text/html"]`, "NOT CONVERTED",
		},
		{
			haproxyListenConfig("errorfile 502 /502.http\nerrorfile 503 /503.http\nerrorfile 504 /504.http"),
			`error_pages.504 = "/504.http"...error_pages.502 = "/503.http"...get the page for 503 instead`, `= "/502.http"`,
		},
		{
			"DocumentRoot /www\nProxyPass /e/ !\n" + apacheProxyConfig("ErrorDocument 503 /e/a.html"),
			`error_pages.502 = "/www/e/a.html"...error_pages.504 = "/www/e/a.html"`, "NOT CONVERTED",
		},
		{nginxServerBlock("error_page 502 /e/a; location /e/ { root /www; }" + pass), `error_pages.503 = "/www/e/a"`, "NOT CONVERTED"},
		{
			nginxServerBlock("error_page 502 /e/a; proxy_intercept_errors on; location /e/ { root /www; }" + pass),
			"error_pages.502", "error_pages.503",
		},
		{apacheProxyConfig("ErrorDocument 503 \"Sorry\""), "NOT CONVERTED...must be a static file", "error_pages.503"},
		{
			nginxServerBlock("error_page 502 404 /e/a; proxy_intercept_errors on; location /e/ { root /www; }" + pass),
			"intercept_errors = [404, 502]", "DIFFERENCE",
		},
		{
			"DocumentRoot /www\nProxyPass /e/ !\n" + apacheProxyConfig("ErrorDocument 404 /e/a\nErrorDocument 500 /e/a\nProxyErrorOverride On 403 500"),
			"intercept_errors = [500]", "NOT CONVERTED",
		},
		{
			haproxyListenConfig("errorfile 404 /a\nhttp-response return status 404 default-errorfiles if { status 404 }"),
			"intercept_errors = [404]", "CLOSED",
		},
		{haproxyListenConfig("http-response return status 404 default-errorfiles if { status 404 }"), "CLOSED", "intercept_errors ="},
		{haproxyListenConfig("http-response return status 404 errorfile /a if { status 403 }"), "CLOSED", "intercept_errors ="},
	})
}

// conversionCase is a source configuration (text) with a string that the converted configuration
// must contain (want) and one that it must not (unwanted). In want, "..." matches any text.
type conversionCase struct{ text, want, unwanted string }

func checkConversions(t *testing.T, cases []conversionCase) {
	t.Helper()
	for _, c := range cases {
		r, err := convertText("f", c.text)
		if err != nil {
			t.Errorf("%s: %v", c.text, err)
			continue
		}
		want := regexp.MustCompile("(?s)" + strings.ReplaceAll(regexp.QuoteMeta(c.want), `\.\.\.`, ".*"))
		if !want.MatchString(r.TOML) || strings.Contains(r.TOML, c.unwanted) {
			t.Errorf("want %s and no %s in\n%s", c.want, c.unwanted, r.TOML)
		}
	}
}
