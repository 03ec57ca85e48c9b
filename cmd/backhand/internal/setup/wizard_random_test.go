//go:build long

package setup

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"backhand/agent"
	"backhand/agent/config"
	"backhand/proxy"
	"backhand/status"
)

// After any series of commands and deletions, each name leads to the origin that it was last given.
func TestRandomSitesLeadToTheirOrigins(t *testing.T) {
	origins := []string{startApplication(t, "/"), startApplication(t, "/", "/up"), startApplication(t, "/health")}
	names := []string{"shop.test", "wiki.test", "a-long-name-for-a-site.first.test", "a-long-name-for-a-site.second.test"}
	released, err := os.ReadFile("testdata/setup-1.7.toml")
	if err != nil {
		t.Fatal(err)
	}
	for seed := range uint64(12) {
		random, text, other := rand.New(rand.NewPCG(seed, 2)), firstSiteFile(t, origins[0], names[0]), "404"
		isReleased := seed%2 == 1
		if isReleased {
			text = strings.Replace(string(released), DefaultOriginURL, origins[0], 1)
		}
		h := newAmendedHost(t, strings.ReplaceAll(text, "\n", []string{"\n", "\r\n"}[random.IntN(2)]))
		h.include(t, "[[route]]\npath = '/private'\nallow = ['192.0.2.0/24']\n")
		want := map[string]string{names[0]: origins[0]}
		for range 8 {
			name := names[random.IntN(len(names))]
			opt := siteOptions(origins[random.IntN(len(origins))], []string{name, "www." + name}[:1+random.IntN(2)]...)
			opt.KeepCopies = random.IntN(3) == 0
			if random.IntN(4) == 0 && os.Remove(filepath.Join(filepath.Dir(h.file), "conf.d", name+".toml")) == nil {
				maps.DeleteFunc(want, func(n, _ string) bool { return withoutWWW(n) == name })
			} else {
				out, _ := h.run(opt)
				files := h.readFiles()
				again, _ := h.run(opt)
				if !strings.HasSuffix(out, "<nil>") || !strings.Contains(again, "already has") || !maps.Equal(files, h.readFiles()) {
					t.Fatalf("seed %d, %v:\n%s\nand again:\n%s", seed, opt.Domains, out, again)
				}
				want[name] = opt.Origin
				if len(opt.Domains) > 1 || want["www."+name] != "" {
					want["www."+name] = opt.Origin
				}
			}
			cfg, err := h.load()
			if err != nil || len(cfg.Warnings) > 0 {
				t.Fatalf("seed %d: %v, %+v", seed, err, cfg)
			}
			if isReleased {
				other = want[names[0]]
			}
			if got := findOrigin(t, cfg, "192.0.2.1/"); got != other || len(cfg.ACME.Names) != len(want) {
				t.Fatalf("seed %d: the address leads to %s, and %v get certificates; want %v", seed, got, cfg.ACME.Names, want)
			}
			for name, origin := range want {
				if got := findOrigin(t, cfg, name+"/") + " " + findOrigin(t, cfg, name+"/private"); got != origin+" 403" {
					t.Fatalf("seed %d: %s leads to %s, want %s and 403:\n%v", seed, name, got, origin, h.readFiles())
				}
			}
		}
	}
}

