package agent

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// callWithToken requests the path with the given token and returns the status. If the token is
// empty, none is sent.
func (a *athenaAgent) callWithToken(path, token string) int {
	a.t.Helper()
	req, err := http.NewRequestWithContext(a.t.Context(), http.MethodGet, a.apiURL+path, nil)
	if err != nil {
		a.t.Fatal(err)
	}
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	res, err := client.Do(req)
	if err != nil {
		a.t.Fatal(err)
	}
	res.Body.Close()
	return res.StatusCode
}

func TestTokensApplyAfterReload(t *testing.T) {
	t.Parallel()
	const first, second = "first-0123456789abcdef", "second-0123456789abcdef"
	file := filepath.Join(t.TempDir(), "tokens")
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("deploy " + first + " update\n")
	jobs := "token_file = \"" + file + "\"\n" + staticFarmConfig("jobs", "", "app01")
	a := startAthenaAgent(t, jobs)
	const off, on = "/athena/update/phys?h=app01,o=off,r=disks", "/athena/update/phys?h=app01,o=on"
	for _, row := range []struct {
		name, path, token string
		want              int
	}{
		{"an endpoint that needs no token", "/athena/balance?jobs", "", 200},
		{"no token", off, "", 401},
		{"a wrong token", off, second, 401},
		{"the right token", off, first, 200},
	} {
		if got := a.callWithToken(row.path, row.token); got != row.want {
			t.Errorf("%s: %d, want %d", row.name, got, row.want)
		}
	}
	if log := a.logText(); !strings.Contains(log, `by="deploy at 127.0.0.1"`) {
		t.Errorf("the log does not name the token's owner:\n%s", log)
	}

	write("deploy " + second + " update,balance\n")
	if got := a.callWithToken(on, second); got != 401 {
		t.Errorf("before the reload, the new token got %d, want 401", got)
	}
	a.reloadConfig(jobs)
	if got := [...]int{a.callWithToken(on, first), a.callWithToken(on, second), a.callWithToken("/athena/balance?jobs", "")}; got != [...]int{401, 200, 401} {
		t.Errorf("after the reload, the old token, the new token and a query without one got %v, want 401 200 401", got)
	}
	write("nonsense\n")
	if err := a.Reload(); err == nil || !strings.Contains(err.Error(), file+":1: expected NAME TOKEN PART") {
		t.Errorf("reload with an invalid token file: got %v, want a syntax error", err)
	}
	if got := a.callWithToken(on, second); got != 200 {
		t.Errorf("after a failed reload, the token got %d, want 200", got)
	}
	a.reloadConfig(staticFarmConfig("jobs", "", "app01"))
	if got := a.callWithToken(on, ""); got != 200 {
		t.Errorf("without a token file, an update got %d, want 200", got)
	}
}
