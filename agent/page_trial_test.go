package agent_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"

	"backhand/agent"
	"backhand/agent/healthcheck"
)

func TestTryPagesFollowsRedirects(t *testing.T) {
	moved := map[string]string{"/cart": "/cart/", "/old": "/", "/account": "/login"}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch path := r.URL.Path; {
		case moved[path] != "":
			http.Redirect(w, r, moved[path], http.StatusMovedPermanently)
		case path == "/deleted":
			http.NotFound(w, r)
		case path == "/broken":
			w.WriteHeader(http.StatusInternalServerError)
		}
	}))
	defer server.Close()
	origin, _ := url.Parse(server.URL)
	got := fmt.Sprint(agent.TryPages(t.Context(), healthcheck.Config{URL: origin}, []string{"/", "/cart", "/old", "/account", "/deleted", "/broken"}))
	if want := "[/ /cart] [/old /account /deleted]"; got != want {
		t.Errorf("the working and the dead pages are %s, want %s", got, want)
	}
}
