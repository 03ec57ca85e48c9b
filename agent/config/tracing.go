package config

import (
	"cmp"
	"errors"
	"net/url"
	"strconv"
	"strings"
)

// Tracing configures the export of traces, with the OTEL_* variables applied. The exporter itself
// reads the variables for headers, TLS, compression and timeouts.
type Tracing struct {
	Endpoint    string  // the complete URL for OTLP/HTTP; "": tracing is off
	SampleRatio float64 // from 0 to 1
	// IgnoreProxies applies SampleRatio even if a trusted proxy has made a sampling decision. It
	// is set for the SDK's samplers that ignore the parent, and selects the trace IDs that they do.
	IgnoreProxies bool
	ServiceName   string // "": from the environment, or "backhand"
}

const (
	defaultTracingEndpoint = "http://localhost:4318"
	otlpTracesPath         = "/v1/traces"
)

// readTracing reads [tracing]. Settings override variables, which apply only if the table exists.
func (p *parser) readTracing(s *section) {
	defer s.ReportUnknownKeys()
	var t Tracing
	endpoint, hasEndpoint := s.StringOr("endpoint", defaultTracingEndpoint)
	s.SetDefault("service_name", "backhand") // applied by the exporter, after the variables
	t.ServiceName, _ = s.String("service_name", `"backhand"`)
	t.SampleRatio = readSampleRatio(s)
	if !s.Exists() {
		return
	}
	source := "tracing.endpoint"
	if !hasEndpoint {
		source, endpoint = p.tracingEndpointFromEnv()
	} else {
		endpoint = trimEndpointSlash(endpoint)
	}
	var err error
	t.Endpoint, err = parseTracingEndpoint(endpoint)
	if err != nil {
		// The value is not shown, because it may contain credentials.
		p.Errorf(s.LineOf("endpoint"), "%s %v", source, err)
	}
	protocol := cmp.Or(p.getenv("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL"), p.getenv("OTEL_EXPORTER_OTLP_PROTOCOL"))
	if protocol == "grpc" && !hasEndpoint {
		p.Warnf(s.Line(), "the OTEL_EXPORTER_OTLP variables select gRPC, but traces are sent over "+
			"HTTP: set tracing.endpoint to the collector's HTTP port, usually 4318")
	}
	if !s.Has("sample_ratio") {
		p.applySamplerVariables(s, &t)
	}
	if strings.EqualFold(p.getenv("OTEL_SDK_DISABLED"), "true") ||
		p.getenv("OTEL_TRACES_EXPORTER") == "none" {
		p.Warnf(s.Line(), "[tracing] has no effect, because OTEL_SDK_DISABLED or "+
			"OTEL_TRACES_EXPORTER turns it off: remove the variable or the table")
		return
	}
	p.cfg.Tracing = t
}

// readSampleRatio reads sample_ratio, which unlike other numbers may be 0.
func readSampleRatio(s *section) float64 {
	s.SetDefault("sample_ratio", 1)
	v := s.Get("sample_ratio")
	if v == nil {
		return 1
	}
	var text string
	switch n := v.Raw.(type) {
	case int64:
		text = strconv.FormatInt(n, 10)
	case float64:
		text = strconv.FormatFloat(n, 'g', -1, 64)
	case string: // such as the value of ${NAME}
		text = n
	}
	ratio, ok := parseRatio(text)
	if !ok {
		s.ReportWrongType("sample_ratio", v, "a number from 0 to 1, such as 0.01 for 1% of requests")
	}
	return ratio
}

// parseRatio parses a number from 0 to 1. Otherwise it returns 1 and false.
func parseRatio(text string) (ratio float64, ok bool) {
	if f, err := strconv.ParseFloat(text, 64); err == nil && f >= 0 && f <= 1 {
		return f, true
	}
	return 1, false
}

// tracingEndpointFromEnv returns the endpoint that applies without the setting, and its source.
func (p *parser) tracingEndpointFromEnv() (source, endpoint string) {
	const complete, base = "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "OTEL_EXPORTER_OTLP_ENDPOINT"
	endpoint = p.getenv(complete)
	if endpoint != "" {
		if u, err := url.Parse(endpoint); err == nil && u.Path == "" {
			endpoint += "/" // the specification adds no path to this variable
		}
		return complete, endpoint
	}
	return base, strings.TrimRight(cmp.Or(p.getenv(base), defaultTracingEndpoint), "/") + otlpTracesPath
}

// trimEndpointSlash removes slashes after the host or the standard path, where a collector would
// respond with 404. Any other path may need its slash.
func trimEndpointSlash(endpoint string) string {
	trimmed := strings.TrimRight(endpoint, "/")
	if u, err := url.Parse(trimmed); err == nil && (u.Path == "" || strings.HasSuffix(u.Path, otlpTracesPath)) {
		return trimmed
	}
	return endpoint
}

// parseTracingEndpoint returns the URL, with the standard path if it has none. An error continues
// a sentence that begins with the name of the setting.
func parseTracingEndpoint(text string) (string, error) {
	u, err := url.Parse(text)
	switch {
	case err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Hostname() == "":
		return "", errors.New(`is not an http or https URL: use one such as "http://collector:4318"`)
	case u.User != nil || strings.ContainsAny(text, "?#"):
		return "", errors.New("has a user or a query, which would not be sent: " +
			"put credentials into the variable OTEL_EXPORTER_OTLP_HEADERS")
	}
	u.Path = cmp.Or(u.Path, otlpTracesPath)
	return u.String(), nil
}

// applySamplerVariables applies OTEL_TRACES_SAMPLER and its argument.
func (p *parser) applySamplerVariables(s *section, t *Tracing) {
	name := strings.ToLower(p.getenv("OTEL_TRACES_SAMPLER"))
	sampler, followsParent := strings.CutPrefix(name, "parentbased_")
	switch sampler {
	case "":
		return
	case "always_on":
	case "always_off":
		t.SampleRatio = 0
	case "traceidratio":
		var ok bool
		t.SampleRatio, ok = parseRatio(cmp.Or(p.getenv("OTEL_TRACES_SAMPLER_ARG"), "1"))
		if !ok {
			p.Warnf(s.Line(), "OTEL_TRACES_SAMPLER_ARG is not a number from 0 to 1, "+
				"so all requests are sampled: fix it, or set tracing.sample_ratio")
		}
	default:
		p.Warnf(s.Line(), "OTEL_TRACES_SAMPLER is %q, which is not supported, "+
			"so all requests are sampled: set tracing.sample_ratio", name)
		return
	}
	t.IgnoreProxies = !followsParent
}

// getenv returns the value of an environment variable, or "".
func (p *parser) getenv(name string) string {
	if p.env.LookupEnv == nil {
		return ""
	}
	value, _ := p.env.LookupEnv(name)
	return strings.TrimSpace(value)
}
