package dnscache

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"strings"

	"github.com/miekg/dns"
)

// systemResolver calls net.DefaultResolver, which tests replace.
type systemResolver struct{}

func (systemResolver) LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error) {
	return net.DefaultResolver.LookupNetIP(ctx, network, host)
}

func (systemResolver) LookupSRV(ctx context.Context, service, proto, name string) (string, []*net.SRV, error) {
	return net.DefaultResolver.LookupSRV(ctx, service, proto, name)
}

// hostsFile resolves only the names in /etc/hosts.
var hostsFile = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
	return nil, errors.ErrUnsupported
}}

// systemSearchList returns the names to query for name, in order.
func systemSearchList(ctx context.Context, name string) []string {
	if _, err := hostsFile.LookupNetIP(ctx, "ip", name); err == nil {
		return []string{name}
	}
	resolvConf, _ := os.ReadFile("/etc/resolv.conf") // the defaults apply without it
	hostname, _ := os.Hostname()
	return searchList(name, string(resolvConf), hostname)
}

// searchList returns the absolute names that name may stand for according to resolv.conf(5).
func searchList(name, resolvConf, hostname string) []string {
	conf, err := dns.ClientConfigFromReader(strings.NewReader(resolvConf))
	if err != nil {
		return []string{name}
	}
	if _, domain, _ := strings.Cut(hostname, "."); len(conf.Search) == 0 && domain != "" {
		conf.Search = []string{domain}
	}
	return conf.NameList(name)
}
