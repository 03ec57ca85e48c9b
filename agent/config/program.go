package config

import (
	"path"
	"strings"

	"backhand/gossip/text/human"
)

// checkProgram reports whether the program that key names can be run. Reading it through the Env
// also makes 'backhand check' warn if the service's sandbox hides it. A value that is not a path is
// never shown, because it may be a command line with credentials.
func (p *parser) checkProgram(s *section, key, program, example string) bool {
	name := s.FullKey(key)
	if program == "" {
		return false
	}
	if !path.IsAbs(program) || strings.ContainsAny(program, " \t") {
		p.Errorf(s.LineOf(key), "%s must be an absolute path without arguments, such as %s", name, example)
		return false
	}
	switch _, perm, err := p.env.ReadSecret(program); {
	case err != nil:
		p.reportUnreadable(s, key, program, err)
	case perm&0o111 == 0:
		p.reportUnusable(s, key, program, "%s is not executable: run chmod +x %s", name, human.ShellWord(program))
	case perm&0o002 != 0:
		p.reportUnusable(s, key, program, "%s can be changed by any user: run chmod o-w %s", name, human.ShellWord(program))
	default:
		return true
	}
	return false
}
