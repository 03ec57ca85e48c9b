package candidacy_test

import "testing"

func TestByAge(t *testing.T) {
	checkChainCases(t, []chainCase{
		{"drops older members", "www1 age=1s\nwww2 age=7s", []string{"byAge 6"}, "www1"},
		{"keeps a member exactly at the limit", "www1 age=6s", []string{"byAge 6"}, "www1"},
		{"a millisecond more is too old", "www1 age=6001ms", []string{"byAge 6"}, ""},
		{"default limit is five seconds", "www1 age=5s\nwww2 age=5001ms", []string{"byAge"}, "www1"},
		{"limit with a unit", "www1 age=500ms\nwww2 age=501ms", []string{"byAge 500ms"}, "www1"},
		{"limit in fractional seconds", "www1 age=1500ms\nwww2 age=1501ms", []string{"byAge 1.5"}, "www1"},
		{"includes the age of the sample", "www1 age=5s sample=2s\nwww2 age=5s", []string{"byAge 6"}, "www2"},
		{
			"limit in beats uses each member's interval", "www1 age=7s interval=1s\nwww2 age=7s interval=2s\nwww3 age=12s interval=2s",
			[]string{"byAge 6b"},
			"www2 www3",
		},
		{"self is never too old", "self www1 age=1h\nwww2 age=1h", []string{"byAge 6"}, "www1"},
		{"self is never too old with a limit in beats", "self www1 age=1h\nwww2 age=1h", []string{"byAge 6b"}, "www1"},
		{"keeps physicals, which send no beats", "physical app1\nwww1 age=1h", []string{"byAge 6"}, "app1"},
		{"keeps physicals with a limit in beats", "physical app1\nwww1 age=1h", []string{"byAge 6b"}, "app1"},
		{"keeps members after the clock goes backwards", "www1 age=-1h", []string{"byAge 6"}, "www1"},
		{"huge interval does not overflow", "www1 age=7s interval=2000000h", []string{"byAge 10000b"}, "www1"},
		{"empty farm", "", []string{"byAge 6"}, ""},
		{"preserves the order", "www1\nwww2 load=1 age=9s\nwww3 load=2\nwww4", []string{"byLoad", "byAge 6"}, "www1 www4 www3"},
	})
}

func TestByAgeRejectsInvalidAges(t *testing.T) {
	const want = ", want seconds (6), a duration (500ms) or beats (6b), above 0 and at most 24h or 10000b (usage: byAge [SECONDS])"
	wants := map[string]string{"byAge 6 7": `byAge: unexpected argument "7" (usage: byAge [SECONDS])`}
	for _, w := range []string{
		"0", "-5", "x", "6x", "b", "0b", "-1b", "10001b", "25h", "86401", "nan", "inf", "1e300", "1e-12", "0x", "NaNb", "infb",
	} {
		wants["byAge "+w] = `byAge: SECONDS is "` + w + `"` + want
	}
	checkErrors(t, wants)
}

func Example_byAge() {
	explain("self www1\nwww2 age=1200ms\nwww3 age=8200ms\nphysical app1", "byAge 6")
	// Output:
	// byAge 6
	//   www1 (this host)
	//   www2 (age 1.2s)
	//   app1 (static server)
	//   dropped www3 (older than 6s: age 8.2s)
}
