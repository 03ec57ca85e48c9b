package agent

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"backhand/gossip/finding"
)

func TestErrorPageFileIsOptionalAndReloaded(t *testing.T) {
	t.Parallel()
	file, sorry := filepath.Join(t.TempDir(), "503.html"), startOrigin(t, "sorry")
	f := startAgent(t, fmt.Sprintf(`{head}
[[farm]]
name = "down"
forward_down = %q
forward_status = 503
[[route]]
path = "/down"
farm = "down"
[[route]]
answer = 503
error_pages = { 503 = %q }
`, sorry.URL, file), Options{})
	check := func(wantBody string, wantFinding bool) {
		t.Helper()
		code, body := f.get("/")
		found := slices.ContainsFunc(f.View().Findings, func(f finding.Finding) bool { return f.Kind == finding.ErrorPage.Name })
		if code != 503 || body != wantBody || found != wantFinding {
			t.Errorf("got %d %q and finding %v, want %q and %v", code, body, found, wantBody, wantFinding)
		}
	}
	check("", true)
	for _, text := range []string{"first", "second"} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := f.Reload(); err != nil {
			t.Fatal(err)
		}
		check(text, false)
	}
	if os.Remove(file) != nil || f.Reload() == nil {
		t.Error("a reload without the file succeeded")
	}
	check("second", false)
	if code, body := f.get("/down"); code != 503 || body == "" {
		t.Errorf("the fallback page: got %d %q", code, body)
	}
}
