package agent

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"backhand/agent/control"
	"backhand/agent/internal/process/component"
)

func TestHandleJSON(t *testing.T) {
	errs := map[string]error{
		"refused": errors.New("no\x1b"), "upgrade": component.ErrUpgrading, "deploy": markTransient(component.ErrUpgrading),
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
		if got := errors.Is(control.ResponseError(w.Result()), component.ErrUpgrading); got != (c.want == upgrading) {
			t.Errorf("%.20s: the client sees an upgrade: %v", c.body, got)
		}
	}
}

// The agent encodes internal types, and the client decodes public ones. Aliases would avoid the
// copies, but hide the fields from the documentation.
func TestPublicTypesMatchInternalOnes(t *testing.T) {
	for public, internal := range map[reflect.Type]reflect.Type{
		reflect.TypeFor[control.BanCommand]():   reflect.TypeFor[control.BanCommand](),
		reflect.TypeFor[control.BanReport]():    reflect.TypeFor[control.BanReport](),
		reflect.TypeFor[control.SplitCommand](): reflect.TypeFor[control.SplitCommand](),
		reflect.TypeFor[control.SplitReport]():  reflect.TypeFor[control.SplitReport](),
	} {
		if got, want := describeType(internal), describeType(public); got != want {
			t.Errorf("%v is\n%s\nbut %v is\n%s", internal, got, public, want)
		}
	}
}

// describeType returns the structure of t, without the names of this module's struct types.
func describeType(t reflect.Type) (text string) {
	switch {
	case t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice:
		return t.Kind().String() + " " + describeType(t.Elem())
	case t.Kind() != reflect.Struct || !strings.HasPrefix(t.PkgPath(), "backhand/"):
		return t.String()
	}
	for f := range t.Fields() {
		text += fmt.Sprintln(f.Name, describeType(f.Type), f.Tag)
	}
	return "{" + text + "}"
}
