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
	name  string
	chain []*entry
	spare *farm // has the requests while all are down
}

// ownServer is the key of the farm that is the web server of this host.
const ownServer = "\x00"

var notInNames = regexp.MustCompile(`[^\w-]+`)

// farm returns the one for a key, and whether it is new.
func (c *converter) farm(key, name string, from ...*directive) (_ *farm, isNew bool) {
	if f := c.farms[key]; f != nil {
		return f, false
	}
	base := fmt.Sprintf("%.26s", cmp.Or(strings.Trim(notInNames.ReplaceAllString(strings.ToLower(name), "-"), "-"), "farm"))
	name = base
	for i := 2; slices.ContainsFunc(c.tables, func(t *table) bool { return t.get("name") == quote(name) }) || name == "web" && c.find("[gossip]") != nil; i++ {
		name = fmt.Sprint(base, "-", i)
	}
	f := &farm{table: c.add("[[farm]]", from...), name: name}
	f.set("name", quote(name))
	c.farms[key] = f
	return f, true
}

// member adds one. Its name is that of the farm and a number, or what the source calls it: a name means one server in all farms.
func (c *converter) member(f *farm, name, url, weight string, spare bool, d *directive) {
	if spare {
		f.spare, _ = c.farm("spare "+f.name, f.name+"-backup")
		f.set("forward_down", quote(f.spare.name), d)
		f = f.spare
	}
	n := 1
	for _, e := range f.entries {
		if e.key == "member" {
			n++
		}
	}
	text := fmt.Sprintf("name = %s, url = %s", quote(f.name+"-"+cmp.Or(name, fmt.Sprint(n))), quote(url))
	if weight != "" {
		text += ", weight = " + number(weight)
	}
	f.include("member", "{ "+text+" }", d)
}

// single returns the farm of one server.
func (c *converter) single(address string, d *directive) *farm {
	_, name, _ := strings.Cut(address, ":/")
	f, isNew := c.farm(address, "at-"+strings.Trim(name, "/"))
	if isNew {
		c.member(f, "", address, "", false, d)
	}
	return f
}

// own returns the farm of this host's web server, which goes on serving files and scripts.
func (c *converter) own() *farm {
	f, isNew := c.farm(ownServer, "local")
	if isNew {
		c.member(f, "", c.Origin, "", false, nil)
	}
	return f
}

func (f *farm) steps(d *directive, steps ...string) {
	for _, s := range steps {
		f.chain = append(f.chain, &entry{"chain", quote(s), true, []*directive{d}})
	}
}

// sticky keeps clients with their members, by a cookie of the agent's own.
func (f *farm) sticky(d *directive) {
	chooses := f.chain
	f.chain = nil
	f.steps(d, "bySession "+f.name)
	if f.chain = append(f.chain, chooses...); chooses == nil {
		f.steps(nil, "auto")
	}
	f.steps(d, "addSession "+f.name)
	d.note(Differs, "the agent sets its own cookie, so existing sticky sessions may move once")
}

const (
	byLoad   = "the default chain chooses the member with the fewest requests in flight"
	verified = "member certificates are always verified: see ca and server_name in [[farm]]"
)

// splitURL parts a URL into where to connect to, and the path.
func splitURL(text string) (scheme, host, path string, ok bool) {
	u, err := url.Parse(text)
	if err != nil || u.Host == "" || u.User != nil || u.RawQuery != "" || strings.Contains(text, "$") {
		return "", "", "", false
	}
	return u.Scheme, u.Host, u.EscapedPath(), true
}

func withPort(host, port string) string {
	if _, _, err := net.SplitHostPort(host); err != nil {
		return host + ":" + port
	}
	return host
}
