package candidacy_test

import (
	"strings"
	"testing"

	"backhand/candidacy"
	"backhand/candidacy/candidacytest"
)

func TestAccepts(t *testing.T) {
	const farm = "www1 label=primary load=9\nself www2 zone=b load=0.1\nwww3 load=0.1 age=1m"
	for chain, want := range map[string]string{
		"auto":                             "www2 www1 www3",
		"removeSelf; byAge 6":              "www2 www1 www3",
		"off":                              "www2 www1 www3",
		"byExpr load1 < 4":                 "www2 www1 www3",
		"byZone b":                         "www2 www1 www3",
		`byExpr has("primary") ? 0 : 1`:    "www2 www1 www3",
		"byLabel primary":                  "www1",
		"byLabel primary; addSelf":         "www2 www1",
		"addSelf; byLabel primary":         "www1",
		"byHostname [13]; byHostname [23]": "www3",
		`byExpr zone == "b"`:               "www2",

		`byExpr method == "GET" or has("primary")`:                         "www1",
		`byExpr method == "POST" or has("primary")`:                        "www2 www1 www3",
		`byExpr has("primary") && load1 < 4`:                               "www1",
		`byExpr has("primary") || load1 > 4`:                               "www2 www1 www3",
		`byExpr name != "www2" && !(load1 > 4 || age > 6) && cpus in [99]`: "www1 www3",
		`byExpr let twice = load1 * 2; name != "www3" && twice == 1000`:    "www2 www1",
	} {
		steps := strings.Split(chain, "; ")
		if strings.Contains(chain, "let ") {
			steps = []string{chain}
		}
		c, errs := candidacy.Builtin().Parse(steps)
		if errs != nil {
			t.Fatal(chain, errs)
		}
		req := &candidacy.Request{Method: "POST", Farm: candidacytest.Cluster(farm)}
		var got []string
		for _, m := range req.Farm.Members {
			if c.Accepts(req, m) {
				got = append(got, m.Name)
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s accepts %v, want %s", chain, got, want)
		}
	}
}
