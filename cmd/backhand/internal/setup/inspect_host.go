package setup

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"time"

	"backhand/gossip/doctor"
)

// interfaceAddress is a local address at which peers could reach this host.
type interfaceAddress struct {
	netip.Prefix
	Interface string
	Multicast bool
}

// interfaceAddresses returns the global unicast addresses of the interfaces that are up.
func interfaceAddresses() (all []interfaceAddress, err error) {
	interfaces, err := net.Interfaces()
	if err != nil {
		return nil, fmt.Errorf("list the network interfaces: %w", err)
	}
	for _, i := range interfaces {
		addrs, _ := i.Addrs() // empty if the interface has just been removed
		for _, a := range addrs {
			if p, err := netip.ParsePrefix(a.String()); err == nil && i.Flags&net.FlagUp != 0 && p.Addr().IsGlobalUnicast() {
				all = append(all, interfaceAddress{p, i.Name, i.Flags&net.FlagMulticast != 0})
			}
		}
	}
	return all, nil
}

// containerBridgeName matches bridges for local containers and VMs, which cannot reach peers.
var containerBridgeName = regexp.MustCompile(`^(docker|podman|virbr|lx[cd]br|cni|br-[0-9a-f]{12})`)

// guessAddress returns the most likely cluster address. In order of importance, it prefers no
// container bridge, a subnet to a single IP, IPv4, and a private range. ok is false on a tie.
func guessAddress(all []interfaceAddress) (best interfaceAddress, ok bool) {
	bestScore := -1
	for _, a := range all {
		score := 0
		for i, good := range []bool{a.Addr().IsPrivate(), a.Addr().Is4(), !a.IsSingleIP(), !containerBridgeName.MatchString(a.Interface)} {
			if good {
				score |= 1 << i
			}
		}
		if score >= bestScore {
			best = a
			ok = score > bestScore
			bestScore = score
		}
	}
	return best, ok
}

// findPortOwner returns the name of the program that uses a local TCP port, or "" if it is free.
func findPortOwner(at netip.AddrPort) string {
	if all := doctor.TCPHolders(at.Port()); len(all) > 0 {
		name, _, _ := strings.Cut(all[0], " (pid")
		return name
	}
	if !acceptsConnections(at) {
		return ""
	}
	return "another user's process"
}

// acceptsConnections reports whether a TCP connection to a local address succeeds.
func acceptsConnections(at netip.AddrPort) bool {
	c, err := net.DialTimeout("tcp", at.String(), time.Second)
	if err == nil {
		c.Close()
	}
	return err == nil
}

// fetchHTTPStatus sends a GET request to url and returns the status code.
func fetchHTTPStatus(ctx context.Context, url string) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return 0, err
	}
	res, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return 0, err
	}
	return res.StatusCode, res.Body.Close()
}

// describeFirewall summarizes whether the host's firewall has drop rules. It changes nothing.
func describeFirewall(ctx context.Context, port uint16) string {
	if os.Geteuid() != 0 {
		return "unknown: run as root to check"
	}
	nft, errNft := runCommand(ctx, "nft", "list", "ruleset")
	old, errOld := runCommand(ctx, "iptables-save")
	if errNft != nil && errOld != nil {
		return "unknown: cannot run nft or iptables-save"
	}
	return describeFirewallRules(nft+old, port)
}

var dropRulePattern = regexp.MustCompile(`(?i)\b(drop|reject)\b`)

func describeFirewallRules(rules string, port uint16) string {
	name := "has drop rules"
	switch {
	case !dropRulePattern.MatchString(rules):
		return "no drop rules"
	case strings.Contains(rules, "ufw-"):
		name = "ufw"
	case strings.Contains(rules, "firewalld"):
		name = "firewalld"
	}
	return fmt.Sprintf("%s: allow TCP port %d and, from the other hosts, TCP and UDP port 4445 and IGMP",
		name, port)
}

func runCommand(ctx context.Context, words ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	out, err := exec.CommandContext(ctx, words[0], words[1:]...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", strings.Join(words, " "), err, strings.TrimSpace(string(out)))
	}
	return string(out), nil
}

// runSystemctl runs systemctl with the given arguments.
func runSystemctl(ctx context.Context, words ...string) error {
	_, err := runCommand(ctx, append([]string{"systemctl"}, words...)...)
	return err
}

// isSystemdRunning reports whether systemd manages this host, as sd_booted(3) does. A container may
// have systemctl without it.
func isSystemdRunning() bool {
	info, err := os.Stat("/run/systemd/system")
	return err == nil && info.IsDir()
}
