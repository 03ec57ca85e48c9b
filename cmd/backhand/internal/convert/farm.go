package convert

import (
	"cmp"
	"fmt"
	"net"
	"net/url"
	"regexp"
	"strings"

	"backhand/gossip/node"
)

// farm is a [[farm]] table (backend pool) and the chain for the routes that use it.
type farm struct {
	*table
	name   string
	chain  []*tableEntry
	backup *farm // receives the requests while all members are down
}

// localFarmKey is the key in converter.farms for the web server on this host.
const localFarmKey = "\x00"

var (
	invalidNameChars       = regexp.MustCompile(`[^\w-]+`)
	invalidMemberNameChars = regexp.MustCompile(`[^\w.-]+`)
)

func (c *converter) getOrAddFarm(key, name string, from ...*directive) (_ *farm, isNew bool) {
	if f := c.farms[key]; f != nil {
		return f, false
	}
	base := fmt.Sprintf("%.26s", cmp.Or(strings.Trim(invalidNameChars.ReplaceAllString(strings.ToLower(name), "-"), "-"), "farm"))
	name = base
	for i := 2; c.farmNames[name] || (name == "web" && c.findTable("[gossip]") != nil); i++ {
		name = fmt.Sprint(base, "-", i)
	}
	f := &farm{table: c.addTable("[[farm]]", from...), name: name}
	f.set("name", tomlString(name))
	c.farms[key], c.farmNames[name] = f, true
	return f, true
}

// addMember adds a server to f or its backup. name may be empty.
func (c *converter) addMember(f *farm, name, url, weight string, isBackup bool, d *directive) {
	if isBackup {
		f.backup, _ = c.getOrAddFarm("spare "+f.name, f.name+"-backup")
		f.set("forward_down", tomlString(f.backup.name), d)
		f = f.backup
	}
	n := 1
	for _, e := range f.entries {
		if e.key == "member" {
			n++
		}
	}
	text := fmt.Sprintf("name = %s, url = %s", tomlString(c.newMemberName(f, cmp.Or(name, fmt.Sprint(n)))), tomlString(url))
	if weight != "" {
		text += ", weight = " + tomlNumber(weight)
	}
	f.addToList("member", "{ "+text+" }", d)
}

// newMemberName returns a valid, unused name for a server of f. Member names are global, so they
// begin with as much of the farm's name as fits.
func (c *converter) newMemberName(f *farm, server string) string {
	server = invalidMemberNameChars.ReplaceAllString(server, "-")
	base := server
	if room := node.MaxFarm - len("-"+server); room > 0 {
		base = fmt.Sprintf("%.*s-%s", room, f.name, server)
	}
	for i, suffix := 2, ""; ; i++ {
		if name := fmt.Sprintf("%.*s%s", node.MaxFarm-len(suffix), base, suffix); !c.memberNames[name] {
			c.memberNames[name] = true
			return name
		}
		suffix = fmt.Sprint("-", i)
	}
}

func (c *converter) singleServerFarm(address string, d *directive) *farm {
	_, name, _ := strings.Cut(address, ":/")
	f, isNew := c.getOrAddFarm(address, "at-"+strings.Trim(name, "/"))
	if isNew {
		c.addMember(f, "", address, "", false, d)
	}
	return f
}

// localFarm returns the farm for this host's web server, which still serves files and scripts.
func (c *converter) localFarm() *farm {
	f, isNew := c.getOrAddFarm(localFarmKey, "local")
	if isNew {
		c.addMember(f, "", c.Origin, "", false, nil)
	}
	return f
}

func (f *farm) addChainSteps(d *directive, steps ...string) {
	for _, s := range steps {
		f.chain = append(f.chain, &tableEntry{"chain", tomlString(s), true, []*directive{d}})
	}
}

// enableRoundRobin replaces the default chain with round robin, and keeps sticky sessions.
func (f *farm) enableRoundRobin(d *directive) {
	step := tomlString("byRoundRobin")
	for _, e := range f.chain {
		if e.value == tomlString("auto") || e.value == step {
			*e = tableEntry{"chain", step, true, append(e.sources, d)}
			return
		}
	}
	f.addChainSteps(d, "byRoundRobin")
}

// enableStickySessions adds chain steps that pin clients to members with a cookie set by the agent.
func (f *farm) enableStickySessions(d *directive) {
	oldChain := f.chain
	f.chain = nil
	f.addChainSteps(d, "bySession "+f.name)
	f.chain = append(f.chain, oldChain...)
	if oldChain == nil {
		f.addChainSteps(nil, "auto")
	}
	f.addChainSteps(d, "addSession "+f.name)
	d.addNote(Approximated, "the agent sets its own cookie, so existing sticky sessions may move once")
}

const (
	reasonDefaultChain   = "the default chain chooses the member with the fewest requests in flight"
	reasonAlwaysVerified = "member certificates are always verified: see ca and server_name in [[farm]]"
)

// splitURL splits a proxy target URL. It rejects URLs with user info, a query or a variable.
func splitURL(text string) (scheme, host, path string, ok bool) {
	u, err := url.Parse(text)
	if err != nil || u.Host == "" || u.User != nil || u.RawQuery != "" || strings.Contains(text, "$") {
		return "", "", "", false
	}
	return u.Scheme, u.Host, u.EscapedPath(), true
}

func withDefaultPort(host, port string) string {
	if _, _, err := net.SplitHostPort(host); err != nil {
		return host + ":" + port
	}
	return host
}
