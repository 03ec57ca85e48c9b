package failure

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestManualListsEveryErrorReason(t *testing.T) {
	page, err := os.ReadFile("../../../../contrib/docs/reference/reasons.md")
	if err != nil {
		t.Fatal(err)
	}
	listed := regexp.MustCompile("(?m)^\\| \\d{3} \\| `\\w+`").FindAllString(string(page), -1)
	var want []string
	for r, a := range responses {
		// This check excludes MalformedHead, because malformed requests are reported under the
		// parser's own reasons. Two pages are intended, but an operator finds them among the errors.
		if a.status >= 400 && Reason(r) != MalformedHead && (!Reason(r).IsIntended() || Reason(r) == ReloadPage || Reason(r) == Maintenance) {
			want = append(want, fmt.Sprintf("| %d | `%s`", a.status, a.name))
		}
	}
	slices.Sort(listed)
	slices.Sort(want)
	if diff := cmp.Diff(want, listed); diff != "" {
		t.Errorf("reasons (-code +page):\n%s", diff)
	}
}
