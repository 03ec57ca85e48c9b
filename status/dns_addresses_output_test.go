package status_test

import (
	"slices"
	"testing"

	"backhand/status"
	"backhand/status/internal/cell"
)

func TestDescribeDNSAddresses(t *testing.T) {
	got := cell.DescribeDNSAddresses([]status.DNSAddress{
		{Name: "a.test", Address: "192.0.2.1", Host: "www1", Reason: "it is drained"},
		{Name: "a.test", Address: "192.0.2.2", Host: "www2", Published: true},
		{Name: "a.test", Address: "192.0.2.9", Published: true},
		{Name: "b.test", Address: "192.0.2.1", Host: "www1"},
	})
	want := []string{
		"a.test points at 192.0.2.2 (www2), 192.0.2.9 (not managed)",
		"a.test omits 192.0.2.1 (www1): it is drained",
		"b.test points at no address",
		"b.test omits 192.0.2.1 (www1)",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
