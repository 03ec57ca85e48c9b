package tracing

import (
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"backhand/agent/config"
	"backhand/proxy"
)

// sendTo sends two spans to a server with the given handler. A nil handler refuses connections.
func sendTo(t *testing.T, serviceName string, handler http.HandlerFunc) (lost int, err error) {
	server := httptest.NewServer(handler)
	defer server.Close()
	if handler == nil {
		server.Listener.Close()
	}
	sender := &otlpSender{settings: settings{
		Tracing: config.Tracing{Endpoint: server.URL + "/secret/traces", ServiceName: serviceName},
	}}
	return sender.send(t.Context(), []proxy.Span{
		{TraceID: [16]byte{1}, ID: [8]byte{2}, Name: "GET \xff", TraceState: "invalid\xff"},
		{TraceID: [16]byte{1}, ID: [8]byte{3}, Attributes: []slog.Attr{slog.String("url.path", "/\xff")}},
	})
}

// clearVariables hides the OTEL_* variables of the developer's environment.
func clearVariables(t *testing.T) {
	for _, entry := range os.Environ() {
		if name, _, _ := strings.Cut(entry, "="); strings.HasPrefix(name, "OTEL_") {
			t.Setenv(name, "")
		}
	}
}

func TestVariablesAndInvalidUTF8(t *testing.T) {
	clearVariables(t)
	t.Setenv("OTEL_EXPORTER_OTLP_HEADERS", "authorization=Bearer%20secret")
	t.Setenv("OTEL_SERVICE_NAME", "from-variable")
	t.Setenv("OTEL_RESOURCE_ATTRIBUTES", "zone=north")
	for setting, want := range map[string]string{"": "from-variable", "from-setting": "from-setting"} {
		lost, err := sendTo(t, setting, func(_ http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			if !strings.Contains(string(body), want) || !strings.Contains(string(body), "north") ||
				r.Header.Get("Authorization") != "Bearer secret" {
				t.Errorf("got %v %q, want the service %s", r.Header, body, want)
			}
		})
		if lost != 0 || err != nil {
			t.Errorf("lost %d: %v", lost, err)
		}
	}
}

func TestFailuresRevealNoCredentials(t *testing.T) {
	clearVariables(t)
	saved := retry
	defer func() { retry = saved }()
	retry.InitialInterval, retry.MaxElapsedTime = 1, 1
	respond := func(status int, body string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(status)
			_, _ = io.WriteString(w, body)
		}
	}
	for _, tc := range []struct {
		handler http.HandlerFunc
		lost    int
		want    string
	}{
		{nil, 2, "connection refused"},
		{respond(401, "wrong token secret"), 2, "status 401"},
		{respond(503, "secret"), 2, "unavailable"},
		{respond(200, "secret"), 2, "no valid OTLP/HTTP response"},
		{respond(200, `{"partialSuccess":{"rejectedSpans":1,"errorMessage":"secret"}}`), 1, "rejected some"},
		{respond(200, `{"partialSuccess":{"errorMessage":"secret"}}`), 0, ""},
	} {
		lost, err := sendTo(t, "", tc.handler)
		text := ""
		if err != nil {
			text = err.Error()
		}
		if lost != tc.lost || (err == nil) != (lost == 0) || !strings.Contains(text, tc.want) || strings.Contains(text, "secret") {
			t.Errorf("lost %d with %q, want %d with %q", lost, text, tc.lost, tc.want)
		}
	}
}
