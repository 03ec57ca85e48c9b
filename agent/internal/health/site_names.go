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
	isLiteral := func(name string) bool { return name != "" && !strings.ContainsAny(name, "*{") }
	for _, r := range cfg.Route {
		hosts := r.Host
		for _, f := range r.RequestFields {
			if strings.EqualFold(f.Name, "Host") && isLiteral(f.Value) {
				hosts = []string{f.Value}
			}
		}
		i := slices.IndexFunc(hosts, isLiteral)
		for _, farm := range r.Farms() {
			if i >= 0 && names[farm] == "" {
				names[farm] = hosts[i]
			}
		}
	}
	return names
}
