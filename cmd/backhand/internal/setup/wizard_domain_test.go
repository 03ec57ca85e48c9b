package setup

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"backhand/agent/config"
	"backhand/gossip/wire"
)

const testSecret = "0123456789abcdef0123456789abcdef"

func TestDNSNotes(t *testing.T) {
	hosts := firstAddresses(mustParseHosts(t, "192.0.2.1 192.0.2.2 192.0.2.3"))
	for records, want := range map[string]string{
		"":                    "does not resolve yet",
		"192.0.2.1 192.0.2.2": "",
		"192.0.2.1 192.0.2.3": "192.0.2.3, where no agent runs yet",
		"104.21.0.1":          "--behind cloudflare",
		"203.0.113.9":         "203.0.113.9, outside the cluster",
	} {
		var out strings.Builder
		w := &wizard{ctx: t.Context(), out: &out, hosts: hosts, runningPeers: hosts[1:2], parsed: new(config.Config)}
		w.address.Prefix, w.parsed.ACME.Names = netip.PrefixFrom(hosts[0], 32), []string{"example.com"}
		w.reportDNS(w.parsed.ACME.Names, func(context.Context, string, string) ([]netip.Addr, error) {
			return firstAddresses(mustParseHosts(t, records)), nil
		})
		if got := out.String(); !strings.Contains(got, want) || (want == "" && got != "") {
			t.Errorf("%q: %q, want %q", records, got, want)
		}
	}
}

func FuzzParseDomains(f *testing.F) {
	f.Add("WWW.example.com., example.com www.example.com")
	f.Fuzz(func(t *testing.T, text string) {
		names, _ := parseDomains(splitList(text))
		if again, err := parseDomains(names); err != nil || !slices.Equal(again, names) {
			t.Errorf("the next host turns %q into %q, %v", names, again, err)
		}
	})
}

func FuzzCutACMESecret(f *testing.F) {
	f.Add("# keys\r\n" + wire.NewKey(1).Line() + "\r\n")
	f.Fuzz(func(t *testing.T, text string) {
		keys, secret := cutACMESecret([]byte(text))
		if _, err := wire.ParseKeys([]byte(text)); err == nil && (string(keys) != text || secret != "") {
			t.Errorf("a valid key file became %q and %q", keys, secret)
		}
	})
}
