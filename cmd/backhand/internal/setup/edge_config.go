package setup

import (
	"fmt"
	"strconv"
	"time"
)

const (
	cloudflare       = "cloudflare"
	cloudflareHeader = "CF-Connecting-IP"
	// cloudflareIdle exceeds the 900 s for which Cloudflare reuses an idle connection.
	cloudflareIdle = 16 * time.Minute
)

// edgeConfig holds the settings for a proxy and for DNS failover. The zero value has none.
type edgeConfig struct {
	Cloudflare bool

	Names                              []string // of [dns_failover]
	Provider, Server, KeyName, KeyFile string
	KeyAlgorithm                       string   // "" keeps the file's
	ChallengeZones                     []string // their certificates use the provider too
}

// applyTo writes the settings into a new or existing file.
func (e edgeConfig) applyTo(t *configText) {
	if e.Cloudflare {
		t.addToList("proxy", "trusted_proxies", cloudflare, "Cloudflare reports each visitor's address and scheme.")
		t.set("proxy", "real_ip_header", strconv.Quote(cloudflareHeader), "")
		if t.value("proxy", "idle") == "" {
			t.set("proxy", "idle", fmt.Sprintf(`"%.0fm"`, cloudflareIdle.Minutes()), "Cloudflare reuses idle connections for 15 minutes.")
		}
	}
	if len(e.Names) > 0 {
		t.set("dns_failover", "names", tomlList(e.Names), "The agents keep dead hosts out of the A and AAAA records of these names.")
	}
	if e.Provider != "" {
		e.applyProvider(t)
	}
	if keyFile := t.value("dns_failover", "key_file"); len(e.ChallengeZones) > 0 && keyFile != "" {
		t.set("acme.dns", "domains", tomlList(e.ChallengeZones), "The CA validates these through DNS, so the proxy cannot get in its way.")
		t.set("acme.dns", "provider", strconv.Quote(cloudflare), "")
		t.set("acme.dns", "key_file", keyFile, "")
	}
}

func (e edgeConfig) applyProvider(t *configText) {
	t.remove("dns_failover", "hook")
	if e.Provider == cloudflare {
		t.remove("dns_failover", "key_algorithm")
	}
	for _, setting := range [][2]string{{"provider", e.Provider}, {"server", e.Server}, {"key_name", e.KeyName}, {"key_file", e.KeyFile}} {
		key, value := setting[0], setting[1]
		if value == "" {
			t.remove("dns_failover", key)
		} else {
			t.set("dns_failover", key, strconv.Quote(value), "")
		}
	}
	if e.KeyAlgorithm != "" {
		t.set("dns_failover", "key_algorithm", strconv.Quote(e.KeyAlgorithm), "")
	}
}

// flags returns the flags with which another front gets the same settings.
func (e edgeConfig) flags() (text string) {
	if e.Cloudflare {
		text = formatFlag("behind", cloudflare)
	}
	return text + formatFlag("dns-provider", e.Provider) + formatFlag("dns-server", e.Server) +
		formatFlag("dns-key-name", e.KeyName) + formatFlag("dns-key-algorithm", e.KeyAlgorithm) +
		formatFlag("dns-name", e.Names...)
}
