package agent

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
)

func TestFailingAuthServiceIsReported(t *testing.T) {
	t.Parallel()
	service := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	service.Config.Protocols = new(http.Protocols)
	service.Config.Protocols.SetUnencryptedHTTP2(true)
	service.Start()
	defer service.Close()
	f := startAgent(t, fmt.Sprintf("{head}[[route]]\nto = %q\nforward_auth = { url = 'h2c://%s/verify' }\n",
		startOrigin(t, "app").URL, service.Listener.Addr()), Options{})
	if status, body := f.get("/"); status != http.StatusOK {
		t.Fatalf("with the service: got %d %q", status, body)
	}
	service.Close()
	if status, body := f.get("/"); status != http.StatusBadGateway {
		t.Fatalf("without the service: got %d %q", status, body)
	}
	f.eventually(func() error {
		for path, want := range map[string]string{"view.json": `"kind": ?"service"`, "metrics": `reason="service".*\} 1`} {
			if _, body := f.get("/backhand/" + path); !regexp.MustCompile(want).MatchString(body) {
				return fmt.Errorf("%s lacks %s", path, want)
			}
		}
		return nil
	})
	if log := f.logText(); !strings.Contains(log, "a service that a route depends on failed") {
		t.Errorf("the log lacks the failure:\n%s", log)
	}
}
