package agent

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"strings"
	"testing"

	"backhand/proxy"
)

func TestEnvironmentValuesAreRedacted(t *testing.T) {
	const secret = "s3cr3t-of-the-site"
	o := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/health" {
			w.WriteHeader(http.StatusForbidden)
		}
		fmt.Fprint(w, r.Header.Get("Authorization"))
	}))
	t.Cleanup(o.Close)
	t.Setenv("TOKEN", secret)
	t.Setenv("AT", o.Listener.Addr().String())
	f := startAgent(t, `{head}
[[serve]]
farm = "own"
origin = "${AT}"
check = "/health?token=${TOKEN}"
[[farm]]
name = "web"
member = [{ name = "a", url = "${AT}/${TOKEN}" }]
forward_off = "http://${AT}/?${TOKEN}"
[[route]]
path = "/${TOKEN}"
farm = "web"
chain = "byHash header:${TOKEN}"
request_headers = { Authorization = "Bearer ${TOKEN}" }
[tracing]
endpoint = "http://${AT}"
sample_ratio = 0
`, Options{})
	if _, got := f.get("/" + secret); got != "Bearer "+secret {
		t.Errorf("the member received %q, want the unredacted token", got)
	}
	e, err := f.client().Explain(t.Context(), proxy.Question{Host: "www.test", Target: "/" + secret})
	if err != nil {
		t.Fatal(err)
	}
	f.Agent.log.With("to", secret).Warn(secret, "err", errors.New(secret))
	explained, _ := json.Marshal(e)
	tracing := f.Agent.tracing.ProxySettings(f.Agent.config.Load(), f.Agent.config.Load)
	if got := tracing.Hide("/" + secret); got != "/${TOKEN}" {
		t.Errorf("spans would have %q", got)
	}
	view, _ := json.Marshal(f.View())
	_, page := f.get("/backhand/")
	if text := fmt.Sprint(f.explainForStatusPage("www.test", "/"+secret, netip.IPv6Loopback())); strings.Contains(text, "s3cr3t") {
		t.Errorf("the status page explains: %s", text)
	}
	for name, text := range map[string]string{"explain": string(explained), "the view": string(view), "the map": page, "the log": f.logText()} {
		if strings.Contains(text, "s3cr3t") || strings.Contains(text, os.Getenv("AT")) || !strings.Contains(text, "${TOKEN}") {
			t.Errorf("%s: %s", name, text)
		}
	}
}

func TestFallbackQueryIsNotShown(t *testing.T) {
	o := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(http.StatusInternalServerError)
		fmt.Fprint(w, r.URL.RawQuery)
	}))
	t.Cleanup(o.Close)
	f := startAgent(t, `{head}
[[farm]]
name = "web"
forward_down = "`+o.URL+`/sorry?key=s3cr3t"
[[route]]
path = "/"
farm = "web"
`, Options{})
	for range 3 {
		if _, got := f.get("/"); got != "key=s3cr3t" {
			t.Fatalf("the fallback received %q", got)
		}
	}
	e, err := f.client().Explain(t.Context(), proxy.Question{Host: "www.test", Target: "/"})
	if err != nil {
		t.Fatal(err)
	}
	explained, _ := json.Marshal(e)
	view, _ := json.Marshal(f.View())
	_, page := f.get("/backhand/?url=/")
	_, metrics := f.get("/backhand/metrics")
	for name, text := range map[string]string{"explain": string(explained), "view": string(view), "page": page, "metrics": metrics} {
		if strings.Contains(text, "s3cr3t") || !strings.Contains(text, "/sorry") {
			t.Errorf("%s: %s", name, text)
		}
	}
}
