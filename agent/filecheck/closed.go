package filecheck

import (
	"bytes"
	"maps"
	"os"
	"slices"

	"backhand/agent/config"
	"backhand/gossip/text/human"
	"backhand/proxy"
)

// ClosedRoutes decides whether unusable files and ports close all routes. It remembers its last
// result, because readiness asks every few seconds. It is not safe for concurrent use.
type ClosedRoutes struct {
	cfg     *config.Config
	noUsers map[string]bool // by the path of an htpasswd file
	ports   []string
	areAll  bool
}

// RefuseAllClients reports whether unusable files close all routes to farms or, if there are none,
// all that redirect or respond successfully. usersBroken means that an htpasswd file has an error.
// failedPorts has the keys of the listeners that could not be opened.
func (c *ClosedRoutes) RefuseAllClients(cfg *config.Config, usersBroken bool, failedPorts ...string) bool {
	noUsers, hasClosedRule := map[string]bool{}, false
	isClosed := func(i int, setting string) bool {
		return slices.Contains(cfg.ClosedSettings(i), setting) ||
			(setting == "users" && noUsers[cfg.Route[i].Users])
	}
	for i := range cfg.Route {
		file := cfg.Route[i].Users
		if _, known := noUsers[file]; usersBroken && file != "" && !known {
			noUsers[file] = !hasValidUser(file)
		}
		hasClosedRule = hasClosedRule || noUsers[file] || len(cfg.ClosedSettings(i)) > 0
	}
	if c.cfg != cfg || !maps.Equal(c.noUsers, noUsers) || !slices.Equal(c.ports, failedPorts) {
		hasFault := hasClosedRule || len(failedPorts) > 0 || len(listenersWithoutCertificates(cfg)) > 0
		*c = ClosedRoutes{cfg, noUsers, failedPorts, hasFault && closesAllRoutes(cfg, isClosed, failedPorts)}
	}
	return c.areAll
}

// listenersWithoutCertificates returns the listeners that cfg omits because none of their
// certificates is usable.
func listenersWithoutCertificates(cfg *config.Config) (all []proxy.Listener) {
	for _, x := range cfg.Absent {
		isOpen := slices.ContainsFunc(cfg.Listen, func(l config.Listen) bool { return l.Address == x.Listen })
		if x.Certificate && x.Listen != "" && !isOpen {
			all = append(all, proxy.Listener{Port: config.Listen{Address: x.Listen}.Port(), TLS: true})
		}
	}
	return all
}

// closesAllRoutes asks the router which routes clients reach with and without the faults.
func closesAllRoutes(cfg *config.Config, isClosed func(route int, setting string) bool, failedPorts []string) bool {
	site, err := cfg.Site()
	if err != nil {
		return false // no agent runs with such routes
	}
	forwards := func(i int) bool { return i < 0 || cfg.Route[i].Farm != "" }
	succeeds := func(i int) bool { return forwards(i) || cfg.Route[i].Answer < 400 }
	site.Listeners = append(site.Listeners, listenersWithoutCertificates(cfg)...)
	intended := slices.Collect(site.ReachableRoutes(nil))
	for i, l := range site.Listeners {
		site.Listeners[i].Closed = i >= len(cfg.Listen) || slices.Contains(failedPorts, l.Name)
	}
	open := slices.Collect(site.ReachableRoutes(isClosed))
	if slices.ContainsFunc(intended, forwards) {
		return !slices.ContainsFunc(open, forwards)
	}
	return slices.ContainsFunc(intended, succeeds) && !slices.ContainsFunc(open, succeeds)
}

// hasValidUser reports whether an htpasswd file has a valid line. The proxy skips the others.
func hasValidUser(file string) bool {
	if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() || info.Size() > config.MaxFileSize {
		return false
	}
	text, _ := os.ReadFile(file) // an unreadable file has no users
	for line := range bytes.Lines(human.Decode(text)) {
		if len(proxy.CheckUsers(line)) == 0 {
			return true
		}
	}
	return false
}
