package finding

import "testing"

func TestKindsAreSortedAndDocumented(t *testing.T) {
	previous := ""
	for k := range All() {
		if k.Name <= previous || k.Meaning == "" || k.Fix == "" || ByName(k.Name) != *k {
			t.Errorf("after %q comes %+v", previous, k)
		}
		previous = k.Name
	}
	if got := ByName("other"); got != (Kind{Name: "other"}) {
		t.Errorf("an unknown kind is %+v", got)
	}
}
