package config

import (
	"regexp"
	"slices"

	"backhand/gossip/text/document"
	"backhand/proxy"
	"backhand/proxy/route"
)

// Config is a validated configuration, with templates evaluated and defaults applied.
type Config struct {
	Path    string // "" if not loaded from a file
	Hash    uint64 // hash of the contents of the file and of those that it includes
	Cluster string // bound into every beat, so that clusters on one network never mix
	Hosts   []Host // the cluster's hosts, from which several defaults follow; may be empty

	Node   Node
	Gossip Gossip
	Serve  []Serve
	Farm   []Farm
	Route  []Route
	Listen []Listen
	Status Status
	Log    Log
	Proxy  Proxy
	ACME   ACME

	Notify      Notify
	Tracing     Tracing
	Addresses   Addresses
	DNSFailover DNSFailover
	Heartbeat   Heartbeat
	AgentCheck  AgentCheck
	Athena      Athena
	Mirror      []Mirror // Athena APIs to which this agent forwards updates

	// CheckPages holds serve.check_pages by farm, so that a Serve stays comparable. The agent
	// requests these paths from the origin when it doubts that the site works. Default: "/".
	CheckPages map[string][]string
	// Sites lists the sites that the routes and the origins define.
	Sites []Site
	// Sitemaps has the routes' sitemaps that are in effect.
	Sitemaps []route.Sitemap

	// Cookie is the signed cookie with which applications route their clients, or nil if disabled.
	Cookie *proxy.Cookie

	// Absent lists the configured resources that this host lacks; see [Lenient].
	Absent []Absent

	// Warnings describe valid but probably unintended settings, as "backhand.toml:12: ...".
	Warnings []string
	// UpgradeNotes describe changed defaults that may matter to this host; see [ForUpgrade].
	UpgradeNotes []string

	Access Access

	closedSettings          map[int][]string    // by route index; see ClosedSettings
	redirectsWait           bool                // see mayRedirectsWait
	refusesClientsByDefault bool                // see Listen.NoClients
	uncoveredHosts          map[string][]string // by their line in Warnings; see warnUncoveredSites

	redact func(string) string // nil if there is nothing to redact

	// HTTPSPort is the port for redirects to HTTPS, which is that of the first TLS listener. It is
	// 0, meaning 443, if a TLS listener uses 443 or there is none.
	HTTPSPort uint16
}

// Hide redacts text for display, replacing values from environment variables with ${NAME}. Public
// values are kept: cluster, farm and member names, and this node's address, zone and labels.
func (c *Config) Hide(text string) string {
	if !c.Hides() {
		return text
	}
	return c.redact(text)
}

// Hides reports whether [Config.Hide] has any values to redact.
func (c *Config) Hides() bool { return c.redact != nil }

// Redactor returns [Config.Hide] as a function that does not keep c in memory, or nil if there are
// no values to redact.
func (c *Config) Redactor() func(string) string { return c.redact }

// publicSettingPattern matches settings whose values are announced, identifiers, enumerations or
// the file names with which messages begin.
var publicSettingPattern = regexp.MustCompile(`^(cluster|include|node\.(name|address|zone|labels\..*)|farm\.(member\.)?name|\w+\.(farm|key_mode|when_empty|format))$`)

func newRedactor(all document.Variables) func(string) string {
	public := map[string]bool{}
	for _, v := range all {
		public[v.Name] = public[v.Name] || publicSettingPattern.MatchString(v.Key)
	}
	all = slices.DeleteFunc(slices.Clone(all), func(v document.Variable) bool { return public[v.Name] })
	if len(all) == 0 {
		return nil
	}
	return all.Redactor()
}

const maxClusterNameLen = 64

func (p *parser) readCluster(top *section) {
	name, ok := readLiteral(top, "cluster", `"web"`)
	switch {
	case !ok:
		if !top.Has("cluster") && !p.Broken {
			top.ReportMissing("cluster", `"web", the same on all hosts`)
		}
	case name == "":
		p.Errorf(top.LineOf("cluster"),
			`cluster is empty: use a name such as "web", the same on all hosts`)
	case len(name) > maxClusterNameLen:
		p.Errorf(top.LineOf("cluster"), "cluster has %d bytes: the maximum is %d", len(name),
			maxClusterNameLen)
	}
	p.cfg.Cluster = name
}
