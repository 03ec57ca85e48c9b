package setup

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/BurntSushi/toml"

	"backhand/agent/config"
	"backhand/gossip/doctor"
	"backhand/gossip/wire"
	"backhand/status"
)

func TestEditHostsKeepsTheOperatorsText(t *testing.T) {
	const rest = "\n\n# mine\n[dns_failover]\nhosts = { a = \"203.0.113.209\" }\n"
	for before, after := range map[string]string{
		`hosts = ["203.0.113.201", '203.0.113.202'] # [all]`:                                      "hosts = [\n  \"203.0.113.201+2001:db8::1\",\n  \"203.0.113.203\",\n] # [all]",
		"hosts = [ # \"x\"\n\"203.0.113.201\", # a ]\n# b\n\"203.0.113.202\", # c\n\"${OTHER}\"]": "hosts = [\n  # \"x\"\n  \"203.0.113.201+2001:db8::1\", # a ]\n  # b\n  \"${OTHER}\",\n  \"203.0.113.203\",\n]",
	} {
		text := configText(before + rest)
		text.editHosts(mustParseHosts(t, "203.0.113.201+2001:db8::1 203.0.113.203"), mustParseHosts(t, "203.0.113.202"))
		if string(text) != after+rest {
			t.Errorf("got\n%s\nwant\n%s", text, after+rest)
		}
	}
}

func FuzzConfigText(f *testing.F) {
	f.Add("hosts = ['203.0.113.201']\r\n[proxy] # a\ntrusted_proxies = '10.0.0.1'\n\n# b\n[[route]]\nallow = [\n'x']")
	f.Fuzz(func(t *testing.T, before string) {
		text := configText(before)
		text.editHosts([]config.Host{{netip.MustParseAddr("203.0.113.207")}}, nil)
		edgeConfig{Cloudflare: true, Names: []string{"a.test"}, Provider: cloudflare}.applyTo(&text)
		text.removeAddress("proxy", "trusted_proxies", netip.MustParseAddr("10.0.0.1"))
		if !strings.Contains(string(text), "203.0.113.207") {
			t.Errorf("the host is missing:\n%s", text)
		}
	})
}

// amendedHost is a configuration with a mock of its agent. Hosts have loopback addresses only where
// they must be local.
type amendedHost struct {
	file              string
	view              status.View
	reloadErr, dnsErr error
}

func newAmendedHost(t *testing.T, text string) *amendedHost {
	dir := t.TempDir()
	text = strings.ReplaceAll(text, "DIR", dir)
	for name, text := range map[string]string{"b.toml": text, "keys": wire.NewKey(1).Line(), "secret": testSecret} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return &amendedHost{file: filepath.Join(dir, "b.toml")}
}

// run returns the output or the error, and the file.
func (h *amendedHost) run(opt Options) (out, file string) {
	var b strings.Builder
	opt.ConfigPath = h.file
	err := Run(context.Background(), opt, Env{
		Stdin: strings.NewReader("# for DNS\ntoken\n"), Stdout: &b,
		View:   func(context.Context, string) (status.View, error) { return h.view, nil },
		Reload: func(context.Context, string) error { return h.reloadErr },
		CheckDNS: func(context.Context, *config.Config) []doctor.Result {
			if h.dnsErr == nil {
				return nil
			}
			return []doctor.Result{{State: doctor.Fail, Text: "cannot change it: " + h.dnsErr.Error(), Code: doctor.CodeDNSRefused}}
		},
	})
	text, _ := os.ReadFile(h.file)
	return fmt.Sprint(&b, err), string(text)
}

const (
	amendedSite = `keys = "DIR/keys"
[[listen]]
address = ":80"
[[listen]]
address = ":443"
certificates = ["auto"]
[acme]
directory = "https://ca.test/dir"
secret = "DIR/secret"
[[route]]
host = ["www.example.com", "example.org"]
farm = "web" # mine
allow = ["203.0.113.202/32"]
[status]
allow = ["127.0.0.0/8", "203.0.113.202/32"]
`
	listedHosts  = "cluster = 'web'\nhosts = ['127.0.0.1+203.0.113.201']\n[gossip]\n" + amendedSite
	releasedFile = "cluster = 'web'\n[node]\naddress = '127.0.0.1:80'\n[gossip]\n# Send beats.\n" +
		"peers = [\"127.0.0.1:4445\",\n \"203.0.113.202:4445\"]\naccept = [\"127.0.0.1/32\",\"203.0.113.202/32\"]\n" + amendedSite
)

