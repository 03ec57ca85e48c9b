package failure

import (
	"errors"
	"testing"
)

func TestErrorNamesEachReasonOnce(t *testing.T) {
	reset := errors.New("reset by peer")
	for _, row := range []struct {
		name string
		err  error
		want string
	}{
		{"without a cause", New(ClientGone, nil), "client"},
		{"with a cause", New(ClientGone, reset), "client: reset by peer"},
		{"caused by the same", New(ClientGone, New(ClientGone, nil)), "client"},
		{"caused by the same reason with a cause", New(ClientGone, New(ClientGone, reset)), "client: reset by peer"},
		{"caused by another", New(ClientGone, New(BodyTooLarge, nil)), "client: body_size"},
	} {
		if got := row.err.Error(); got != row.want {
			t.Errorf("%s: %q, want %q", row.name, got, row.want)
		}
		if row.name != "without a cause" && row.name != "caused by the same" && errors.Is(row.err, reset) != (row.want == "client: reset by peer") {
			t.Errorf("%s: the cause is lost", row.name)
		}
	}
}
