package setup

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/net/publicsuffix"

	"backhand/gossip/doctor"
	"backhand/gossip/node"
	"backhand/gossip/text/human"
	"backhand/gossip/wire"
	"backhand/proxy"
)

// This file configures what lies between visitors and the hosts: Cloudflare's proxy, and DNS.

const (
	// targetPrefix begins the DNS-only name for which proxied names are CNAME records.
	targetPrefix = "origin-"
	// targetRandomChars make that name, and so the hosts' addresses, hard to guess.
	targetRandomChars = 12
	lookupTimeout     = 3 * time.Second
)

// checkEdgeFlags validates --behind and the --dns flags.
func (w *wizard) checkEdgeFlags() error {
	o := &w.opt
	o.Behind, o.DNSProvider = strings.ToLower(o.Behind), strings.ToLower(o.DNSProvider)
	switch {
	case o.Behind != "" && o.Behind != cloudflare:
		return usagef("setup: --behind is %q, want cloudflare; for another proxy, see headers.md in the manual", o.Behind)
	case o.DNSProvider == "" && (o.DNSKey+o.DNSServer+o.DNSKeyName+o.DNSKeyAlgorithm != "" || len(o.DNSNames) > 0):
		return usagef("setup: the --dns flags need --dns-provider cloudflare or rfc2136")
	case o.DNSProvider == cloudflare && o.DNSServer+o.DNSKeyName+o.DNSKeyAlgorithm != "":
		return usagef("setup: --dns-server, --dns-key-name and --dns-key-algorithm are for rfc2136: remove them")
	case o.DNSProvider == "rfc2136" && (o.DNSServer == "" || o.DNSKeyName == ""):
		return usagef("setup: rfc2136 needs --dns-server with the zone's primary name server, and " +
			"--dns-key-name with the name of the TSIG key")
	case !slices.Contains([]string{"", cloudflare, "rfc2136"}, o.DNSProvider):
		return usagef("setup: --dns-provider is %q, want cloudflare or rfc2136; for other providers, "+
			"see cluster.md in the manual", o.DNSProvider)
	case o.DNSKey == "-" && o.Keys == "-":
		return usagef("setup: --keys - also reads the DNS key, from its last line: remove --dns-key")
	}
	return nil
}

// configureEdge applies --behind and the --dns flags, and tests the provider's key.
func (w *wizard) configureEdge() (err error) {
	if w.opt.Behind+w.opt.DNSProvider == "" {
		return nil
	}
	if len(w.parsed.Route) == 0 {
		return usagef("setup: --behind and --dns-provider are for fronts: add --balancer")
	}
	edge := edgeConfig{Cloudflare: w.opt.Behind != ""}
	isProxied := edge.Cloudflare || w.parsed.Proxy.Cloudflare
	if w.opt.DNSProvider != "" || len(w.parsed.DNSFailover.Names) > 0 {
		edge.Names, err = w.chooseFailoverNames(isProxied)
		if err != nil {
			return err
		}
	}
	if w.opt.DNSProvider != "" {
		edge.Provider = w.opt.DNSProvider
		edge.Server = w.opt.DNSServer
		edge.KeyName = w.opt.DNSKeyName
		edge.KeyAlgorithm = strings.ToLower(w.opt.DNSKeyAlgorithm)
		edge.KeyFile, err = w.chooseDNSKey()
		if err != nil {
			return err
		}
	}
	// A token may be valid for only one zone, and setup tests only the target's zone.
	hasToken := cmp.Or(edge.Provider, w.parsed.DNSFailover.DNS.Provider) == cloudflare
	if isProxied && hasToken && len(w.parsed.ACME.Names) > 0 && len(w.parsed.ACME.DNS.Names) == 0 {
		zone, _ := publicsuffix.EffectiveTLDPlusOne(edge.Names[0]) // an invalid name is reported below
		edge.ChallengeZones = []string{zone}
	}
	w.config.Edge = edge
	edge.applyTo(&w.text)
	if err := w.parseText(); err != nil {
		return err
	}
	if err := w.verifyEdge(edge); err != nil || edge.Provider == "" {
		return err
	}
	if err := w.checkPublishedAddresses(isProxied); err != nil {
		return err
	}
	return w.testDNSKey()
}

