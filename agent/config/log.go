package config

import (
	"log/slog"
	"path"
	"slices"
	"strings"
	"time"

	"backhand/proxy/h1"
)

// Log configures the access log and the level of the agent's own log.
type Log struct {
	// Access is a file, or "-" for standard output. Default: none.
	Access string
	// Format is LogCombined or LogJSON. Default: LogCombined.
	Format string
	// Level is the lowest level that the agent's own log reports. Default: info.
	Level slog.Level

	// MinStatus and MinDuration limit the access log to the requests that reach one of them. Zero
	// is not set. Default: all requests are logged.
	MinStatus   int
	MinDuration time.Duration
	// RequestHeaders and ResponseHeaders name the headers to add to the JSON format, in lower case
	// and separated by spaces. They are strings so that Log is comparable. Default: none.
	RequestHeaders, ResponseHeaders string
}

// The formats of the access log.
const (
	LogCombined = "combined" // Apache's format with extra fields appended
	LogJSON     = "json"     // one object per line
)

func (p *parser) readLog(s *section) {
	l := &p.cfg.Log
	l.Access = p.readAccessLogPath(s)
	l.Format = s.Enum("format", LogCombined, LogCombined, LogJSON)
	level := s.Enum("level", "info", "debug", "info", "warn", "error")
	_ = l.Level.UnmarshalText([]byte(level)) // slog knows all four names
	l.MinStatus = s.Integer("min_status", 0, 100, 599)
	l.MinDuration = s.Duration("min_duration", 0, time.Millisecond, 24*time.Hour)
	l.RequestHeaders = p.readLoggedHeaders(s, "request_headers")
	l.ResponseHeaders = p.readLoggedHeaders(s, "response_headers")
	for _, key := range []string{"format", "min_status", "min_duration", "request_headers", "response_headers"} {
		switch {
		case !s.Has(key):
		case !s.Has("access"):
			p.Warnf(s.LineOf(key),
				`log.%s has no effect without log.access: set access = "/var/log/backhand/access.log"`, key)
		case strings.HasSuffix(key, "_headers") && l.Format != LogJSON:
			p.Warnf(s.LineOf(key), `log.%s has no effect in the combined format: set format = "json"`, key)
		}
	}
	s.ReportUnknownKeys()
}

// maxLoggedHeaders limits each list of headers, and with it the size of a log line.
const maxLoggedHeaders = 32

// readLoggedHeaders returns a list of header names in the form of Log.RequestHeaders.
func (p *parser) readLoggedHeaders(s *section, key string) string {
	var names []string
	for _, it := range s.SplitStrings(key, `"Content-Type"`) {
		switch name := strings.ToLower(it.Text); {
		case !h1.ValidToken([]byte(name)) || strings.Contains(name, "*"):
			p.Errorf(it.Line, `log.%s has %q: use the name of one header, such as "Content-Type", `+
				"without a colon or wildcard", key, it.Text)
		case h1.IDOf(name).Ours():
			p.Errorf(it.Line, "log.%s has %q, which is internal to the agents: remove it", key, it.Text)
		case len(names) <= maxLoggedHeaders && !slices.Contains(names, name):
			names = append(names, name)
		}
	}
	if len(names) > maxLoggedHeaders {
		p.Errorf(s.LineOf(key), "log.%s has more than %d headers: remove some", key, maxLoggedHeaders)
	}
	return strings.Join(names, " ")
}

func (p *parser) readAccessLogPath(s *section) string {
	text, ok := readPathSetting(s, "access", "/var/log/backhand/access.log")
	switch {
	case !ok || text == "" || text == "-":
	case text == "/dev/stdout" || text == "/dev/stderr": // the agent uses its inherited descriptor
	case !path.IsAbs(text):
		p.Errorf(s.LineOf("access"),
			`log.access is %q: use an absolute path, or "-" for standard output`, text)
	case strings.HasSuffix(text, "/"):
		p.Errorf(s.LineOf("access"),
			`log.access is %q, a directory: add a file name, such as "%saccess.log"`, text, text)
	default:
		if strings.ContainsAny(text, "%$") {
			p.Warnf(s.LineOf("access"), "log.access is %q, in which %% and $ are not expanded: "+
				"use a fixed name, and let logrotate add the date", text)
		}
		if err := p.env.Writable(text); err != nil {
			p.Warnf(s.LineOf("access"), "log.access %q is not writable, so log lines are lost: %v: "+
				"give the agent's user write access to the file or its directory", text, err)
		}
	}
	return text
}
