package h1

import (
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// The manual's HTTP page must list exactly the error reasons that the test cases produce, each
// under the right heading.
func TestManualMatchesCases(t *testing.T) {
	page, err := os.ReadFile("../../contrib/docs/reference/http.md")
	if err != nil {
		t.Fatal(err)
	}
	word := regexp.MustCompile("`([a-z_]+)`")
	got, status, heading := map[string][]string{}, map[string]string{}, ""
	for line := range strings.Lines(string(page)) {
		if h, ok := strings.CutPrefix(line, "## "); ok {
			heading = strings.TrimSpace(h)
		}
		cells := strings.Split(strings.TrimSpace(line), " | ")
		if !strings.HasPrefix(line, "| ") || len(cells) < 2 {
			continue
		}
		for _, w := range word.FindAllStringSubmatch(cells[len(cells)-1], -1) {
			got[heading] = append(got[heading], w[1])
			status[heading+w[1]] = cells[len(cells)-2]
		}
	}
	want := map[string]map[string]bool{
		"Normalized responses": {"last_line": true}, "Rejected responses": {}, "Rejected requests": {},
	}
	for _, c := range cases {
		_, mended, _ := strings.Cut(c.want, ", mended ")
		for w := range strings.FieldsSeq(mended) {
			want["Normalized responses"][w] = true
		}
		code, w, _ := strings.Cut(c.want, " ")
		switch isRequest := c.kind == request || c.kind == requestBody; {
		case strings.Contains(w, " ") || w == "" || code < "400" || code > "505":
		case isRequest:
			want["Rejected requests"][w] = true
			if s := status["Rejected requests"+w]; s != code {
				t.Errorf("%s: status %s on the page, %s in the case %q", w, s, code, c.name)
			}
		default:
			want["Rejected responses"][w] = true
		}
	}
	for heading, words := range want {
		slices.Sort(got[heading])
		got[heading] = slices.Compact(got[heading])
		if diff := cmp.Diff(slices.Sorted(maps.Keys(words)), got[heading]); diff != "" {
			t.Errorf("%s (-cases +page):\n%s", heading, diff)
		}
	}
}
