package setup

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"backhand/agent/config"
	"backhand/candidacy"
)

const (
	ownHost, otherHost, newHost = "127.0.0.1", "10.58.4.2", "10.58.4.3"
	includedFile                = "conf.d/more.toml"
)

// rewrittenFile is setup's file, in one of the forms that mean the same.
type rewrittenFile struct {
	main, included string
	isPlain        bool // only its quotes, order and line ends differ
}

// rewriteEquivalently spells out some defaults of setup's file, and then changes its form.
func rewriteEquivalently(t *testing.T, random *rand.Rand) rewrittenFile {
	text := configText(hostConfig{
		Cluster: "web", Farm: "web", Address: netip.MustParseAddrPort(ownHost + ":80"), AddressListed: true, Balancer: true,
		Origin: "http://127.0.0.1:8080", KeyFile: "DIR/keys", IncludeDir: "DIR/conf.d", Hosts: mustParseHosts(t, ownHost+" "+otherHost),
	}.TOML())
	f, happens := rewrittenFile{isPlain: true}, func(oneIn int) bool { return random.IntN(oneIn) == 0 }
	both := fmt.Sprintf(`["%s/32", "%s%s"]`, ownHost, otherHost, []string{"", "/32"}[random.IntN(2)])
	if happens(3) {
		text.set("status", "allow", both, "")
	}
	if happens(3) {
		text.set("proxy", []string{"idle", "real_ip_header"}[random.IntN(2)], `"5m"`, "")
		text.set("proxy", "trusted_proxies", `["173.245.48.0/20"]`, "")
	}
	if happens(5) {
		text.set("gossip", "accept", both, "")
		f.isPlain = false
	}
	if happens(5) {
		text.set("gossip", "peers", fmt.Sprintf(`["%s:4445"]`, otherHost), "")
		f.isPlain = false
	}

	tables := regexp.MustCompile(`(?m)^\[`).Split(string(text), -1)
	top, tables := tables[0], tables[1:]
	random.Shuffle(len(tables), func(i, j int) { tables[i], tables[j] = tables[j], tables[i] })
	settingLine, rest := regexp.MustCompile(`(?m)^(\w+) = `), ""
	for _, table := range tables {
		name, body, _ := strings.Cut(table, "]\n")
		body += "\n"
		switch form := random.IntN(16); {
		case form == 0 && name != "node":
			f.included += "[" + table + "\n"
		case form == 1 && name[0] != '[':
			top += settingLine.ReplaceAllString(body, name+".$1 = ")
		case form == 2 && name[0] != '[':
			rest += `["` + name + `"]` + "\n" + body
		case form == 3:
			rest += "[" + name + "]\n" + settingLine.ReplaceAllString(body, `"$1" = `)
		case form == 4 && name[0] != '[':
			top += name + " = { " + strings.Join(regexp.MustCompile(`(?m)^\w+ = .*$`).FindAllString(body, -1), ", ") + " }\n"
		default:
			rest += "[" + name + "]\n" + body
			continue
		}
		f.isPlain = false
	}
	f.main = top + rest
	if happens(2) {
		f.main = regexp.MustCompile(`"([\w./:]*)"([,\]\n])`).ReplaceAllString(f.main, "'$1'$2")
	}
	if happens(4) {
		f.main = regexp.MustCompile(regexp.QuoteMeta(otherHost)).ReplaceAllStringFunc(f.main, func(addr string) string {
			return []string{addr, "${OTHER_HOST}"}[random.IntN(2)]
		})
		f.isPlain = false
	}
	f.main = strings.ReplaceAll(f.main, "\n", []string{"\n", "\n", "\r\n"}[random.IntN(3)])
	return f
}

func (h *amendedHost) include(t *testing.T, text string) {
	dir := filepath.Dir(h.file)
	file := filepath.Join(dir, includedFile)
	text = strings.ReplaceAll(text, "DIR", dir)
	if err := errors.Join(os.Mkdir(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(text), 0o600)); err != nil {
		t.Fatal(err)
	}
}

func (h *amendedHost) load() (*config.Config, error) {
	env, err := config.System()
	text, readErr := os.ReadFile(h.file)
	if err := errors.Join(err, readErr); err != nil {
		return nil, err
	}
	env.Writable = func(string) error { return nil }
	return config.Parse(h.file, text, env, candidacy.Builtin())
}

// describeHost returns whether the file lists a host, trusts it, sends it beats and shows it the
// status.
func describeHost(cfg *config.Config, host string) [4]bool {
	addr := netip.MustParseAddr(host)
	return [...]bool{
		slices.Contains(firstAddresses(cfg.Hosts), addr), containsAddr(cfg.Gossip.Accept, addr),
		strings.Contains(fmt.Sprint(cfg.Gossip.Peers), host), containsAddr(cfg.Status.Allow, addr),
	}
}

