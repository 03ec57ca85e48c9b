package recent

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"backhand/agent/control"
	"backhand/gossip/node"
)

func TestSplitTarget(t *testing.T) {
	for _, c := range []struct{ host, target, want string }{
		{"a.test:443", "/a/b?token=SECRET", "a.test/a/b"},
		{"a.test:8080", "/a;jsessionid=SECRET/b", "a.test:8080/a"},
		{"[::1]:80", "/a#SECRET", "[::1]/a"},
		{"[::1]", "/a%3Ftoken=SECRET", "[::1]/a"},
		{"a", "/a%3bs=SECRET", "a/a"},
		{"a", "/r&d/a&token=SECRET", "a/r"},
		{"a", "/r&d", "a/r&d"},
		{"a", "/a SECRET", "a/a"},
		{"a", "/users/ann@a.test", "a/users/ann@a.test"},
		{"a", "/fetch/https://ann:SECRET@b/c", "a/fetch/https://"},
		{"a", "/fetch/https:/ann:SECRET@b/c", "a/fetch/"},
		{"a", "//SECRET@b/c", "a//"},
		{"a", "http://ann:SECRET@b/c?SECRET", "b/c"},
		{"a", "http://SECRET@b", "b/"},
		{"a", "http://b/ann@c/d", "b/ann@c/d"},
		{"a", "http://ann:SEC/RET@b/c", "b/c"},
		{"a", "http://ann:SEC/RET?x@b/c", invalid + invalid},
		{"a", "http://SECRET?x@b/c", invalid + invalid},
		{"a", "ann:SECRET@b:443", "a" + invalid},
		{"a", "?SECRET", "a" + invalid},
		{"ann:SECRET@a", "/", invalid + "/"},
		{"ann:SECRET", "*", invalid + "*"},
		{"", "", ""},
	} {
		if host, path := splitTarget(c.host, c.target); host+path != c.want {
			t.Errorf("host %q, target %q: got %q, want %q", c.host, c.target, host+path, c.want)
		}
	}
}

func TestCleanError(t *testing.T) {
	for text, want := range map[string]string{
		"dial tcp 10.0.0.1:80: connect: refused; retry": "dial tcp 10.0.0.1:80: connect: refused; retry",
		`farm "auth": HTTP/2: reset`:                    `farm "auth": HTTP/2: reset`,
		`parse "/a?b=c SECRET": invalid`:                `parse "...": invalid`,
		`unclosed "/a;SECRET`:                           `unclosed "..."`,
		"it escapes /a of http://u:SECRET@b/c?SECRET x": "it escapes /a of http://b/c x",
		"ambiguous /a;SECRET and u:SECRET@b":            "ambiguous /a and b",
	} {
		if got := cleanError("connect", errors.New(text)); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func TestPathGroups(t *testing.T) {
	for path, want := range map[string]string{
		"/":                 "/",
		"/users/123/posts/": "/users/{id}/posts/",
		"/o/3f2a9c1e-0b7d-4e55-a1c3-9d8e7f6a5b4c": "/o/{id}",
		"/img/17.jpg":                      "/img/{id}.jpg",
		"/app.fe9cabda.js":                 "/app.{id}.js",
		"/reset/xK9fQmZtWbLpRs2vYhNc":      "/reset/{id}",
		"/api/v2/oauth2callback/sha256":    "/api/v2/oauth2callback/sha256",
		"/shop.v1.OrderService/ListOrders": "/shop.v1.OrderService/ListOrders",
		"/.well-known//\x1b\xff":           "/.well-known//%1B%FF",
	} {
		if got := string(appendPathGroup(make([]byte, 0, maxKeyBytes), "A.test", path)); got != "a.test"+want {
			t.Errorf("%q: got %q, want %q", path, got, want)
		}
	}
}

// FuzzRecord checks that no input panics, and that a query or password is never stored.
func FuzzRecord(f *testing.F) {
	f.Add("a.test", "/a", "b")
	f.Add("[::1]:80", "http://u:p@b/"+strings.Repeat("\xff/1.", 100), "")
	f.Add(":", "", "%3")
	f.Fuzz(func(t *testing.T, host, target, rest string) {
		const secret = "zqsecretqz"
		if strings.Contains(strings.ToLower(host+target+rest), secret) {
			return
		}
		r := NewRecorder(testStart)
		for _, target := range []string{target + "?" + secret + rest, target + ";" + secret + rest, "http://u:" + secret + "@b/" + rest} {
			o := newOutcome(0, target)
			o.Host, o.Method, o.Status, o.Member = host, rest, 502, &node.Member{Name: "http://u:" + secret + "@b/?" + secret}
			o.Err = errors.New("GET /a?" + secret + " " + rest)
			r.Record(o)
		}
		failures := r.Failures(control.FailureQuery{}, "lb", testStart)
		text, err := json.Marshal([]any{failures, r.Top(control.TopQuery{}, testStart)})
		if err != nil || len(failures.Failures) != 3 || strings.Contains(string(text), secret) {
			t.Errorf("error %v, stored %s", err, text)
		}
	})
}

// A search from each ampersand to the end of this path would take minutes.
func TestManyAmpersandsTakeLinearTime(t *testing.T) {
	path := "/=" + strings.Repeat("&", 4<<20)
	done := make(chan string, 1)
	go func() { done <- cutParameters(path) }()
	select {
	case got := <-done:
		if got != path {
			t.Errorf("the path was cut to %d bytes", len(got))
		}
	case <-time.After(20 * time.Second):
		t.Fatal("cutParameters has not returned")
	}
}
