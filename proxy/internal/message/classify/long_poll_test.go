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
		"POST /http-bind":                                               true,
		"POST /team/http-bind/?room=a":                                  true,
		"POST /bosh":                                                    true,
		"POST /sockjs/042/ab_cd/xhr?t=1":                                true,
		"POST /042/ab_cd/xhr_streaming":                                 true,
		"POST /forum/message-bus/0f3a/poll":                             true,
		"GET /_matrix/client/v3/sync?since=s1&timeout=3000":             true,
		"GET /socket/longpoll?vsn=2.0.0&token=a":                        true,
		"GET /hub?id=a&_=1|X-SignalR-User-Agent: Microsoft SignalR/9.0": true,
		"GET /hub?id=a|User-Agent: Microsoft SignalR/9.0":               true,
		"POST /signalr/poll?transport=longPolling&connectionToken=a":    true,
		"POST /cometd/59.0/connect":                                     true,
		"GET /db/_changes?feed=longpoll&since=7":                        true,
		"GET /db/_changes?feed=continuous":                              true,
		"POST /db/_changes?feed=longpoll":                               true,
		"GET /ocs/v2.php/apps/spreed/api/v1/chat/a?lookIntoFuture=1":    true,
		"POST /longpolling/poll":                                        true,
		"GET /api/long-poll":                                            true,
		"POST /LongPoll.php":                                            true,
		"GET /longpoll/7?id=1":                                          true,

		// These begin a session or send a message, so their times show how well the server is.
		"GET /socket.io/?EIO=4&transport=polling&t=a":      false,
		"POST /socket.io/?EIO=4&transport=polling&sid=b":   false,
		"POST /sockjs/042/ab_cd/xhr_send":                  false,
		"GET /socket/longpoll?vsn=2.0.0":                   false,
		"POST /socket/longpoll?vsn=2.0.0&token=a":          false,
		"POST /hub?id=a|User-Agent: Microsoft SignalR/9.0": false,
		"GET /signalr/start?transport=longPolling":         false,
		"POST /cometd/handshake":                           false,
		"POST /longpolling/im_status":                      false,

		"GET /db/_changes?since=7":                                   false,
		"GET /ocs/v2.php/apps/spreed/api/v1/chat/a?lookIntoFuture=0": false,
		"GET /item?id=7":               false,
		"GET /blog/long-pollen-season": false,
		"POST /api/connect":            false,
		"GET /trips?transport=polling": false,
		"GET /brands/bosh":             false,
		"GET /api/sync":                false,
		"POST /api/cart/xhr":           false,
		"POST /xhr":                    false,
		"POST /topics/7/poll":          false,
	} {
		for _, accept := range []string{"Accept: */*", browserAccept} {
			var req h1.Request
			target, header, _ := strings.Cut(line+"|Host: a.test", "|")
			head := []byte(strings.ReplaceAll(target+" HTTP/1.1|"+header+"|"+accept+"||", "|", "\r\n"))
			if _, err := h1.ParseRequest(head, nil, &req); err != nil {
				t.Fatal(err)
			}
			if got := Of(&req, string(req.Path)).Kind == LongPoll; got != (want && accept != browserAccept) {
				t.Errorf("%s with %s: got %t", line, accept, got)
			}
		}
	}
}
