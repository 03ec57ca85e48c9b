package setup

import (
	"context"
	"regexp"
	"slices"
)

// webServerUnits use ports 80 and 443 as their packages install them.
var webServerUnits = []string{"nginx", "apache2", "httpd", "caddy", "lighttpd"}

var publicListen = regexp.MustCompile(`(?im)^(?:[^#\n]*[\s;{])?listen\s+(?:\S+:)?(?:80|443)(?:[\s;]|$)`)

// findStoppedWebServers returns the services that would compete for the agent's ports at the next
// boot. One whose configuration setup cannot read is taken to have its default ports.
func findStoppedWebServers(ctx context.Context) []string {
	return slices.DeleteFunc(slices.Clone(webServerUnits), func(name string) bool {
		is := func(state string) bool { return runSystemctl(ctx, "is-"+state, "--quiet", name+".service") == nil }
		return !is("enabled") || is("active") || hasOtherPorts(ctx, name)
	})
}

func hasOtherPorts(ctx context.Context, program string) bool {
	server, isKnown := webServers[program]
	if !isKnown {
		return false
	}
	m := &serverEdit{server: server}
	_, err := m.readConfiguration(ctx)
	return err == nil && !slices.ContainsFunc(m.edits, func(e fileEdit) bool { return publicListen.MatchString(e.contentByStage[stageOriginal]) })
}
