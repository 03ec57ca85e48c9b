package agent

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// PHP as it comes names no member in its cookie, and a bySession alone leads nobody back. The page says so.
func TestThePageWarnsOfSessionsThatLeadNobodyBack(t *testing.T) {
	t.Parallel()
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !hasCookie(r, "PHPSESSID") {
			http.SetCookie(w, &http.Cookie{Name: "PHPSESSID", Value: "q7fb2d0cjm3ksv", Path: "/"})
		}
	}))
	t.Cleanup(srv.Close)
	for chain, warns := range map[string]bool{`["bySession", "auto"]`: true, `["bySession", "auto", "addSession"]`: false} {
		f := start(t, fmt.Sprintf("{head}\n[[route]]\npath = \"/\"\nfarm = \"web\"\nchain = %s\n[[farm]]\nname = \"web\"\n"+
			"member = [{ name = \"app1\", url = %q }]\n", chain, srv.URL), Options{})
		who := newShopper(t, f.url)
		for range 110 {
			who.get("/")
		}
		warnings := strings.Join(f.View().Warnings, "\n")
		if strings.Contains(warnings, `route "/": "bySession" found no member in the cookies of 100 requests`) != warns {
			t.Errorf("with the chain %s, the page warns of %q", chain, warnings)
		}
	}
}
