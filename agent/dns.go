package agent

import (
	"context"
	"fmt"
	"net/url"
	"strings"

	"backhand/agent/config"
	"backhand/agent/internal/health/dnsmembers"
	"backhand/agent/internal/process/component"
	"backhand/agent/internal/process/dnscache"
	"backhand/gossip/finding"
	"backhand/gossip/text/human"
)

// dnsRefresher keeps the host names of members, origins and mirror targets resolved.
type dnsRefresher struct {
	component.Base
	cache *dnscache.Cache
}

func (n dnsRefresher) Prepare(_, cfg *config.Config) (component.Change, error) {
	return component.Change{Commit: func(*component.Group) { n.cache.Pin(configuredHosts(cfg)) }}, nil
}

func (n dnsRefresher) Run(ctx context.Context) { n.cache.Run(ctx) }

// configuredHosts returns the host names and IP addresses of the URLs in cfg.
func configuredHosts(cfg *config.Config) (hosts []string) {
	add := func(u *url.URL) {
		if u != nil && u.Opaque == "" { // skip Unix sockets
			hosts = append(hosts, u.Hostname())
		}
	}
	for _, s := range cfg.Serve {
		add(s.Origin)
		add(s.StatusURL)
	}
	for _, f := range cfg.Farm {
		for _, m := range f.Member {
			if !dnsmembers.IsSRV(m.URL) {
				add(m.URL)
			}
		}
	}
	for _, m := range cfg.Mirror {
		add(m.To)
	}
	return hosts
}

// dnsFindings reports host names whose lookups fail.
func dnsFindings(cache *dnscache.Cache) []finding.Finding {
	all := cache.Failures()
	if len(all) == 0 {
		return nil
	}
	var (
		list  []string
		since = all[0].Since
	)
	for _, t := range all {
		if t.Since.Before(since) {
			since = t.Since
		}
		if len(list) == 8 {
			continue
		}
		at := "no known address"
		if len(t.Addrs) > 0 {
			at = fmt.Sprintf("last at %v", t.Addrs[0])
		} else if len(t.Services) > 0 {
			at = "last at " + t.Services[0].Target
		}
		list = append(list, fmt.Sprintf("%s (%s)", t.Host, at))
	}
	problem := fmt.Sprintf("DNS lookups fail for %s%s, so the last known addresses stay in use: %s",
		strings.Join(list, ", "), human.AndMore(len(all)-len(list)), summarizeError(all[0].Err))
	const remedy = "check the name servers and search domains in /etc/resolv.conf, or configure " +
		"full names with a final dot, or IP addresses"
	return []finding.Finding{finding.New(finding.Lookup, problem, remedy, since)}
}
