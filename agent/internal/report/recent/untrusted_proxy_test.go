package recent

import (
	"net/netip"
	"testing"
	"time"

	"backhand/agent/control"
)

func TestUntrustedCloudflareIsReported(t *testing.T) {
	var u untrustedProxy
	for _, step := range []struct {
		name           string
		direct, v4, v6 uint64
		trusted        []netip.Prefix
		want           bool
	}{
		{name: "a few requests", v4: minProxySample - 1},
		{name: "a crawler on Workers", direct: 50, v6: 50},
		{name: "proxied", direct: 15, v4: 10, v6: 10, want: true},
		{name: "a quiet night", direct: 3, want: true},
		{name: "listed by hand", v4: 50, trusted: []netip.Prefix{netip.MustParsePrefix("172.64.0.0/13")}},
	} {
		u.update([]control.TopRow{
			{Name: "192.0.2.1", Requests: step.direct},
			{Name: "172.70.1.1", Requests: step.v4},
			{Name: "2a06:98c0:3600::/64", Requests: step.v6},
		}, step.trusted, time.Now())
		if got := !u.since.IsZero(); got != step.want {
			t.Errorf("%s: finding %t, want %t", step.name, got, step.want)
		}
	}
}
