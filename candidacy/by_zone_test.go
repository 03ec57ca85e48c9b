package candidacy_test

import (
	"strings"
	"testing"
)

func TestByZone(t *testing.T) {
	const farm = "self www1 zone=a load=1\nwww2 zone=b\nwww3 zone=a\nwww4\nphysical app1"
	checkChainCases(t, []chainCase{
		{"keeps members in this host's zone", farm, []string{"byZone"}, "www1 www3"},
		{"explicit zone", farm, []string{"byZone b"}, "www2"},
		{"keeps all if the zone is empty", farm, []string{"byZone c"}, "www1 www2 www3 www4 app1"},
		{"keeps all if earlier steps emptied the zone", farm, []string{"byHostname [24]$", "byZone"}, "www2 www4"},
		{"zones are case-sensitive", farm, []string{"byZone B"}, "www1 www2 www3 www4 app1"},
		{"preserves the order", farm, []string{"byLoad", "byZone"}, "www3 www1"},
		{"a host without a zone keeps all", "self www1\nwww2 zone=a\nwww3", []string{"byZone"}, "www1 www2 www3"},
		{"a host without a zone can name one", "self www1\nwww2 zone=a\nwww3", []string{"byZone a"}, "www2"},
		{"a pure balancer uses its own zone", "self front farm=x zone=a\nwww1 zone=b\nwww2 zone=a", []string{"byZone"}, "www2"},
		{"empty farm", "", []string{"byZone a"}, ""},
	})
	long := strings.Repeat("z", 33)
	checkErrors(t, map[string]string{
		"byZone a b":     `byZone: unexpected argument "b" (usage: byZone [ZONE])`,
		"byZone " + long: `byZone: ZONE is "` + long + `", want at most 32 bytes (usage: byZone [ZONE])`,
	})
}

func Example_byZone() {
	explain("self www1 zone=a\nwww2 zone=b\nwww3 zone=a\nphysical app1", "byZone")
	// Output:
	// byZone
	//   www1 (zone "a")
	//   www3 (zone "a")
	//   dropped www2 (in another zone: zone "b")
	//   dropped app1 (in another zone: no zone)
}
