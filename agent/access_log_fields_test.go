package agent

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

func TestReloadAppliesAccessLogFilterAndHeaders(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "access.log")
	file := fmt.Sprintf("{head}\n[[route]]\npath = '/ok'\nanswer = 200\n[log]\naccess = %q\nformat = 'json'\n", path)
	f := startAgent(t, file+"min_status = 599\n", Options{})
	f.writeConfig(file + "min_status = 400\nrequest_headers = ['User-Agent']\nresponse_headers = ['X-Request-Id']\n")
	if err := f.Reload(); err != nil {
		t.Fatal(err)
	}
	for _, target := range []string{"/ok", "/missing"} {
		if _, _, err := get(f.url + target); err != nil {
			t.Fatal(err)
		}
	}
	f.stop()
	if err := f.waitForExit(); err != nil {
		t.Error(err)
	}
	text, err := os.ReadFile(path)
	m := regexp.MustCompile(`^{.*"/missing".*"id":"(\w{32})".*"request_headers":{"user-agent":"Go-[^"]+"},` +
		`"response_headers":{"x-request-id":"(\w+)"}}\n$`).FindStringSubmatch(string(text))
	if m == nil || m[1] != m[2] {
		t.Errorf("the log is %s, %v; want one line with the ID and the headers", text, err)
	}
}
