package agent

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
)

func TestHandleJSON(t *testing.T) {
	errs := map[string]error{
		"refused": errors.New("no\x1b"), "upgrade": errUpgrading, "deploy": markTransient(errUpgrading),
	}
	handler := handleJSON(func(_ context.Context, in string) (int, error) { return len(in), errs[in] })
	const upgrading = "an upgrade is in progress: try again in a moment" // as in released agents
	for _, c := range []struct {
		body string
		code int
		want string
	}{
		{`"abc"`, 200, "3"},
		{`"abc`, 400, "unexpected end"},
		{strconv.Quote(strings.Repeat("x", maxCommandBytes)), 400, "too large"},
		{`"refused"`, 409, "no\ufffd"},
		{`"upgrade"`, 409, upgrading},
		{`"deploy"`, 503, upgrading},
	} {
		w := httptest.NewRecorder()
		handler(w, httptest.NewRequest(http.MethodPost, "/", strings.NewReader(c.body)))
		if w.Code != c.code || !strings.Contains(w.Body.String(), c.want) {
			t.Errorf("%.20s: got %d %q, want %d %q", c.body, w.Code, w.Body, c.code, c.want)
		}
		if got := errors.Is(responseError(w.Result()), errUpgrading); got != (c.want == upgrading) {
			t.Errorf("%.20s: the client sees an upgrade: %v", c.body, got)
		}
	}
}