func TestAddPeerConvertsOlderFiles(t *testing.T) {
	withOldLineEnds := strings.ReplaceAll(releasedFile, "\n", "\r")
	out, text := newAmendedHost(t, withOldLineEnds).run(Options{AddPeers: []string{"203.0.113.203"}})
	var got struct {
		Hosts  []string
		Gossip struct{ Peers, Accept []string }
		Status struct{ Allow []string }
		Route  []struct{ Allow []string }
	}
	_, err := toml.Decode(text, &got)
	const want = "{[127.0.0.1 203.0.113.202 203.0.113.203] {[] [hosts]} {[hosts 127.0.0.0/8]} [{[203.0.113.202/32]}]}"
	if err != nil || fmt.Sprint(got) != want || !strings.Contains(text, "# mine") {
		t.Errorf("got %v, %v; want %s:\n%s\n%s", got, err, want, out, text)
	}
}

func TestAddPeerKeepsMulticastOnlyIfItWorks(t *testing.T) {
	file := regexp.MustCompile(`(?s)peers = .*?\]`).ReplaceAllString(releasedFile, "send = ['239.255.221.20:4445,0']")
	for _, rows := range [][]status.Row{nil, {{Address: "203.0.113.208:80"}}} {
		h := newAmendedHost(t, strings.ReplaceAll(file, "\n", "\r\n"))
		h.view.Rows = rows
		out, text := h.run(Options{AddPeers: []string{"127.0.0.1", "203.0.113.203"}})
		if strings.Contains(text, "send =") != (rows != nil) || strings.Contains(text, "203.0.113.208") != (rows != nil) ||
			!strings.Contains(out, "may not reach 127.0.0.1") || strings.Count(text, "\n") != strings.Count(text, "\r\n") {
			t.Errorf("with the members %v:\n%s\n%q", rows, out, text)
		}
	}
}

func TestDNSFailoverKeepsMulticastAndListsOnlyFronts(t *testing.T) {
	file := regexp.MustCompile(`(?s)peers = .*?\]`).ReplaceAllString(releasedFile, "send = ['239.255.221.20:4445,0']")
	for want, rows := range map[string][]status.Row{
		"[127.0.0.1]":           {{Address: "10.58.4.3:80", Farm: "web"}},
		"[127.0.0.1 10.58.4.2]": {{Address: "10.58.4.3:80", Farm: "web"}, {Address: "10.58.4.2:80"}},
	} {
		h := newAmendedHost(t, file)
		h.view.Rows = rows
		out, _ := h.run(Options{DNSProvider: "rfc2136", DNSServer: "192.0.2.53", DNSKeyName: "k", DNSKey: filepath.Join(filepath.Dir(h.file), "secret")})
		if cfg, err := h.load(); err != nil || fmt.Sprint(cfg.Hosts) != want || len(cfg.Gossip.Send) != 1 {
			t.Errorf("want the hosts %s and multicast: %v\n%s\n%v", want, err, out, h.readFiles())
		}
	}
}

