package agent

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// startRedirectingOrigin starts a web server that responds with its name and the request target,
// and redirects clients to another of its pages.
func startRedirectingOrigin(t *testing.T, name string) *httptest.Server {
	var s *httptest.Server
	s = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/app/next" {
			w.Header().Set("Location", s.URL+"/app/next?page=2")
			w.WriteHeader(http.StatusFound)
		}
		fmt.Fprintf(w, "%s %s", name, r.RequestURI)
	}))
	t.Cleanup(s.Close)
	return s
}

// As in mod_athena, if the host in route.to is the name of a farm, it is replaced by a member's
// address and the path is kept. Any other host is used as written.
func TestAthena11FarmInAMappedURLIsReplacedAndAnotherHostIsUntouched(t *testing.T) {
	t.Parallel()
	app, other := startRedirectingOrigin(t, "app"), startRedirectingOrigin(t, "other")
	host := strings.TrimPrefix(other.URL, "http://")
	farms := fmt.Sprintf("[[farm]]\nname = \"farm_one\"\nmember = [ { name = \"app01\", url = %q } ]\n", app.URL)
	route := func(path, to string) string { return fmt.Sprintf("[[route]]\npath = %q\nto = %q\n", path, to) }
	farmRoute := route("/reports/", "http://farm_one/app/")
	a := startAthenaAgent(t, farms+farmRoute+route("/other/", "http://"+host+"/app/"))

	for _, row := range []struct{ path, body, location string }{
		{"/reports/a%2Fb?c=d", "app /app/a%2Fb?c=d", a.url + "/reports/next?page=2"},
		{"/other/a%2Fb?c=d", "other /app/a%2Fb?c=d", a.url + "/other/next?page=2"},
	} {
		res, body, err := roundTrip(t, dial(t, "tcp", strings.TrimPrefix(a.url, "http://")),
			"GET "+row.path+" HTTP/1.1\r\nHost: "+strings.TrimPrefix(a.url, "http://")+"\r\nConnection: close\r\n\r\n")
		if err != nil {
			t.Fatal(err)
		}
		if got := res.Header.Get("Location"); res.StatusCode != http.StatusFound || body != row.body || got != row.location {
			t.Errorf("%s returned %d %q, Location %q; want %q, %q", row.path, res.StatusCode, body, got, row.body, row.location)
		}
	}

	// The Athena API treats a plain host in route.to like a farm with one member.
	if got := a.mustCallAPI("/athena/balance?" + host + ",f=url"); got != other.URL+"\n" {
		t.Errorf("the query returned %q, want the host's URL", got)
	}
	a.mustCallAPI("/athena/update/phys?h=" + host + ",o=off,r=disks")
	a.waitForBody(serverStatusPath("h="+host+`,f="%g %h %o %r\n"`), host+" "+host+" off disks\n")
	a.eventually(func() error {
		if status, body := a.get("/other/"); status != http.StatusServiceUnavailable {
			return fmt.Errorf("while the host is off: got %d %q, want 503", status, body)
		}
		return nil
	})
	a.reloadConfig(farms + farmRoute)
	if status, body := a.callAPI("/athena/status/farm?" + host); status != http.StatusNotFound {
		t.Errorf("without a route to the host: got %d %q, want 404", status, body)
	}
}
