package candidacy

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"backhand/gossip/node"
)

func pinName(req *Request, cookie string) string {
	return fmt.Sprintf("BACKHAND_%012x", req.pinID(cookie))
}

// pinsAfter reports whether a response with these cookies gives a new client a pin for the first.
func pinsAfter(expires string, setCookies ...string) bool {
	req := &Request{Method: "GET", Path: "/"}
	req.session.cookie = NewSessions("web", true, nil).cookie
	res := &Response{SetCookies: setCookies, Expires: expires, Path: "/", Now: time.Date(2027, 1, 9, 0, 0, 0, 0, time.UTC)}
	name, _, _ := strings.Cut(setCookies[0], "=")
	return strings.Contains(strings.Join(req.CookieFor(new(node.Member)).Lines(req, res), "\n"), pinName(req, name))
}

// The cookies have the names, formats and attributes that the software sets. Their keys are made
// up.
func TestWhichCookiesPin(t *testing.T) {
	const (
		hex32  = "3f9a1c07be52d8e4a6b0c2d15e7f8a93"
		key26  = "8fq2k4n6d0b1c7e9r3t5u2v4w6"
		key43  = "Zk3v-8QeT1_xWm5bHn2LpA7cRy0uDs9fGj4oKi6tNqE"
		uuid   = "1b9d6bcd-bbfd-4b2d-9b5d-ab8dfbbd4bed"
		year   = "; Max-Age=31536000"
		php    = phpSessionExpires
		jwt    = "eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiJhbm4ifQ." + key43
		sealed = key43 + key43 + key43 + key43
	)
	for _, tc := range []struct {
		software, cookie, expires string
		pins                      bool
	}{
		{"PHP", "PHPSESSID=" + key26 + "; path=/", php, true},
		{"PHP with OWASP's settings", "myPHPSESSID=" + sealed + "; Max-Age=14400; HttpOnly; SameSite=Strict", php, true},
		{"PHP with a lasting key under any name", "shop=" + key26 + year, php, true},
		{"PHP under Django's name", "sessionid=" + key26, php, true},
		{"Moodle", "MoodleSession=" + key26 + "; path=/", php, true},
		{"Nextcloud", "oc7x2k9q1z4m=" + key26 + "; path=/; HttpOnly; SameSite=Lax", php, true},
		{"DokuWiki", "DokuWiki=" + key26 + "; path=/; HttpOnly", php, true},
		{"MediaWiki", "my_wiki_session=" + hex32 + "; path=/; HttpOnly", "", true},
		{"Drupal", "SSESS" + hex32 + "=" + key43 + "; Max-Age=2000000; secure; HttpOnly", "", true},
		{"Joomla", hex32 + "=" + key26 + "; path=/; HttpOnly", "", true},
		{"CodeIgniter", "ci_session=" + hex32 + "; Max-Age=7200; HttpOnly", "", true},
		{"Laravel", "shop_session=eyJpdiI6" + sealed + "%3D; Max-Age=7200; httponly; samesite=lax", "", true},
		{"Tomcat", "JSESSIONID=0A1B2C3D4E5F6A7B0A1B2C3D4E5F6A7B.node1; Path=/shop; HttpOnly", "", true},
		{"Spring Session", "SESSION=MWI5ZDZiY2QtYmJmZC00YjJkLTliNWQtYWI4ZGZiYmQ0YmVk; Path=/; HttpOnly", "", true},
		{"Jenkins", "JSESSIONID.5c1e9a7b=node01" + key26 + "0.node0; Path=/; HttpOnly", "", true},
		{"Express", "connect.sid=s%3A" + key43[:32] + "." + key43 + "; Path=/; HttpOnly", "", true},
		{"Express with another name", "shop=s%3A" + key43[:32] + "." + key43 + year, "", true},
		{"Fastify", "sessionId=" + key43[:32] + "." + key43 + "; Path=/; HttpOnly; Secure", "", true},
		{"Koa with a store", "koa.sess=" + uuid + "; path=/; httponly", "", true},
		{"hapi", "session=Fe26.2**" + hex32 + hex32 + "*" + sealed + "; HttpOnly; SameSite=Lax", "", true},
		{"gorilla/sessions", "session=MTc5OTUwMDAwMHx" + sealed + "fA==; Path=/; Max-Age=2592000", "", true},
		{"Gitea", "i_like_gitea=9c1f04ab7e3d5208; Path=/; HttpOnly; SameSite=Lax", "", true},
		{"Beego", "beegosessionID=" + hex32 + "; Path=/; HttpOnly", "", true},
		{"Flask-Session", "session=" + key43 + "; Expires=Tue, 09 Feb 2027 00:00:00 GMT; HttpOnly", "", true},
		{"Odoo", "session_id=" + hex32 + "01234567" + year + "; HttpOnly", "", true},
		{"Mojolicious with a key", "app=" + hex32 + "--" + hex32 + "; Max-Age=3600", "", true},
		{"ASP.NET", "ASP.NET_SessionId=lit3py55t21z5v55vlm25s55; path=/; HttpOnly", "", true},
		{"ASP.NET Core's login", ".AspNetCore.Identity.Application=CfDJ8" + sealed + year + "; httponly", "", true},
		{"ASP.NET Core's forms", ".AspNetCore.Antiforgery.9TtSrW0hzOs=CfDJ8" + sealed + "; samesite=strict; httponly", "", true},
		{"ColdFusion", "CFTOKEN=4e1b7c09d2a35f68-" + uuid + "; HttpOnly", "", true},
		{"a prefix", "__Host-PHPSESSID=1; Secure; Path=/", "", true},

		{"Django", "sessionid=" + key26 + "abc123; Max-Age=1209600; HttpOnly; SameSite=Lax", "", false},
		{"Django's forms", "csrftoken=" + hex32 + "; SameSite=Lax", "", false},
		{"Django's messages", "messages=W1siX19qc29uX21lc3NhZ2UiLDAsMjUsIk9LIl1d:1tVq2x:" + key43 + "; HttpOnly", "", false},
		{"Rails", "_shop_session=" + sealed + "--" + key26 + "--" + key26 + "; httponly", "", false},
		{"Rack", "rack.session=BAh7CEkiD3Nlc3Npb25faWQGOgZFVG8" + key43 + "--" + hex32, "", false},
		{"WordPress", "wordpress_logged_in_" + hex32 + "=ann%7C1799500000%7C" + key43 + "%7C" + hex32 + "; HttpOnly", "", false},
		{"WordPress beside a plugin's session", "wordpress_sec_" + hex32 + "=ann%7C1799500000%7C" + key43, php, false},
		{"WordPress's comments", "comment_author_email_" + hex32 + "=ann42%40example.com", "", false},
		{"WooCommerce", "wp_woocommerce_session_" + hex32 + "=t_" + hex32 + "%7C%7C1799500000; Max-Age=172800", "", false},
		{"Flask", "session=eyJ1c2VyIjoxfQ.ZaBcDe." + key26 + "; HttpOnly", "", false},
		{"Flask, compressed", "session=.eJwlzj0OwjAMQOG7ZGaw" + key43 + ".ZaBcDe." + key26, "", false},
		{"Phoenix", "_shop_key=SFMyNTY.g3QAAAABbQAAAAtfY3NyZl90b2tlbg." + key43 + "; HttpOnly", "", false},
		{"Play", "PLAY_SESSION=" + jwt + "; HTTPOnly", "", false},
		{"cookie-session", "session=eyJ2aWV3cyI6MX0=; httponly", "", false},
		{"its signature", "session.sig=" + key43[:27] + "; httponly", "", false},
		{"Auth.js", "__Secure-authjs.session-token=" + uuid + "; Secure; HttpOnly", "", false},
		{"Supabase", "sb-abcdefgh-auth-token=base64-eyJhY2Nlc3NfdG9rZW4iOi" + sealed, "", false},
		{"Laravel's forms", "XSRF-TOKEN=eyJpdiI6" + sealed + "; Max-Age=7200", "", false},
		{"Laravel's remember me", "remember_web_" + hex32 + "=eyJpdiI6" + sealed + "; Max-Age=34560000; httponly", "", false},

		{"Google Analytics", "_ga_4XK2P9LM1Q=GS2.1.s1799500000$o1$g0$t1799500000$j60$l0$h0; Max-Age=86400", "", false},
		{"Google's tag server", "FPLC=" + key43 + "%3D%3D; Max-Age=72000", "", false},
		{"Meta", "_fbp=fb.1.1799500000000.123456789012345678; Max-Age=604800", "", false},
		{"Matomo", "_pk_ses.1.1fff=" + hex32 + "; Max-Age=1800", "", false},
		{"Hotjar", "_hjSession_1234567=" + key43 + "; Max-Age=1800", "", false},
		{"Ahoy", "ahoy_visit=" + uuid + "; Max-Age=14400", "", false},
		{"Cloudflare", "__cf_bm=" + key43 + "-1799500000-1.0.1.1-" + key43 + "; Max-Age=1800; HttpOnly", "", false},
		{"Stripe", "__stripe_sid=" + uuid + "0a1b2c; Max-Age=1800", "", false},
		{"a visitor's ID", "visitor_id=" + hex32 + year + "; HttpOnly", "", false},
		{"a visitor's ID with a date", "vid=" + uuid + "; expires=Fri, 09-Apr-27 00:00:00 GMT", "", false},

		{"a flag", "has_session=1", "", false},
		{"a language", "language=en_US", "", false},
		{"a time zone", "tz=America%2FLos_Angeles", "", false},
		{"a time", "last_seen=2027-01-09T12:00:00Z", "", false},
		{"a list", "consent=necessary,darkMode,1799500000000", "", false},
		{"JSON", "prefs=%7B%22v2%22%3A%22a1b2%22%7D", "", false},
		{"a routing cookie", "athena=v1.stay.1799500000.www1." + key43, "", false},
		{"a logout", "MoodleSession=deleted; expires=Thu, 01-Jan-1970 00:00:01 GMT", php, false},
	} {
		if got := pinsAfter(tc.expires, tc.cookie); got != tc.pins {
			t.Errorf("%s: %q pins: %v, want %v", tc.software, tc.cookie, got, tc.pins)
		}
	}
	if pinsAfter(php, "visitor_id="+hex32+year, "PHPSESSID="+key26) {
		t.Error("a visitor's ID pins beside PHP's own cookie")
	}
}

// A key that is taken for plain text logs its user out.
func TestRandomKeysAreNoPlainText(t *testing.T) {
	const letters = "abcdefghijklmnopqrstuvwxyz"
	for length, alphabet := range map[int]string{
		20: "0123456789abcdef", 24: letters + "012345", 26: letters, 32: letters + strings.ToUpper(letters) + "0123456789-_",
	} {
		random, misses := rand.New(rand.NewPCG(1, 1)), 0
		for range 20_000 {
			key := make([]byte, length)
			for i := range key {
				key[i] = alphabet[random.IntN(len(alphabet))]
			}
			if plainText.Match(key) {
				misses++
			}
		}
		if misses > 0 {
			t.Errorf("%d keys of %d characters from %q are plain text", misses, length, alphabet)
		}
	}
}
