package setup

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"

	"backhand/gossip/sampler"
)

func TestSessionCookiesAreFoundByLooking(t *testing.T) {
	const id = "=k3v9q0d8s7a6f5g4h3j2k1l0zx; HttpOnly"
	for cookie, want := range map[string]string{
		"MoodleSession" + id:                               "added MoodleSession",
		"__Secure-roundcube_sessid" + id:                   "added roundcube_sessid",
		"shop_session=eyJpdiI6" + strings.Repeat("a", 300): "added shop_session",
		"shopsid" + id:                                     "added shopsid",
		"myapp=j8hd4g7jaqdntdrfutpfu1720l":                 "named",
		"i_like_gitea" + id:                                "named",
		"session=eyJ1c2VyIjoxfQ.ZlJ3.c2lnbmF0dXJl":         "named",
		"__Host-PHPSESSID" + id:                            "",
		".AspNetCore.Session" + id:                         "",
		".AspNetCore.Antiforgery.x" + id:                   "",
		"_shop_session" + id:                               "",
		"sessionid" + id:                                   "",
		"BACKHAND" + id:                                    "",
		"BACKHAND_SCOPE" + id:                              "",
		"csrftoken" + id:                                   "",
		"wp_woocommerce_session_1" + id:                    "",
		"wordpress_test_cookie=WP%20Cookie":                "",
		"theme=dark":                                       "",
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.RequestURI() != "/sign-in?next=1" {
				http.Redirect(w, r, "https://www.example.com/sign-in?next=1", http.StatusFound)
				return
			}
			w.Header().Set("Set-Cookie", cookie)
		}))
		var out strings.Builder
		w := &wizard{ctx: t.Context(), out: &out, config: hostConfig{Balancer: true}}
		origin, _ := url.Parse(server.URL)
		w.chooseSessionCookies(sampler.OriginConfig{URL: origin})
		server.Close()
		got := ""
		if added := w.config.SessionCookies; len(added) > 0 && slices.Contains(strings.Split(w.config.Chain(""), ","), added[0]+`"]`) {
			got = "added " + added[0]
		} else if strings.Contains(out.String(), "after=") {
			got = "named"
		}
		if got != want {
			t.Errorf("%.40s: got %q, want %q: %s", cookie, got, want, &out)
		}
	}
}

func TestPHPSessionAndLoopingLoginAreFound(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/wp-login.php" {
			http.Redirect(w, r, "https://"+r.Host+r.URL.Path, http.StatusFound)
			return
		}
		w.Header().Set("Expires", phpSessionExpires)
		w.Header()["Set-Cookie"] = []string{"DokuWiki=j8hd4g7jaqdntdrfutpfu1720l", "theme=dark"}
	}))
	defer server.Close()
	h := newAmendedHost(t, firstSiteFile(t, DefaultOriginURL, "shop.test"))
	out, _ := h.run(siteOptions(server.URL, "wiki.test", "docs.test"))
	for _, want := range []string{"/wp-login.php redirects to itself", `,DokuWiki"]`, "\ncheck = \"/\""} {
		if got := fmt.Sprint(out, h.readFiles()); !strings.Contains(got, want) {
			t.Errorf("want %q:\n%s", want, got)
		}
	}
}
