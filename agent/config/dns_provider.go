package config

import (
	"encoding/base64"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"
)

var dnsKeyFile = secretKind{noun: "key", examplePath: "/etc/backhand/dns.key"}

const exampleHook = `"/etc/backhand/dns-hook"`

// dnsProviderKeys lists the settings of each provider.
var dnsProviderKeys = map[string][]string{
	"rfc2136":    {"server", "key_name", "key_algorithm", "key_file"},
	"cloudflare": {"key_file"},
	"hook":       {"hook"},
}

// readDNSProviderSettings reads the settings that [acme.dns] and [dns_failover] have in common.
func (p *parser) readDNSProviderSettings(s *section, d *ACMEDNS) {
	for _, it := range s.SplitStrings("resolvers", `"10.58.4.53"`) {
		if a, err := netip.ParseAddrPort(addDNSPort(it.Text)); err == nil && a.Port() != 0 {
			d.Resolvers = append(d.Resolvers, a.String())
		} else {
			p.Errorf(it.Line, `%s.resolvers has %q: use an IP address, with a port if it is not 53`, s.Name(), it.Text)
		}
	}
	d.Provider = s.Enum("provider", "", "rfc2136", "cloudflare", "hook")
	if text, ok := s.String("server", `"ns1.example.com"`); ok {
		d.Server = addDNSPort(text)
		host, port, _ := net.SplitHostPort(d.Server)
		if _, err := parsePort(port); err != nil || !isHost(host) {
			p.Errorf(s.LineOf("server"), "%s.server is not a host name or IP address: "+
				`use the zone's primary name server, such as "ns1.example.com" or "10.58.4.53:5353"`, s.Name())
		}
	}
	var ok bool
	d.KeyName, ok = s.String("key_name", `"acme"`)
	if ok && !isHost(d.KeyName) {
		p.Errorf(s.LineOf("key_name"), `%s.key_name is not a DNS name: use the name of the TSIG key, such as "acme"`, s.Name())
	}
	d.KeyAlgorithm = s.Enum("key_algorithm", "hmac-sha256", "hmac-sha256", "hmac-sha384", "hmac-sha512", "hmac-sha224", "hmac-sha1")
	s.Get("key_file")
	d.Hook, _ = s.String("hook", exampleHook)
	d.Timeout = s.Duration("timeout", time.Minute, time.Second, 30*time.Minute)
}

// addDNSPort adds the default port to a host without one.
func addDNSPort(text string) string {
	if _, _, err := net.SplitHostPort(text); err == nil {
		return text
	}
	return net.JoinHostPort(strings.Trim(text, "[]"), "53")
}

// readDNSProvider checks the provider's settings and reads its files. It clears the provider if
// they are unusable.
func (p *parser) readDNSProvider(s *section, d *ACMEDNS, isOptional bool) {
	if !s.Exists() || (d.Provider == "" && s.Has("provider")) {
		return
	}
	needed := dnsProviderKeys[d.Provider]
	if d.Provider == "" && (!isOptional || slices.ContainsFunc([]string{"server", "key_name", "key_file", "hook"}, s.Has)) {
		s.ReportMissing("provider", `"rfc2136", "cloudflare" or "hook"`)
		return
	}
	for _, k := range [][2]string{
		{"server", `"ns1.example.com"`},
		{"key_name", `"acme"`},
		{"key_algorithm", ""},
		{"key_file", `"` + dnsKeyFile.examplePath + `"`},
		{"hook", exampleHook},
	} {
		switch key, example := k[0], k[1]; {
		case !slices.Contains(needed, key) && s.Has(key):
			p.Errorf(s.LineOf(key), "%s.%s does not apply to the provider %q: remove it", s.Name(), key, d.Provider)
		case slices.Contains(needed, key) && !s.Has(key) && example != "":
			s.ReportMissing(key, example)
		}
	}
	switch {
	case d.Provider == "hook" && !p.checkProgram(s, "hook", d.Hook, exampleHook):
		d.Provider = ""
	case slices.Contains(needed, "key_file") && p.readSecretSetting(s, "key_file", dnsKeyFile, d.parseKey) == "":
		d.Provider = ""
	}
}

func (d *ACMEDNS) parseKey(_ string, text []byte) (err error) {
	d.Key = compactSecret(text)
	if d.Provider == "cloudflare" {
		if len(d.Key) == 0 || !isAlnumOr(string(d.Key), "-_.") {
			return errors.New("the file does not contain an API token: put only the token from Cloudflare in it")
		}
		return nil
	}
	d.Key, err = base64.StdEncoding.DecodeString(string(d.Key))
	if err != nil || len(d.Key) == 0 {
		return errors.New("the file does not contain a base64 key: put only the secret of the TSIG key in it")
	}
	return nil
}
