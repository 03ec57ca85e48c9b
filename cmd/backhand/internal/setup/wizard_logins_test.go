package setup

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestLoopingLoginIsFound(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/wp-login.php" {
			http.Redirect(w, r, "https://"+r.Host+r.URL.Path, http.StatusFound)
		}
	}))
	defer server.Close()
	h := newAmendedHost(t, firstSiteFile(t, DefaultOriginURL, "shop.test"))
	out, _ := h.run(siteOptions(server.URL, "wiki.test", "docs.test"))
	for _, want := range []string{"/wp-login.php redirects to itself", "\ncheck = \"/\""} {
		if got := fmt.Sprint(out, h.readFiles()); !strings.Contains(got, want) {
			t.Errorf("want %q:\n%s", want, got)
		}
	}
}