// After each command that succeeds, every URL that worked has the same farm, chain and access
// rules. The exception is a name that the command gives to another farm, or to its site with
// "www.". A refused command changes nothing.
func TestRandomCommandsKeepWorkingURLs(t *testing.T) {
	first, second := startApplication(t, "/"), startApplication(t, "/")
	const classic = "chain = ['byRandom', 'byLoad']\n"
	layouts := []hostConfig{
		{Balancer: true},
		{Balancer: true, KeepCopies: true},
		{Balancer: true, Domains: []string{"shop.test"}},
		{Balancer: true, Origin: first},
		{Balancer: true, Origin: first, Domains: []string{"shop.test"}},
		{Origin: first},
	}
	edits := []string{
		"[[route]]\nHOSTpath = '/'\nfarm = 'web'\n" + classic,
		"[[route]]\nHOSTpath = '/cart'\nfarm = 'web'\nchain = ['bySession', 'auto', 'addSession after=cart']\n",
		"[[route]]\nHOSTpath = '/render'\n" + classic,
		"[[route]]\npath = '/admin'\nallow = ['192.0.2.0/24']\n",
	}
	hosts, successes := []string{"shop.test", "www.shop.test", "wiki.test", "192.0.2.9"}, map[string]int{}
	for seed := range uint64(60) {
		random, layout := rand.New(rand.NewPCG(seed, 3)), layouts[seed%uint64(len(layouts))]
		h, included := newRunningHost(t, layout), "# the operator's\n"
		for _, edit := range edits {
			if layout.Balancer && random.IntN(3) > 0 {
				included += strings.Replace(edit, "HOST", strings.Repeat("host = 'shop.test'\n", len(layout.Domains)), 1)
			}
		}
		h.include(t, included)
		cfg, err := h.load()
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		h.issueCertificates(cfg)
		visitAll := func() map[[3]string]string {
			results := map[[3]string]string{}
			for _, scheme := range []string{"http", "https"} {
				for _, host := range hosts {
					for _, path := range []string{"/", "/cart", "/render/1", "/admin"} {
						results[[3]string{scheme, host, path}] = h.visit(t, cfg, scheme, host, path)
					}
				}
			}
			return results
		}
		for range 8 {
			var opt Options
			for _, choose := range []func(){
				func() { opt.Domains = [][]string{hosts[:1], hosts[:2], hosts[1:2], hosts[2:3]}[random.IntN(4)] },
				func() { opt.Farm, opt.HasFarm = []string{"web", "wiki", "gone"}[random.IntN(3)], true },
				func() { opt.Origin, opt.HasOrigin = []string{first, second}[random.IntN(2)], true },
				func() { opt.KeepCopies = true },
			} {
				if random.IntN(2) == 0 {
					choose()
				}
			}
			if random.IntN(8) == 0 {
				opt.Shared = []string{"127.0.0.100"}
			}
			before, files, old := visitAll(), h.readFiles(), cfg
			out, _ := h.run(opt)
			if !strings.HasSuffix(out, "<nil>") {
				if !maps.Equal(files, h.readFiles()) {
					t.Fatalf("seed %d: %+v is refused, but changes the files:\n%s", seed, opt, out)
				}
				continue
			}
			cfg, err = h.load()
			if err != nil || len(cfg.Access.Warnings) > len(old.Access.Warnings) {
				t.Fatalf("seed %d: %+v: %v, %+v\n%s", seed, opt, err, cfg, out)
			}
			for url, got := range visitAll() {
				had, worked := before[url], strings.HasPrefix(before[url], "farm ") || before[url] == "403"
				r, oldRoute := findSiteRoute(cfg, url[1]), findSiteRoute(old, "")
				isMoved := slices.Contains(opt.Domains, url[1]) && r != nil && oldRoute != nil && r.Farm != oldRoute.Farm &&
					(opt.HasOrigin || opt.HasFarm || len(r.Host) > 1) && had != "403"
				if worked && got != had && !isMoved {
					t.Fatalf("seed %d: after %+v, %v gets %q, and had %q:\n%s\n%v", seed, opt, url, got, had, out, h.readFiles())
				}
			}
			for _, s := range cfg.Sites {
				if s.Farm == "gone" && findServe(cfg, s.Farm) == nil {
					t.Fatalf("seed %d: %+v adds a site without members:\n%s", seed, opt, out)
				}
			}
			for _, effect := range []string{"keeps serving", "will be redirected", "get copies without", "Repeat this command"} {
				successes[effect] += strings.Count(out, effect)
			}
			if random.IntN(2) == 0 {
				h.issueCertificates(cfg)
			}
		}
	}
	if slices.Contains(slices.Collect(maps.Values(successes)), 0) {
		t.Errorf("some effects were never drawn: %v", successes)
	}
}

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

// visit returns what a client gets for a URL. It follows a redirect to HTTPS, which needs a
// certificate.
func (h *amendedHost) visit(t *testing.T, cfg *config.Config, scheme, host, path string) string {
	t.Helper()
	hasCertificate := slices.ContainsFunc(h.view.Certificates, func(c status.Certificate) bool { return slices.Contains(c.Names, host) })
	if scheme == "https" && !hasCertificate {
		return "no certificate"
	}
	e, err := agent.ExplainFile(cfg, proxy.Question{Scheme: scheme, Host: host, Target: path, Client: netip.MustParseAddr("198.18.0.1")})
	switch {
	case err != nil:
		t.Fatal(err)
	case strings.HasPrefix(e.Redirect, "https://") && scheme == "http":
		return h.visit(t, cfg, "https", host, path)
	case e.Status != 0:
		return fmt.Sprint(e.Status)
	}
	return fmt.Sprint("farm ", e.Farm, e.Chain)
}
