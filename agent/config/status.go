package config

import (
	"net/netip"
	"strings"
)

// Status configures the path of the status page and access to it.
type Status struct {
	Path  string         // begins and ends with a slash. Default /backhand/
	Allow []netip.Prefix // default: loopback
	Users string         // htpasswd file for basic auth, required in addition to Allow; "": none
	// NoRecentRequests turns off the data of 'backhand errors' and 'backhand top'.
	NoRecentRequests bool
	// NoOutsideCheck turns off the check of the site's published addresses.
	NoOutsideCheck bool
}

const defaultStatusPath = "/backhand/"

func (p *parser) readStatus(s *section) {
	st := &p.cfg.Status
	st.Path = defaultStatusPath
	if text, ok := s.StringOr("path", defaultStatusPath); ok {
		st.Path = text
		switch {
		case !strings.HasPrefix(text, "/") || !strings.HasSuffix(text, "/") || len(text) < 3:
			p.Errorf(s.LineOf("path"),
				"status.path is %q: use a path that begins and ends with /, such as %q", text,
				defaultStatusPath)
		default:
			if err := checkPath(text); err != nil {
				p.Errorf(s.LineOf("path"), "status.path is %q: %v", text, err)
			}
		}
	}
	st.Allow = p.readNetworks(s, "allow")
	if !s.Has("allow") {
		st.Allow = loopbackNetworks()
	}
	st.Users = p.readUsers(s)
	st.NoRecentRequests = !s.BoolOr("recent_requests", true)
	st.NoOutsideCheck = !s.BoolOr("outside_check", true)
	s.ReportUnknownKeys()
}