// chooseFailoverNames returns the names whose address records the agents maintain. Cloudflare hides
// the records of a proxied name, so those names become CNAME records for a target that is not.
func (w *wizard) chooseFailoverNames(isProxied bool) ([]string, error) {
	current, sites := w.parsed.DNSFailover.Names, w.siteDomains()
	isSite := func(name string) bool { return slices.Contains(sites, name) }
	switch {
	case len(w.opt.DNSNames) > 0:
		return parseDomains(w.opt.DNSNames)
	case len(current) > 0 && !(isProxied && slices.ContainsFunc(current, isSite)):
		return current, nil
	case len(sites) == 0:
		return nil, usagef("setup: DNS failover needs the site's name: add --domain or --dns-name")
	case isProxied:
		zone, err := publicsuffix.EffectiveTLDPlusOne(sites[0])
		if err != nil {
			return nil, usagef("setup: the zone of %s is not known: choose a name for the hosts' "+
				"addresses with --dns-name", sites[0])
		}
		return []string{targetPrefix + strings.ToLower(rand.Text()[:targetRandomChars]) + "." + zone}, nil
	}
	names := slices.DeleteFunc(slices.Clone(sites), w.isAlias)
	if len(names) == 0 {
		return nil, usagef("setup: all names of the site are CNAME records: give their target with --dns-name")
	}
	return names, nil
}

// siteDomains returns the names that have an automatic certificate, without wildcards.
func (w *wizard) siteDomains() []string {
	names := slices.Concat(w.parsed.ACME.Names, w.parsed.ACME.DNS.Covered)
	return slices.DeleteFunc(names, func(name string) bool { return strings.HasPrefix(name, "*.") })
}

func (w *wizard) isAlias(name string) bool {
	ctx, cancel := context.WithTimeout(w.ctx, lookupTimeout)
	defer cancel()
	target, err := net.DefaultResolver.LookupCNAME(ctx, name+".")
	return err == nil && !strings.EqualFold(target, name+".")
}

// chooseDNSKey uses the key from --dns-key, --keys or the existing file, and returns the file's
// path.
func (w *wizard) chooseDNSKey() (file string, err error) {
	file = filepath.Join(filepath.Dir(w.opt.ConfigPath), "dns.key")
	text := []byte(w.givenDNSKey)
	switch w.opt.DNSKey {
	case "":
	case "-":
		text, err = io.ReadAll(io.LimitReader(w.env.Stdin, wire.MaxKeyFile))
	default:
		text, err = readPrivateFile(w.opt.DNSKey)
	}
	if err != nil {
		return "", fmt.Errorf("setup: --dns-key %s: %w", w.opt.DNSKey, err)
	}
	key := compactKey(text)
	switch existing, err := os.ReadFile(file); {
	case err == nil && key != "" && key != compactKey(existing):
		return "", fmt.Errorf("setup: %s already exists with a different key: move it away", file)
	case err == nil:
	case !errors.Is(err, fs.ErrNotExist):
		return "", fmt.Errorf("setup: %w: run as root", err)
	case key == "":
		return "", usagef("setup: --dns-provider needs its key: put only the API token or the TSIG " +
			"secret in a file, and give that with --dns-key")
	default:
		w.newFiles[file] = key + "\n"
	}
	return file, nil
}

// compactKey returns the key in a file as one line, so that it can follow the other secrets.
func compactKey(text []byte) (key string) {
	for line := range strings.Lines(string(human.Decode(text))) {
		line = strings.TrimSpace(line)
		if !strings.HasPrefix(line, "#") {
			key += line
		}
	}
	return key
}

// checkPublishedAddresses refuses to publish private addresses for a site that is surely public.
func (w *wizard) checkPublishedAddresses(isProxied bool) error {
	f := &w.parsed.DNSFailover
	hasPublic := false
	var private []netip.Addr
	for _, addrs := range f.Hosts {
		for _, a := range addrs {
			if node.IsPublicAddr(a) {
				hasPublic = true
			} else {
				private = append(private, a)
			}
		}
	}
	if len(private) == 0 || (!hasPublic && !isProxied && f.DNS.Provider != cloudflare) {
		return nil
	}
	return usagef("setup: nothing was changed, because DNS failover would publish the private address "+
		"%v: list that host with its public address too, as in %[1]v+192.0.2.1", slices.MinFunc(private, netip.Addr.Compare))
}