func TestEachEditHasItsEffectOrIsRefused(t *testing.T) {
	t.Setenv("OTHER_HOST", otherHost)
	isMember := func(cfg *config.Config, host string) bool {
		has := describeHost(cfg, host)
		return !slices.Contains(has[:3], false)
	}
	origin := startApplication(t, "/")
	edits := []struct {
		opt       Options
		hasEffect func(*config.Config) bool
	}{
		{Options{AddPeers: []string{newHost}}, func(c *config.Config) bool { return isMember(c, newHost) && isMember(c, otherHost) }},
		{Options{RemovePeers: []string{otherHost}}, func(c *config.Config) bool { return describeHost(c, otherHost) == [4]bool{} }},
		{Options{AddPeers: []string{otherHost}}, func(c *config.Config) bool { return isMember(c, otherHost) }},
		{Options{Behind: "cloudflare"}, func(c *config.Config) bool {
			return c.Proxy.Cloudflare && strings.EqualFold(c.Proxy.ClientHeader, "CF-Connecting-IP") && isMember(c, otherHost)
		}},
		{Options{KeepCopies: true}, func(c *config.Config) bool { return c.Route[0].KeepCopies > 0 && isMember(c, otherHost) }},
		{siteOptions(origin, "wiki.test"), func(c *config.Config) bool {
			return findOrigin(t, c, "wiki.test/") == origin && findOrigin(t, c, "shop.test/") == DefaultOriginURL && isMember(c, otherHost)
		}},
	}
	namesLine, refusals := regexp.MustCompile(`\.toml:\d+`), 0
	const seeds = 200
	for seed := range uint64(seeds) {
		f, edit := rewriteEquivalently(t, rand.New(rand.NewPCG(seed, 1))), edits[seed%uint64(len(edits))]
		h := newAmendedHost(t, f.main)
		h.include(t, f.included)
		before, _ := os.ReadFile(h.file)
		if _, err := h.load(); err != nil {
			t.Fatalf("seed %d: %v:\n%s", seed, err, before)
		}
		out, after := h.run(edit.opt)
		cfg, err := h.load()
		if strings.HasSuffix(out, "<nil>") {
			if err != nil || !edit.hasEffect(cfg) {
				t.Fatalf("seed %d: %+v has no effect, %v:\n%s\n%s", seed, edit.opt, err, out, after)
			}
			continue
		}
		refusals++
		if f.isPlain || after != string(before) || !namesLine.MatchString(out) || strings.Contains(out, "invalid") {
			t.Fatalf("seed %d: %+v is refused wrongly:\n%s\n%s", seed, edit.opt, out, after)
		}
	}
	if refusals == 0 || refusals > seeds/2 {
		t.Errorf("%d of %d edits were refused", refusals, seeds)
	}
}

func TestBehindCloudflareKeepsVisitorsIn(t *testing.T) {
	const head = "cluster = 'web'\n[[listen]]\naddress = ':80'\n[[farm]]\nname = 'web'\nmember = ['http://192.0.2.1']\n" +
		"[[route]]\npath = '/'\nfarm = 'web'\n"
	for more, want := range map[string]string{
		"allow = ['173.245.48.0/20', '192.0.2.0/24']":                                           "route.allow (DIR/b.toml:10)",
		"[[route]]\nname = 'direct'\nwhen = '!(client in [\"173.245.48.0/20\"])'\nanswer = 403": "route.when (DIR/b.toml:12)",
		"[[route]]\npath = '/admin'\nallow = ['192.0.2.0/24']":                                  "Changed",
		"[proxy]\nidle = '2m'": "proxy.idle (DIR/b.toml:11) stays 2m",
		"[proxy]\ntrusted_proxies = ['10.58.5.1']\nreal_ip_header = 'X-Real-IP'":                      "trusted_proxies (DIR/b.toml:11) also has 10.58.5.1",
		"[proxy]\ntrusted_proxies = ['173.245.48.0/20']\nreal_ip_header = 'True-Client-IP'":           `real_ip_header was "True-Client-IP"`,
		"[[route]]\npath = '/admin'\nallow = ['192.0.2.0/24']\n[proxy]\nno_such_setting = 'anything'": "errors:\n  DIR/b.toml:14",
	} {
		h := newAmendedHost(t, head+more)
		out, _ := h.run(Options{Behind: "cloudflare"})
		if !strings.Contains(strings.ReplaceAll(out, filepath.Dir(h.file), "DIR"), want) {
			t.Errorf("with %q, got %q, want %q", more, out, want)
		}
	}
}

func TestDryRunShowsOnlyTheChange(t *testing.T) {
	out, after := newAmendedHost(t, listedHosts).run(Options{AddPeers: []string{"203.0.113.203"}, DryRun: true})
	if !strings.Contains(out, "\n+  \"203.0.113.203\",") || strings.Contains(out, "[status]") || strings.Contains(after, "113.203") {
		t.Errorf("got\n%s\n%s", out, after)
	}
}

func FuzzListSettings(f *testing.F) {
	f.Add("a.b = 1\n[ \"c\" ] # d\n'e'= [\n1]\n[[f]]")
	f.Fuzz(func(t *testing.T, text string) {
		lines := strings.Split(text, "\n")
		for _, s := range listSettings("file", text) {
			if !strings.ContainsAny(lines[s.line-1], "[=") {
				t.Errorf("line %d of %q is taken for %q", s.line, text, s.key)
			}
		}
	})
}
