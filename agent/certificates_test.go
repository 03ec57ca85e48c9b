package agent

import (
	"fmt"
	"io"
	"net/http"
	"regexp"
	"testing"
)

func TestAFrontAnswersChallengesAndServesWhileItsAuthorityIsAway(t *testing.T) {
	t.Parallel()
	closed := freePort(t)
	f := start(t, fmt.Sprintf(`{head}redirect = "https"
[[listen]]
address = %q
certificates = ["auto"]
[[listen]]
address = %q
peers = false
[gossip]
accept = ["127.0.0.1"]
[acme]
directory = "https://%s/dir"
[[serve]]
farm = "web"
origin = %q
[[route]]
host = ["www.example.test"]
answer = 403
`, freePort(t), closed, origin(t, "no authority").Listener.Addr(), origin(t, "certbot").URL), Options{})
	const challenge = "/.well-known/acme-challenge/evaGxfADs6pSRb2LAv9IZf17Dt3juxGJ"
	for _, c := range []struct{ what, method, url, host, hop, want string }{
		{"a challenge for a name of ours", "GET", f.url + challenge, "WWW.example.test:80", "", `^200 evaG\w+\.[\w-]{43}$`},
		{"one for another name", "GET", f.url + challenge, "other.test", "", "^200 certbot"},
		{"a message without keys", "POST", f.url, "", "channel", "^412 $"},
		{"a message where peers are not believed", "POST", "http://" + closed, "", "channel", "^421 "},
	} {
		req, _ := http.NewRequest(c.method, c.url, nil)
		if req.Host, req.Close = c.host, true; c.hop != "" {
			req.Header.Set("Backhand-Hop", c.hop)
		}
		res, err := new(http.Transport).RoundTrip(req)
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(res.Body)
		res.Body.Close()
		if got := fmt.Sprintf("%d %s", res.StatusCode, body); !regexp.MustCompile(c.want).MatchString(got) {
			t.Errorf("%s: %q, want %q", c.what, got, c.want)
		}
	}
	want := regexp.MustCompile(`no certificate for www.example.test \(next attempt: .*order by www1 failed: .*acme.directory`)
	f.eventually(func() error {
		if v := f.View(); len(v.Certificates) != 1 || v.Certificates[0].Error == "" || !want.MatchString(fmt.Sprint(v.Findings)) {
			return fmt.Errorf("the map has %+v and %+v", v.Certificates, v.Findings)
		}
		return nil
	})
}
