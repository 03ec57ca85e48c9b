package accesslog

import (
	"io"
	"testing"
	"time"

	"backhand/proxy"
)

func TestFilter(t *testing.T) {
	filters := [...]filter{{}, {minStatus: 400}, {minStatus: 500}, {minDuration: time.Second}, {500, time.Second}}
	for name, c := range map[string]struct {
		o    proxy.Outcome
		want string // for each filter, y if it selects o
	}{
		"success":          {proxy.Outcome{Status: 200, Took: time.Second - 1}, "y----"},
		"slow":             {proxy.Outcome{Status: 200, Took: time.Second}, "y--yy"},
		"server error":     {proxy.Outcome{Status: 500}, "yyy-y"},
		"rate limit":       {proxy.Outcome{Status: 429, Reason: "rate", Err: io.EOF}, "yy---"},
		"broken response":  {proxy.Outcome{Status: 200, Reason: "broken", Err: io.EOF}, "yyy-y"},
		"aborted download": {proxy.Outcome{Status: 200, Reason: "client", Err: io.EOF}, "yy---"},
		"stalled download": {proxy.Outcome{Status: 200, Reason: "slow", Err: io.EOF}, "yy---"},
		"login redirect":   {proxy.Outcome{Status: 302, Reason: "forward_auth"}, "y----"},
		"long tunnel":      {proxy.Outcome{Status: 101, Took: time.Hour}, "y----"},
		"slow handshake":   {proxy.Outcome{Status: 101, Wait: time.Second}, "y--yy"},
	} {
		for i, f := range filters {
			if got := f.selects(&c.o); got != (c.want[i] == 'y') {
				t.Errorf("%s: %+v selects it: %v", name, f, got)
			}
		}
	}
}
