package proxy

import (
	"bufio"
	"io"
	"net/http"
	"net/netip"
	"strings"
	"testing"
)

func TestRawUTF8PassesAndObeysAccessRules(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.serve(ownAddr, http.HandlerFunc(echo))
		closed := Rules{Allow: []netip.Prefix{}}
		l.frontAndMember(&Site{Routes: l.routes(
			Route{Farm: "web", Chain: l.chain()}, Route{Path: "/büro", Rules: closed},
			Route{Path: "/caf%C3%A9", Rules: closed}, Route{Files: []string{"ö*"}, Rules: closed},
		)}, Reach{})
		for target, want := range map[string]int{
			"/größe/voilà?q=größe": 200, "/?latin1=gr\xf6\xdfe": 200,
			"/büro/a": 403, "/b%c3%bcro": 403, "/café": 403, "/a/öl": 403,
			"/büro\xa0": 400, "/büro\u00a0": 400, "/büro\ufeff": 400, "/\xc0\xafbüro": 400,
		} {
			got := l.get(target)
			if got.StatusCode != want || want == 200 && !strings.HasPrefix(got.body, "GET "+target+"\n") {
				t.Errorf("%q: %d %q, want %d", target, got.StatusCode, got.body, want)
			}
		}
	})
}

func TestSignedExpectReachesOrigin(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.serve(ownAddr, http.HandlerFunc(echo))
		l.frontAndMember(l.toWeb(), Reach{})
		for _, rest := range []string{"0\r\n\r\n", "2\r\n\r\nhi"} {
			c := l.conn(clientAddr, frontAddr)
			write(t, c, "PUT / HTTP/1.1\r\nHost: x\r\nExpect: 100-Continue\r\n"+
				"Authorization: AWS4-HMAC-SHA256 SignedHeaders=expect;host\r\nContent-Length: "+rest)
			r := bufio.NewReader(c)
			res, err := http.ReadResponse(r, nil)
			if err == nil && res.StatusCode == 100 {
				res, err = http.ReadResponse(r, nil)
			}
			if err != nil {
				t.Fatal(err)
			}
			if seen, _ := io.ReadAll(res.Body); !strings.Contains(string(seen), "Expect: 100-Continue\n") {
				t.Errorf("the origin received:\n%s", seen)
			}
		}
	})
}
