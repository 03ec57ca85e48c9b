package proxy

import (
	"errors"
	"reflect"
	"testing"
	"time"

	"backhand/candidacy"
	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/socket"
)

// An exchange is used again for another client's request, which must not see anything of the one before.
func TestExchangeForgets(t *testing.T) {
	h := &Handler{}
	x := new(exchange)
	if _, err := h1.ParseRequest([]byte("GET /secret?a HTTP/1.1\r\nHost: x\r\nCookie: a=b\r\n\r\n"), nil, &x.req); err != nil {
		t.Fatal(err)
	}
	x.h, x.site, x.over, x.counted, x.again = h, &site{}, true, true, true
	x.path.Raw, x.query, x.path.Normal, x.host, x.to = "/secret", "a", "/secret", "x", []byte("/other")
	x.status, x.sent, x.reason, x.location, x.hop = 200, 7, failure.RedirectToMember, "https://y/", &x.hopSeen
	x.client.Proto, x.client.ForwardedFor, x.orders = "https", []string{"192.0.2.1"}, &orders{}
	x.chosen.member, x.tried, x.bounces, x.limited, x.insists = &node.Member{}, []*node.Member{nil}, []*node.Member{nil}, true, true
	x.body.kept, x.body.err, x.resOptions = &socket.Buffer{}, errors.New("x"), []byte("close")
	x.wait.gone.Store(true)
	x.wait.mayRing, x.wait.alarm.rung, x.out.Err = true, true, errors.New("x")
	x.at.member, x.at.origin, x.at.answered, x.at.cookie = &node.Member{}, &Origin{}, time.Unix(1, 0), someCookie()
	x.forget()
	if x.at.perAttempt != (perAttempt{}) {
		t.Errorf("it still knows the attempt %+v", &x.at.perAttempt)
	}
	if !reflect.ValueOf(&x.perRequest).Elem().IsZero() || !reflect.ValueOf(&x.wait).Elem().IsZero() {
		t.Errorf("it still knows %+v", &x.perRequest)
	}
	fields := x.req.Fields
	x.req.Fields = nil
	if len(fields) > 0 || !reflect.DeepEqual(x.req, h1.Request{}) {
		t.Errorf("it still knows the head %+v with %d fields", &x.req, len(fields))
	}
}

func someCookie() candidacy.MemberCookie {
	set := candidacy.SetCookie{Line: func(*candidacy.Request, *node.Member) string { return "a=b" }}
	return set.For(nil, nil)
}
