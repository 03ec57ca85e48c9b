package config

import (
	"strings"
	"testing"
)

// hostWithVariables returns a simulated host with the given environment variables. The list has the
// form "NAME=value NAME=value", and OTEL_ is prepended to each name.
func hostWithVariables(list string) Env {
	env := hostEnv()
	env.LookupEnv = func(name string) (string, bool) {
		for entry := range strings.FieldsSeq(list) {
			if value, ok := strings.CutPrefix("OTEL_"+entry, name+"="); ok {
				return value, true
			}
		}
		return "", false
	}
	return env
}

func TestTracing(t *testing.T) {
	const local, base = "http://localhost:4318/v1/traces", "EXPORTER_OTLP_ENDPOINT=https://a/otlp/ "
	for _, tc := range []struct {
		text, variables string
		want            Tracing
		warns           bool
	}{
		{"", base + "TRACES_SAMPLER=always_on", Tracing{}, false},
		{"[tracing]", "", Tracing{local, 1, false, ""}, false},
		{"[tracing]", base, Tracing{"https://a/otlp/v1/traces", 1, false, ""}, false},
		{"[tracing]", base + "EXPORTER_OTLP_TRACES_ENDPOINT=http://b", Tracing{"http://b/", 1, false, ""}, false},
		{
			"[tracing]\nendpoint = 'http://c:1'\nsample_ratio = 0\nservice_name = 'lb'",
			base + "TRACES_SAMPLER=always_on",
			Tracing{"http://c:1/v1/traces", 0, false, "lb"},
			false,
		},
		{"[tracing]\nendpoint = 'http://c/x'\nsample_ratio = 0.5", "", Tracing{"http://c/x", 0.5, false, ""}, false},
		{"[tracing]\nendpoint = 'http://localhost:4318/'", "", Tracing{local, 1, false, ""}, false},
		{"[tracing]\nendpoint = '" + local + "/'", "", Tracing{local, 1, false, ""}, false},
		{"[tracing]\nendpoint = 'http://c/x/'", "", Tracing{"http://c/x/", 1, false, ""}, false},
		{"[tracing]\nsample_ratio = '${OTEL_R}'", "R=0.25", Tracing{local, 0.25, false, ""}, false},
		{"[tracing]", "TRACES_SAMPLER=parentbased_traceidratio TRACES_SAMPLER_ARG=0.1", Tracing{local, 0.1, false, ""}, false},
		{"[tracing]", "TRACES_SAMPLER=always_off", Tracing{local, 0, true, ""}, false},
		{"[tracing]", "TRACES_SAMPLER=traceidratio TRACES_SAMPLER_ARG=7", Tracing{local, 1, true, ""}, true},
		{"[tracing]", "TRACES_SAMPLER=xray", Tracing{local, 1, false, ""}, true},
		{"[tracing]", "EXPORTER_OTLP_PROTOCOL=grpc", Tracing{local, 1, false, ""}, true},
		{"[tracing]", "SDK_DISABLED=true", Tracing{}, true},
		{"[tracing]", "TRACES_EXPORTER=none", Tracing{}, true},
	} {
		c := mustParse(t, "cluster = 'web'\n"+tc.text, hostWithVariables(tc.variables))
		if c.Tracing != tc.want || len(c.Warnings) > 0 != tc.warns {
			t.Errorf("%q with %q: got %+v and %q, want %+v", tc.text, tc.variables, c.Tracing, c.Warnings, tc.want)
		}
	}
}

func TestTracingErrors(t *testing.T) {
	for _, tc := range []struct{ text, variables, want string }{
		{"endpoint = 'collector:4318'", "", "not an http or https URL"},
		{"endpoint = ''", "", "not an http or https URL"},
		{"endpoint = 'https://ann:secret@a'", "", "OTEL_EXPORTER_OTLP_HEADERS"},
		{"endpoint = 'https://a/?key=secret'", "", "OTEL_EXPORTER_OTLP_HEADERS"},
		{"", "EXPORTER_OTLP_ENDPOINT=https://ann:secret@a", "OTEL_EXPORTER_OTLP_ENDPOINT has a user"},
		{"sample_ratio = 10", "", "from 0 to 1"},
		{"sample_ratio = nan", "", "from 0 to 1"},
		{"sample_ratio = [1]", "", "from 0 to 1"},
	} {
		got := strings.Join(parseErrors(t, "cluster = 'web'\n[tracing]\n"+tc.text, hostWithVariables(tc.variables)), "\n")
		if !strings.Contains(got, tc.want) || strings.Contains(got, "secret") {
			t.Errorf("%q: got %q, want %q and no credentials", tc.text, got, tc.want)
		}
	}
}
