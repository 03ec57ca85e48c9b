package agent

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"backhand/agent/filecheck"
	"backhand/agent/internal/process/component/componenttest"
)

const validUser = "joe:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=\n"

func TestReadinessFollowsThePasswordFile(t *testing.T) {
	t.Parallel()
	users := filepath.Join(t.TempDir(), "users")
	f := startAgent(t, componenttest.WithRoutes("{path='/', answer=204, users='"+users+"'}"), Options{})
	if code, body := f.get("/backhand/ready"); code != 503 || f.readiness.canServe() {
		t.Errorf("without the password file: got %d %s, want 503", code, body)
	}
	if err := os.WriteFile(users, []byte(validUser), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := f.Reload(); err != nil {
		t.Fatal(err)
	}
	f.waitForReadiness(200)
}

// The agent rereads client_ca without parsing the configuration again.
func TestRoutesOpenWhenTheClientCAAppears(t *testing.T) {
	t.Parallel()
	dir, caDir, ca := t.TempDir(), t.TempDir(), componenttest.NewCA(t)
	ca.Write(t, dir, "site", 1, "a.test")
	cfg := componenttest.LoadFile(t, componenttest.WithRoutes("{path='/', farm='web', client_cert=true}")+fmt.Sprintf(`
[[listen]]
address = ':1'
certificates = [{ cert = '%s/site.pem', key = '%[1]s/site.key' }]
client_ca = '%s/ca.pem'`, dir, caDir), nil)
	ca.Write(t, caDir, "client", 2, "client.test")
	renewed, _, err := cfg.Renewed(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	var closed filecheck.ClosedRoutes
	if !closed.RefuseAllClients(cfg, false) {
		t.Error("the routes are open without the CA file")
	}
	if closed.RefuseAllClients(renewed, false) {
		t.Error("the routes stay closed with the CA file")
	}
}
