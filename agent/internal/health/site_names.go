package health

import (
	"slices"
	"strings"

	"backhand/agent/config"
)

// siteNames returns, by farm, the first host name that its routes send to the members. A check
// without check_host falls back to it.
func siteNames(cfg *config.Config) map[string]string {
	names := map[string]string{}
	for i := range cfg.Route {
		hosts := listSentHosts(&cfg.Route[i])
		for _, farm := range cfg.Route[i].Farms() {
			if len(hosts) > 0 && names[farm] == "" {
				names[farm] = hosts[0]
			}
		}
	}
	return names
}

func isPattern(name string) bool { return name == "" || strings.ContainsAny(name, "*{") }

// listSentHosts returns the known values of the Host header that a route sends to the members.
func listSentHosts(r *config.Route) []string {
	hosts := slices.DeleteFunc(slices.Clone(r.Host), isPattern)
	for _, f := range r.RequestFields {
		if strings.EqualFold(f.Name, "Host") && !isPattern(f.Value) {
			hosts = []string{f.Value}
		}
	}
	return hosts
}

// listSites returns the host names with which requests reach an origin, beginning with check_host.
// If none is known, it returns "" for the host of the origin's URL.
func listSites(cfg *config.Config, s config.Serve) []string {
	hosts, isTaken, takesOthers := []string{s.CheckHost}, map[string]bool{}, false
	for i := range cfg.Route {
		r := &cfg.Route[i]
		if slices.Contains(r.Farms(), s.Farm) {
			sent := listSentHosts(r)
			hosts = append(hosts, sent...)
			takesOthers = takesOthers || len(r.Host)+len(sent) == 0
		} else if len(r.Farms()) > 0 {
			for _, name := range r.Host {
				isTaken[name] = true
			}
		}
	}
	for _, name := range cfg.ACME.Names {
		if takesOthers && !isTaken[name] {
			hosts = append(hosts, name)
		}
	}
	isListed := map[string]bool{}
	hosts = slices.DeleteFunc(hosts, func(name string) bool {
		isRepeated := isListed[name]
		isListed[name] = true
		return isRepeated || isPattern(name)
	})
	if len(hosts) == 0 {
		return []string{""}
	}
	return hosts
}
