package config

import (
	"log/slog"
	"path"
	"strings"
)

// Log configures the access log and the level of the agent's own log.
type Log struct {
	// Access is a file, or "-" for standard output. Default: none.
	Access string
	// Format is LogCombined or LogJSON. Default: LogCombined.
	Format string
	// Level is the lowest level that the agent's own log reports. Default: info.
	Level slog.Level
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
	if s.Has("format") && !s.Has("access") {
		p.Odd(s.LineOf("format"),
			`log.format has no effect without log.access: set access = "/var/log/backhand/access.log"`)
	}
	s.ReportUnknownKeys()
}

func (p *parser) readAccessLogPath(s *section) string {
	text, ok := readPathSetting(s, "access", "/var/log/backhand/access.log")
	switch {
	case !ok || text == "" || text == "-":
	case text == "/dev/stdout" || text == "/dev/stderr": // the agent uses its inherited descriptor
	case !path.IsAbs(text):
		p.Wrong(s.LineOf("access"),
			`log.access is %q: use an absolute path, or "-" for standard output`, text)
	case strings.HasSuffix(text, "/"):
		p.Wrong(s.LineOf("access"),
			`log.access is %q, a directory: add a file name, such as "%saccess.log"`, text, text)
	default:
		if strings.ContainsAny(text, "%$") {
			p.Odd(s.LineOf("access"), "log.access is %q, in which %% and $ are not expanded: "+
				"use a fixed name, and let logrotate add the date", text)
		}
		if err := p.env.Writable(text); err != nil {
			p.Odd(s.LineOf("access"), "log.access %q is not writable, so log lines are lost: %v: "+
				"give the agent's user write access to the file or its directory", text, err)
		}
	}
	return text
}
