package dnszone

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"strconv"
	"strings"

	"github.com/miekg/dns"

	"backhand/agent/internal/process/component"
)

type hook string

// NewHook returns a provider that runs "program present|cleanup NAME VALUE", as lego's exec
// provider does, or "program set|check NAME TYPE TTL ADDRESS...". The zone is in BACKHAND_DNS_ZONE.
func NewHook(program string) Provider { return hook(program) }

func (h hook) add(ctx context.Context, r Record) error {
	return h.run(ctx, r.Zone, nil, "present", r.Name, r.Value)
}

func (h hook) remove(ctx context.Context, r Record) error {
	return h.run(ctx, r.Zone, nil, "cleanup", r.Name, r.Value)
}

func (h hook) replaceAddresses(ctx context.Context, c Change) error {
	return h.runChange(ctx, "set", c)
}

// checkCredentials passes the current addresses, so a program that ignores the verb does no harm.
func (h hook) checkCredentials(ctx context.Context, c Change) error {
	if len(c.New) == 0 {
		return errors.New("the hook cannot be tested until the name has an address")
	}
	return h.runChange(ctx, "check", c)
}

func (h hook) runChange(ctx context.Context, verb string, c Change) error {
	args := []string{verb, c.name, dns.TypeToString[c.kind], strconv.Itoa(int(c.TTL.Seconds()))}
	env := []string{"BACKHAND_DNS_OLD=" + strings.Join(formatAddrs(c.Old), " ")}
	return h.run(ctx, c.zone, env, append(args, formatAddrs(c.New)...)...)
}

func formatAddrs(addrs []netip.Addr) (texts []string) {
	for _, addr := range addrs {
		texts = append(texts, addr.String())
	}
	return texts
}

func (h hook) remedy(table string) string {
	return "run " + table + ".hook by hand as the agent's user to see its output, correct it, then reload"
}

func (h hook) run(ctx context.Context, zone string, env []string, args ...string) error {
	program := component.Program{Path: string(h), Args: args, Env: append(append(os.Environ(), env...), "BACKHAND_DNS_ZONE="+zone)}
	if err := program.Run(ctx); err != nil {
		return fmt.Errorf("the hook failed: %w", err)
	}
	return nil
}
