package human

import "testing"

func TestVersionsAreListedInOrder(t *testing.T) {
	got := ListClauses([]string{"v2.0 on www3", "v1.10 on www1", "v1.9 on www2"})
	if want := "v1.9 on www2; v1.10 on www1; v2.0 on www3"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