// testDNSKey refuses a key with which the agents could not change the records.
func (w *wizard) testDNSKey() error {
	if w.opt.DryRun { // the test adds a record for a moment
		fmt.Fprintln(w.out, "note: --dry-run does not test the DNS provider's key")
		return nil
	}
	for _, r := range w.env.CheckDNS(w.ctx, w.parsed) {
		switch {
		case r.State != doctor.Fail:
		case r.Code != "":
			return fmt.Errorf("setup: nothing was changed, because DNS failover %s: %s", r.Text, w.describeDNSRemedy(r))
		case !w.parsed.Proxy.Cloudflare: // otherwise see printEdgeSteps
			fmt.Fprintf(w.out, "note: %s: %s\n", r.Text, r.Do)
		}
	}
	fmt.Fprintln(w.out, "The DNS provider accepts the key.")
	return nil
}

// describeDNSRemedy returns the remedy in terms of setup's flags.
func (w *wizard) describeDNSRemedy(r doctor.Result) string {
	switch {
	case r.Code == doctor.CodeDNSProxied:
		return "add --behind cloudflare if the name is proxied, or else give its target with --dns-name"
	case r.Code == doctor.CodeDNSWrongKey && w.parsed.DNSFailover.DNS.Provider == cloudflare:
		return "give --dns-key a file with only an API token that has Zone:Read and DNS:Edit"
	case r.Code == doctor.CodeDNSWrongKey:
		return "run setup again, and name the key's algorithm with --dns-key-algorithm"
	case r.Code != doctor.CodeDNSRefused:
		return r.Do
	case w.parsed.DNSFailover.DNS.Provider == "cloudflare":
		return "check that the API token in --dns-key has the permissions Zone:Read and DNS:Edit for " +
			"this zone, then run setup again"
	}
	return "check the name server, the key in --dns-key with its name and algorithm, and that the " +
		"server lets this key update the record, then run setup again"
}

// printEdgeSteps prints the records and settings that the operator must create.
func (w *wizard) printEdgeSteps() {
	if w.opt.Behind+w.opt.DNSProvider == "" || len(w.runningPeers) > 0 || w.givenDNSKey != "" {
		return // the first host has printed them
	}
	cfg, names := w.parsed, w.parsed.DNSFailover.Names
	if !cfg.Proxy.Cloudflare {
		fmt.Fprintf(w.out, "\nThe agents maintain the address records of %s.\n", strings.Join(names, ", "))
		return
	}
	if len(names) == 0 {
		fmt.Fprintln(w.out, "\nCloudflare keeps trying a dead host. With several hosts, add --dns-provider.")
	} else {
		fmt.Fprintln(w.out, "\nCreate these records in this order, in place of the site's A and AAAA records:")
		// The agent adds its address itself, unless the name matches a wildcard record.
		for _, addr := range cfg.DNSFailover.Hosts[cfg.Node.Address.Addr().String()] {
			kind := "AAAA"
			if addr.Is4() {
				kind = "A"
			}
			fmt.Fprintf(w.out, "  %s  %s  %v  (DNS only, TTL 1 minute; it may already exist)\n", names[0], kind, addr)
		}
		for _, site := range w.siteDomains() {
			fmt.Fprintf(w.out, "  %s  CNAME  %s  (proxied)\n", site, names[0])
		}
	}
	if len(cfg.ACME.DNS.Names) < len(cfg.ACME.Names) {
		fmt.Fprintln(w.out, `Use Cloudflare's SSL mode "Full" until the certificates have arrived, and then "Full (strict)".`)
	}
}

func isCloudflareAddr(a netip.Addr) bool {
	return slices.ContainsFunc(proxy.CloudflareNetworks(), func(p netip.Prefix) bool { return p.Contains(a.Unmap()) })
}
