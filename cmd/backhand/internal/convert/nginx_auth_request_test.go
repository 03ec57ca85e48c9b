package convert

import (
	"strings"
	"testing"
)

func convertWithAuth(t *testing.T, protected, service, more string) string {
	t.Helper()
	r, err := convertText("f", nginxServerBlock("location / { auth_request /auth; proxy_pass http://10.0.0.1; "+protected+" }\n"+
		"location = /auth { internal; "+service+" }\n"+more))
	if err != nil {
		t.Fatal(err)
	}
	return r.TOML
}

const authServicePass = "proxy_pass http://10.0.0.2:4180/verify; "

func TestAuthRequestIsConverted(t *testing.T) {
	const identity = `auth_request_set $user $upstream_http_remote_user; proxy_set_header Remote-User $user;
		auth_request_set $mail $upstream_http_x_auth_request_email; proxy_set_header X-Email $mail;
		auth_request_set $cookie $upstream_http_set_cookie; add_header Set-Cookie $cookie;`
	const service = authServicePass + `proxy_pass_request_body off; proxy_set_header Content-Length "";
		proxy_set_header X-Original-URI $request_uri;`
	for page, login := range map[string]string{
		"=403 /oauth2/sign_in": "/oauth2/sign_in?rd={uri}",
		"= @login":             "https://login.test/?rd={scheme}://{host}{uri}",
		"=302 https://login.test/?to=$request_uri": "https://login.test/?to={uri}",
	} {
		got := convertWithAuth(t, identity+"error_page 401 "+page+";", service,
			"location @login { return 302 https://login.test/?rd=$scheme://$host$request_uri; }")
		for _, want := range []string{
			`forward_auth.url = "http://at-10-0-0-2-4180/verify"`, `forward_auth.login = "` + login + `"`,
			`forward_auth.request_headers."X-Original-URI" = "{uri}"`, `"Remote-User",`, `"X-Auth-Request-Email",`,
			`request_headers."X-Email" = "{header.X-Auth-Request-Email}"`,
		} {
			if !strings.Contains(got, want) {
				t.Fatalf("want %s in\n%s", want, got)
			}
		}
		if strings.Contains(got, "CLOSED") || (page == "= @login" && strings.Contains(got, "NOT CONVERTED")) {
			t.Errorf("it is not converted completely:\n%s", got)
		}
	}
}

func TestUntranslatableAuthRequestStaysClosed(t *testing.T) {
	const copiesHost = "auth_request_set $h $upstream_http_host; proxy_set_header X-Host $h;"
	for _, tc := range []struct{ protected, service string }{
		{"", "return 204;"},
		{"", "proxy_pass http://$service;"},
		{"", authServicePass + "if ($arg_a) { return 403; }"},
		{"", authServicePass + "proxy_method POST;"},
		{"", authServicePass + "proxy_set_header X-Group $group;"},
		{"", authServicePass + "proxy_set_header Backhand-Hop a;"},
		{copiesHost, authServicePass},
	} {
		got := convertWithAuth(t, tc.protected, tc.service, "")
		if !strings.Contains(got, "CLOSED WITH 403") || strings.Contains(got, "\nfarm = ") {
			t.Errorf("%v is not closed:\n%s", tc, got)
		}
	}
}
