package health

import (
	"slices"
	"strings"

	"backhand/agent/config"
)

// listSentHosts returns, by farm, the known values of the Host header with which requests reach its
// members. A check without check_host falls back to the first.
func listSentHosts(cfg *config.Config) map[string][]string {
	all := map[string][]string{}
	for _, site := range cfg.Sites {
		hosts := site.ExactNames()
		for _, i := range site.Routes[:min(len(site.Routes), 1)] {
			for _, f := range cfg.Route[i].RequestFields {
				if strings.EqualFold(f.Name, "Host") && f.Value != "" && !strings.ContainsAny(f.Value, "*{") {
					hosts = []string{f.Value}
				}
			}
		}
		all[site.Farm] = append(all[site.Farm], hosts...)
	}
	return all
}

// listCheckedHosts returns the host names on which an origin's pages are requested, beginning with
// check_host. If none is known, it returns "" for the host of the origin's URL.
func listCheckedHosts(cfg *config.Config, s config.Serve) (hosts []string) {
	for _, name := range append([]string{s.CheckHost}, listSentHosts(cfg)[s.Farm]...) {
		if name != "" && len(hosts) < maxCheckedSites && !slices.Contains(hosts, name) {
			hosts = append(hosts, name)
		}
	}
	if len(hosts) == 0 {
		return []string{""}
	}
	return hosts
}
