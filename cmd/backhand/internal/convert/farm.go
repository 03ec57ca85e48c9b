package convert

import (
	"cmp"
	"fmt"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// farm is a [[farm]], and the chain of the routes that lead to it.
type farm struct {
	*table
	name   string
	chain  []*tableEntry
	backup *farm // has the requests while all are down
}

// localFarmKey is the key of the farm that is the web server of this host.
const localFarmKey = "\x00"

var invalidNameChars = regexp.MustCompile(`[^\w-]+`)

// getOrAddFarm returns the one for a key, and whether it is new.
func (c *converter) getOrAddFarm(key, name string, from ...*directive) (_ *farm, isNew bool) {
	if f := c.farms[key]; f != nil {
		return f, false
	}
	base := fmt.Sprintf("%.26s", cmp.Or(strings.Trim(invalidNameChars.ReplaceAllString(strings.ToLower(name), "-"), "-"), "farm"))
	name = base
	for i := 2; slices.ContainsFunc(c.tables, func(t *table) bool { return t.get("name") == tomlString(name) }) || name == "web" && c.findTable("[gossip]") != nil; i++ {
		name = fmt.Sprint(base, "-", i)
	}
	f := &farm{table: c.addTable("[[farm]]", from...), name: name}
	f.set("name", tomlString(name))
	c.farms[key] = f
	return f, true
}

// addMember adds one. Its name is that of the farm and a number, or what the source calls it: a name means one server in all farms.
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
	text := fmt.Sprintf("name = %s, url = %s", tomlString(f.name+"-"+cmp.Or(name, fmt.Sprint(n))), tomlString(url))
	if weight != "" {
		text += ", weight = " + tomlNumber(weight)
	}
	f.addToList("member", "{ "+text+" }", d)
}

// singleServerFarm returns the farm of one server.
func (c *converter) singleServerFarm(address string, d *directive) *farm {
	_, name, _ := strings.Cut(address, ":/")
	f, isNew := c.getOrAddFarm(address, "at-"+strings.Trim(name, "/"))
	if isNew {
		c.addMember(f, "", address, "", false, d)
	}
	return f
}

// localFarm returns the farm of this host's web server, which goes on serving files and scripts.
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

// enableStickySessions keeps clients with their members, by a cookie of the agent's own.
func (f *farm) enableStickySessions(d *directive) {
	oldChain := f.chain
	f.chain = nil
	f.addChainSteps(d, "bySession "+f.name)
	if f.chain = append(f.chain, oldChain...); oldChain == nil {
		f.addChainSteps(nil, "auto")
	}
	f.addChainSteps(d, "addSession "+f.name)
	d.addNote(Approximated, "the agent sets its own cookie, so existing sticky sessions may move once")
}

const (
	reasonDefaultChain   = "the default chain chooses the member with the fewest requests in flight"
	reasonAlwaysVerified = "member certificates are always verified: see ca and server_name in [[farm]]"
)

// splitURL parts a URL into where to connect to, and the path.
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
