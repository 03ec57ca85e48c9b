package proxy

import (
	"net/http"
	"runtime"
	"strings"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/routing/htpasswd"
	"backhand/proxy/internal/routing/rate"
)

// newFilterSite returns the state of the filters of s. old is the previous site, or nil.
func newFilterSite(s *Settings, old *site, rates *rate.Table, now time.Time) *filter.Site {
	if old == nil {
		old = &site{shared: &filter.Site{HashSlots: htpasswd.NewHashLimiter(max(1, runtime.GOMAXPROCS(0)/2))}}
	}
	g := &filter.Site{HTTPSPort: s.HTTPSPort, AwaitsCertificate: s.AwaitsCertificate, Users: map[string]*htpasswd.File{}, HashSlots: old.shared.HashSlots}
	if s.Routes != nil {
		g.Networks = s.Routes.compiled().Networks()
	}
	open := func(path string) {
		switch f := old.shared.Users[path]; {
		case path == "" || g.Users[path] != nil:
		case f != nil:
			f.Reload(now)
			g.Users[path] = f
		default:
			g.Users[path] = htpasswd.Open(path, g.HashSlots, now)
		}
	}
	open(s.StatusUsers)
	for _, r := range s.Routes.compiled().All() {
		open(r.Users)
	}
	g.Limiters = s.Routes.compiled().NewLimiters(rates)
	return g
}

// checkStatusAccess guards the status page. Clients outside StatusAllow cannot guess passwords.
func (x *exchange) checkStatusAccess() error {
	// The page checks X-Forwarded-For itself. Probes learn nothing secret.
	name := strings.TrimPrefix(x.path.Raw, x.site.StatusPath)
	if (x.site.StatusUsers == "" && x.site.ClientHeader == "") || name == "live" || name == "ready" {
		return nil
	}
	x.identifyClient()
	if _, allow := x.statusPage(); allow != nil && !x.isExplain &&
		!(headers.ContainsAddr(allow, x.connInfo.peer) && headers.ContainsAddr(allow, x.client.Client)) {
		return failure.New(failure.ClientNotAllowed, nil)
	}
	x.accessRoutes = x.site.statusRules
	return x.applyRules(nil, false)
}

// recordLogin adds the user to the outcome. The name in a password that only the application checks
// is recorded only if it was refused, because some APIs use a secret key as the name.
func (x *exchange) recordLogin() {
	var login filter.Login
	if x.rules != nil {
		login = x.rules.Login
	}
	if x.status == http.StatusUnauthorized && x.outcome.Attempts > 0 {
		for i := range x.req.Fields {
			if f := &x.req.Fields[i]; f.ID == h1.Authorization && !f.Named {
				login.Reject(f)
			}
		}
	}
	x.outcome.User, x.outcome.WrongPassword = login.Name, login.IsWrongPassword
}

// CheckUsers validates the content of an htpasswd file.
func CheckUsers(content []byte) []error { return htpasswd.Validate(content) }
