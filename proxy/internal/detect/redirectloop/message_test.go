package redirectloop

import (
	"testing"

	"backhand/proxy/h1"
)

func pointsToSelf(target, location string) (self, valid bool) {
	var req h1.Request
	var res h1.Response
	_, reqErr := h1.ParseRequest([]byte("GET "+target+" HTTP/1.1\r\nHost: a.test\r\n\r\n"), nil, &req)
	_, resErr := h1.ParseResponse([]byte("HTTP/1.1 302 \r\nLocation: "+location+"\r\n\r\n"), nil, h1.MethodGet, &res)
	valid = reqErr == nil && resErr == nil
	return valid && PointsToSelf(&req, &res, "https", "a.test"), valid
}

func TestPointsToSelf(t *testing.T) {
	for location, want := range map[string]bool{
		"https://a.test/d/p?q": true, "HTTPS://A.test:443/d/p?q#top": true, "//a.test/d/p?q": true,
		"/d/p?q": true, "p?q": true, "?q": true, "../d/p?q": true,
		"http://a.test/d/p?q": false, "https://a.test:8443/d/p?q": false, "https://b.test/d/p?q": false,
		"/d/p": false, "/d/p/?q": false, "/d/P?q": false, "/d/%70?q": false, "": false, "%": false,
	} {
		if got, valid := pointsToSelf("/d/p?q", location); got != want || !valid {
			t.Errorf("%q: got %v, want %v", location, got, want)
		}
	}
}

func FuzzPointsToSelf(f *testing.F) {
	f.Add("/a?b", "https://a.test/a?b")
	f.Add("//a", "../%zz")
	f.Fuzz(func(t *testing.T, target, location string) {
		pointsToSelf(target, location)
		if self, _ := pointsToSelf(target, "http://"+location); self {
			t.Errorf("%q: a change of scheme counts as a loop", location)
		}
	})
}
