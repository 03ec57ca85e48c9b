package hop

import "testing"

func TestParseRouteLimitsFlags(t *testing.T) {
	for value, want := range map[string]RouteLimits{
		"0,0,keep-location":                  {KeepLocation: true},
		"0,0,excuse-404":                     {Excuse404: true},
		"0,0,keep-location,excuse-404,later": {KeepLocation: true, Excuse404: true},
		"0,0,later":                          {},
	} {
		if got, ok := ParseRouteLimits(value); !ok || got != want {
			t.Errorf("ParseRouteLimits(%q) = %+v, %v; want %+v", value, got, ok, want)
		}
	}
}
