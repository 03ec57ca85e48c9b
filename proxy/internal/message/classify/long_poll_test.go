package classify

import (
	"strings"
	"testing"

	"backhand/proxy/h1"
)

func TestLongPolls(t *testing.T) {
	for line, want := range map[string]bool{
		"GET /socket.io/?EIO=4&transport=polling&t=a&sid=b": true,
		"GET /chat/?room=1&transport=polling&EIO=3&sid=b":   true,
		"POST /http-bind":                                   true,
		"POST /team/http-bind/?room=a":                      true,
		"POST /bosh":                                        true,
		"POST /sockjs/042/ab_cd/xhr?t=1":                    true,
		"POST /042/ab_cd/xhr_streaming":                     true,
		"POST /forum/message-bus/0f3a/poll":                 true,
		"GET /_matrix/client/v3/sync?since=s1&timeout=3000": true,

		// These begin a session or send a message, so their times show how well the server is.
		"GET /socket.io/?EIO=4&transport=polling&t=a":    false,
		"POST /socket.io/?EIO=4&transport=polling&sid=b": false,
		"POST /sockjs/042/ab_cd/xhr_send":                false,

		"GET /trips?transport=polling": false,
		"GET /brands/bosh":             false,
		"GET /api/sync":                false,
		"POST /api/cart/xhr":           false,
		"POST /xhr":                    false,
		"POST /topics/7/poll":          false,
	} {
		for _, accept := range []string{"Accept: */*", browserAccept} {
			var req h1.Request
			head := []byte(strings.ReplaceAll(line+" HTTP/1.1|Host: a.test|"+accept+"||", "|", "\r\n"))
			if _, err := h1.ParseRequest(head, nil, &req); err != nil {
				t.Fatal(err)
			}
			if got := Of(&req, string(req.Path)).Kind == LongPoll; got != (want && accept != browserAccept) {
				t.Errorf("%s with %s: got %t", line, accept, got)
			}
		}
	}
}
