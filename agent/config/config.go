package config

import (
	"regexp"
	"slices"

	"backhand/agent/config/internal/document"
)

// Config is a file that was read and found right. Templates are evaluated and defaults are filled in.
type Config struct {
	Path    string // of the file; "" if it was not read from one
	Hash    uint64 // of its text: equal files have equal hashes
	Cluster string // bound into every beat: two clusters on one wire never mix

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

	Addresses  Addresses
	Heartbeat  Heartbeat
	AgentCheck AgentCheck
	Athena     Athena
	Mirror     []Mirror // engines that this agent tells what is said to it

	// Cookie is that by which applications say where their clients' requests go: the cookie of that name, signed by a key of a
	// file that must not be open to others. nil: they have no say in it.
	Cookie *Cookie

	// Absent is what the file names and this host does not have yet; see [Lenient].
	Absent []Absent

	// Warnings are what works and is most likely not meant, each a line to show to the user: "backhand.toml:12: ...".
	Warnings []string

	Access Access

	redact func(string) string // nil: there is nothing to hide

	// HTTPSPort is where clients are sent to https: that of the first listener with TLS; 0 for 443, if one has that or there is none.
	HTTPSPort uint16
}

// Hide returns a text for people with ${NAME} in place of each value that the file has taken from the environment. Names of the
// cluster, of farms and of members, and this node's address, zone and labels, stay: they are there to be known.
func (c *Config) Hide(text string) string {
	if !c.Hides() {
		return text
	}
	return c.redact(text)
}

// Hides reports whether [Config.Hide] has anything to do.
func (c *Config) Hides() bool { return c.redact != nil }

// publicSettingPattern is one whose value other nodes are told, that things are asked for by, or that is one of a few words.
var publicSettingPattern = regexp.MustCompile(`^(cluster|node\.(name|address|zone|labels\..*)|farm\.(member\.)?name|\w+\.(farm|key_mode|when_empty|format))$`)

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

// maxClusterNameLen is the most bytes a cluster's name may have.
const maxClusterNameLen = 64

func (p *parser) readCluster(top *section) {
	name, ok := readLiteral(top, "cluster", `"web"`)
	switch {
	case !ok:
		if !top.Has("cluster") && !p.HasSyntaxError {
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