func TestRefusedChangesLeaveTheFiles(t *testing.T) {
	add, dns := Options{AddPeers: []string{"203.0.113.203"}}, Options{DNSProvider: cloudflare, DNSKey: "-", Behind: cloudflare}
	for _, tc := range []struct {
		want, text string
		opt        Options
		host       amendedHost
	}{
		{"hosts cannot express", strings.Replace(releasedFile, "203.0.113.202:", "www2.test:", 1), add, amendedHost{}},
		{"hosts does not list: use one of", listedHosts, Options{RemovePeers: []string{"203.0.113.209"}}, amendedHost{}},
		{"does not list this host", listedHosts, Options{RemovePeers: []string{"203.0.113.201"}, AddPeers: add.AddPeers}, amendedHost{}},
		{"use only --domain", listedHosts, Options{AddPeers: add.AddPeers, Balancer: true}, amendedHost{}},
		{"would publish the private address 127.0.0.1", releasedFile, dns, amendedHost{}},
		{"if other names are a public site", listedHosts + "[[route]]\npath = '/'\nfarm = 'web'\n", dns, amendedHost{}},
		{"wrong token", listedHosts, dns, amendedHost{dnsErr: errors.New("wrong token")}},
		{"the file was restored", listedHosts, dns, amendedHost{reloadErr: errors.New("no")}},
		{"needs its key", listedHosts, Options{DNSProvider: cloudflare, Behind: cloudflare}, amendedHost{}},
	} {
		tc.host.file = newAmendedHost(t, tc.text).file
		before, _ := os.ReadFile(tc.host.file)
		out, text := tc.host.run(tc.opt)
		files, _ := os.ReadDir(filepath.Dir(tc.host.file))
		if !strings.Contains(out, tc.want) || text != string(before) || len(files) != 3 {
			t.Errorf("want %q and no change, got %v:\n%s\n%s", tc.want, files, out, text)
		}
	}
}

func TestFailoverBehindCloudflare(t *testing.T) {
	h := newAmendedHost(t, listedHosts+"[proxy]\ntrusted_proxies = ['10.0.0.0/8']\nidle = '1h'\n")
	h.run(Options{DNSProvider: cloudflare, DNSKey: "-", DNSNames: []string{"example.org"}})
	out, text := h.run(Options{Behind: cloudflare})
	records := regexp.MustCompile(`(origin-\w{12}.example.com)  A  203.0.113.201 .*\n.*\n  example.org  CNAME  origin-`).FindStringSubmatch(out)
	cfg, err := parseOnHost(t, strings.Replace(text, filepath.Dir(h.file)+"/keys", "/keys", 1), "127.0.0.1/8")
	if err != nil || records == nil {
		t.Fatalf("%v:\n%s\n%s", err, out, text)
	}
	got := fmt.Sprint(cfg.DNSFailover.Names, cfg.ACME.Names, cfg.ACME.DNS.Names, cfg.Proxy.Cloudflare, cfg.Proxy.Trusted[0], cfg.Proxy.KeepAlive)
	if want := "[" + records[1] + "] [www.example.com example.org] [www.example.com] true 10.0.0.0/8 1h0m0s"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	out, again := h.run(Options{Behind: cloudflare, DNSProvider: cloudflare, DNSKey: "-"})
	if again != text || !strings.Contains(out, "already has") {
		t.Errorf("a second run changed the file to\n%s", again)
	}
}

func TestFirstPeersSelectTheOwnAddress(t *testing.T) {
	all := []interfaceAddress{{Prefix: netip.MustParsePrefix("127.0.0.1/8")}, {Prefix: netip.MustParsePrefix("203.0.113.201/32")}}
	got := chooseOwnEntry(mustParseHosts(t, "203.0.113.201")[0], mustParseHosts(t, "127.0.0.2"), all)
	if want := mustParseHosts(t, "127.0.0.1+203.0.113.201")[0]; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestACMESecretIsNotTakenForTheDNSKey(t *testing.T) {
	text := "1 key\n" + testSecret + "\n"
	if rest, key := cutDNSKey([]byte(text), true); string(rest) != text || key != "" {
		t.Errorf("got %q and the DNS key %q, want no key", rest, key)
	}
}

func FuzzCutDNSKey(f *testing.F) {
	f.Add("# keys\n" + wire.NewKey(1).Line() + "\n")
	f.Fuzz(func(t *testing.T, keys string) {
		if _, err := wire.ParseKeys([]byte(keys)); err != nil {
			return
		}
		rest, key := cutDNSKey([]byte(keys+"\n"+testSecret+"\nc2hvcnQ=\n"), true)
		if key != "c2hvcnQ=" || string(rest) != keys+"\n"+testSecret+"\n" {
			t.Errorf("got %q and %q", rest, key)
		}
	})
}
