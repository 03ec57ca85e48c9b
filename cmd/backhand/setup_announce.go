package main

import (
	"fmt"
	"net/netip"
	"strconv"

	"backhand/cmd/backhand/internal/setup"
)

const announceOffer = `The agent can proxy to the web server, which adds overload protection. Or answer "announce":
the web server then keeps its port, and load balancers connect to it directly, with less CPU.
`

const announceAdvice = `
The web server is unchanged, and load balancers connect to it directly. See web-servers.md in the
manual to:
  - read the client address from X-Forwarded-For, trusting only the load balancers;
  - block other clients, which bypass the access rules of the load balancers.
`

func (s *setupWizard) promptForWebServerPort() error {
	for {
		answer, err := s.prompt("On which port does it serve HTTP?", s.c.String("port"))
		if err != nil {
			return err
		}
		if port, err := strconv.ParseUint(answer, 10, 16); err == nil && port > 0 {
			s.config.Address = netip.AddrPortFrom(s.config.Address.Addr(), uint16(port))
			return nil
		}
	}
}

// configureAnnouncing sets up an agent that only announces the web server at the host's address.
func (s *setupWizard) configureAnnouncing() error {
	w := &s.config
	switch {
	case w.Balancer || len(w.Shared) > 0:
		return usagef("setup: an announcing agent cannot be a load balancer: remove --balancer " +
			"and --shared, or use --origin instead")
	case s.c.IsSet("origin") || s.c.Bool("move"):
		return usagef("setup: an announced web server stays at its address: remove --origin and " +
			"--move, and give its port with --port")
	case w.NoClients:
		return usagef("setup: an announcing agent cannot reject clients: remove --no-clients, " +
			"and use a firewall")
	case w.Address.Port() == 443:
		return usagef("setup: --announce sets up plain HTTP, and port 443 is for HTTPS: see " +
			"web-servers.md in the manual")
	}
	w.Origin = "http://" + w.Address.String()
	s.portOwner = "" // the agent needs no TCP port
	switch owner := sanitizeRemoteText(setup.PortOwner(w.Address)); {
	case owner == "":
		fmt.Fprintf(s.w, "\nNo web server listens on %v yet. This host gets no requests until "+
			"one does.\n", w.Address)
	case !setup.AcceptsConnections(w.Address):
		return fmt.Errorf("setup: nothing was changed, because %s accepts no connections at %v, so "+
			"load balancers could not reach it: make it listen there, or use --origin", owner, w.Address)
	case setup.UsesHTTPSPort(owner):
		fmt.Fprintf(s.w, "\n%s also uses port 443. Load balancers will use only port %d, without "+
			"TLS.\n", owner, w.Address.Port())
	}
	return nil
}
