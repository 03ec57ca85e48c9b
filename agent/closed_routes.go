package agent

import (
	"bytes"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"

	"backhand/agent/config"
	"backhand/gossip/node"
	"backhand/proxy"
)

// closure is a set of access rules that reject every client because their files are unusable.
type closure uint8

const (
	closedByDeny closure = 1 << iota
	closedByAllow
	closedByUsers
	closedByClientCA
)

// closedRoutes finds the routes of a configuration that reject every client.
type closedRoutes struct {
	cfg       *config.Config
	suspected closure                  // the rules for which some file is unusable
	noUsers   map[string]bool          // by path of an htpasswd file
	byScope   map[string]*config.Route // the routes without files or conditions
}

// refusesAllClients reports whether unusable files close all routes that name a farm or, if there
// are none, all that respond by themselves. usersBroken means that an htpasswd file has an error.
func refusesAllClients(cfg *config.Config, usersBroken bool) bool {
	c := closedRoutes{cfg, suspectedClosures(cfg), map[string]bool{}, map[string]*config.Route{}}
	if usersBroken {
		c.suspected |= closedByUsers
	}
	if c.suspected == 0 || !acceptsClients(cfg) {
		return false
	}
	var forwarding, responding []*config.Route
	usesOrigin := len(cfg.Serve) == 1 || slices.ContainsFunc(cfg.Serve, func(s config.Serve) bool { return s.Default })
	for i := range cfg.Route {
		r := &cfg.Route[i]
		responds := r.ProxyRoute().Responds()
		switch {
		case forwardsRequests(r), !responds && r.Inherit == proxy.InheritNothing:
			forwarding = append(forwarding, r)
		case responds && r.Answer < 400:
			responding = append(responding, r)
		}
		usesOrigin = usesOrigin && !(isCatchAll(r) && (responds || forwardsRequests(r)))
		if len(r.Files) == 0 && !isConditional(r) {
			for _, host := range hostsOf(r) {
				c.byScope[scopeKey(r.Listen, host, r.Path)] = r
			}
		}
	}
	if usesOrigin { // for the requests that match no route with a farm
		forwarding = append(forwarding, &config.Route{Path: "/"})
	}
	if forwarding == nil {
		forwarding = responding
	}
	return forwarding != nil && !slices.ContainsFunc(forwarding, func(r *config.Route) bool {
		return slices.ContainsFunc(hostsOf(r), func(host string) bool { return !c.isClosed(r, host) })
	})
}

// suspectedClosures returns the rules for which cfg names an unusable file.
func suspectedClosures(cfg *config.Config) (c closure) {
	for _, x := range cfg.Absent {
		switch setting, _, _ := strings.Cut(x.What, " "); setting {
		case "route.deny":
			c |= closedByDeny
		case "route.allow":
			c |= closedByAllow
		case "listen.client_ca":
			if !slices.ContainsFunc(cfg.Listen, func(l config.Listen) bool { return l.ClientCAs != nil }) {
				c |= closedByClientCA
			}
		}
	}
	for _, w := range cfg.Access.Warnings {
		if strings.Contains(w.Text, "route.allow: ") { // its file is empty
			c |= closedByAllow
		}
	}
	return c
}

func hostsOf(r *config.Route) []string {
	if len(r.Host) == 0 {
		return []string{""}
	}
	return r.Host
}

func scopeKey(ports []uint16, host, path string) string { return fmt.Sprint(ports, host, " ", path) }

// isClosed reports whether r, or a route that it inherits from, rejects every client of the host.
func (c *closedRoutes) isClosed(r *config.Route, host string) bool {
	var replaced closure
	for _, e := range append([]*config.Route{r}, c.enclosingRoutes(r, host)...) {
		if c.ownClosures(e)&^replaced != 0 {
			return true
		}
		isTerminal := forwardsRequests(e) || e.Answer != 0 || e.Redirect != "" && e.Redirect != proxy.RedirectHTTPS
		if e.Inherit == proxy.InheritNothing || e.Inherit == proxy.InheritDefault && isTerminal {
			break
		}
		if e.Allow != nil {
			replaced |= closedByAllow
		}
		if e.Users != "" {
			replaced |= closedByUsers
		}
	}
	return false
}

// enclosingRoutes returns the routes that match all requests of r for the host, by precedence.
func (c *closedRoutes) enclosingRoutes(r *config.Route, host string) (all []*config.Route) {
	hosts := []string{host}
	for i := range len(host) {
		if host[i] == '.' {
			hosts = append(hosts, "*"+host[i:])
		}
	}
	for _, ports := range [][]uint16{r.Listen, nil} {
		for _, host := range append(hosts, "") {
			for p, more := r.Path, true; more; p, more = path.Dir(p), len(p) > 1 {
				if e := c.byScope[scopeKey(ports, host, p)]; e != nil && e != r && !slices.Contains(all, e) {
					all = append(all, e)
				}
			}
		}
	}
	return all
}

func (c *closedRoutes) ownClosures(r *config.Route) (own closure) {
	if len(r.Deny) == 2 && r.Deny[0].Bits() == 0 && r.Deny[1].Bits() == 0 {
		own |= closedByDeny
	}
	if r.Allow != nil && len(r.Allow) == 0 {
		own |= closedByAllow
	}
	if r.ClientCert {
		own |= closedByClientCA
	}
	if r.Users != "" && c.suspected&closedByUsers != 0 {
		if _, known := c.noUsers[r.Users]; !known {
			c.noUsers[r.Users] = !hasValidUser(r.Users)
		}
		if c.noUsers[r.Users] {
			own |= closedByUsers
		}
	}
	return own & c.suspected
}

// hasValidUser reports whether an htpasswd file has a valid line. The proxy skips the others.
func hasValidUser(file string) bool {
	if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() || info.Size() > config.MaxFileSize {
		return false
	}
	text, _ := os.ReadFile(file) // an unreadable file has no users
	for line := range bytes.Lines(node.PlainText(text)) {
		if len(proxy.CheckUsers(line)) == 0 {
			return true
		}
	}
	return false
}
