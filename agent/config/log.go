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
	LogCombined = "combined" // Apache's, with more fields behind it
	LogJSON     = "json"     // an object a line
)

func (p *parser) readLog(s *section) {
	l := &p.cfg.Log
	l.Access = p.readAccess(s)
	l.Format = s.Word("format", LogCombined, LogCombined, LogJSON)
	level := s.Word("level", "info", "debug", "info", "warn", "error")
	_ = l.Level.UnmarshalText([]byte(level)) // slog knows all four names
	if s.Has("format") && !s.Has("access") {
		p.Odd(s.LineOf("format"), `log.format is that of no log: write access = "/var/log/backhand/access.log", too`)
	}
	s.Close()
}

func (p *parser) readAccess(s *section) string {
	text, ok := readPlace(s, "access", "/var/log/backhand/access.log")
	switch {
	case !ok || text == "" || text == "-":
	case !path.IsAbs(text):
		p.Wrong(s.LineOf("access"), `log.access is %q: write a path that begins with /, or "-" for standard output`, text)
	case strings.HasSuffix(text, "/"):
		p.Wrong(s.LineOf("access"), `log.access is %q, a directory: write the file, too, such as "%saccess.log"`, text, text)
	default:
		if strings.ContainsAny(text, "%$") {
			p.Odd(s.LineOf("access"), "log.access is %q with these very signs: write a plain name, and let logrotate date it", text)
		}
		if err := p.env.Writable(text); err != nil {
			p.Odd(s.LineOf("access"), "log.access %q cannot be written, and its lines are lost: %v: give the file, or its directory, to the user that the "+
				"agent runs as", text, err)
		}
	}
	return text
}
