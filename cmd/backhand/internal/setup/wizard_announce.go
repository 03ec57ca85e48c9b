package setup

import (
	"fmt"
	"net/netip"
	"strconv"
)

const announceOffer = `The agent can proxy to the web server, which adds overload protection. Or answer "announce":
the web server then keeps its port, and fronts connect to it directly, with less CPU.
`

const announceAdvice = `
The web server is unchanged, and fronts connect to it directly. See layouts.md in the
manual to:
  - read the client address from X-Forwarded-For, trusting only the fronts;
  - block other clients, which bypass the access rules of the fronts.
`

func (w *wizard) promptForWebServerPort() error {
	for {
		answer, err := w.prompt("On which port does it serve HTTP?", strconv.Itoa(w.opt.Port))
		if err != nil {
			return err
		}
		if port := parsePort(answer); port != 0 {
			w.config.Address = netip.AddrPortFrom(w.config.Address.Addr(), port)
			return nil
		}
	}
}

// configureAnnouncing sets up an agent that only announces the web server at the host's address.
func (w *wizard) configureAnnouncing() error {
	cfg := &w.config
	switch {
	case cfg.Balancer || len(cfg.Shared) > 0:
		return usagef("setup: an announcing agent cannot be a front: remove --balancer, " +
			"--domain, --server and --shared, or use --origin instead")
	case w.opt.HasOrigin || w.opt.Move:
		return usagef("setup: an announced web server stays at its address: remove --origin and " +
			"--move, and give its port with --port")
	case cfg.NoClients:
		return usagef("setup: an announcing agent cannot reject clients: remove --no-clients, " +
			"and use a firewall")
	case cfg.Address.Port() == 443:
		return usagef("setup: --announce sets up plain HTTP, and port 443 is for HTTPS: see " +
			"layouts.md in the manual")
	}
	cfg.Origin = "http://" + cfg.Address.String()
	cfg.AddressFilter, cfg.AddressListed = "", false // an origin cannot be a template
	cfg.HopTLS = false                               // there are no hops
	w.portOwner = ""                                 // the agent needs no TCP port
	switch owner := w.env.Sanitize(findPortOwner(cfg.Address)); {
	case owner == "":
		fmt.Fprintf(w.out, "\nNo web server listens on %v yet. This host gets no requests until "+
			"one does.\n", cfg.Address)
	case !acceptsConnections(cfg.Address):
		return fmt.Errorf("setup: nothing was changed, because %s accepts no connections at %v, so "+
			"fronts could not reach it: make it listen there, or use --origin", owner, cfg.Address)
	case usesHTTPSPort(owner):
		fmt.Fprintf(w.out, "\n%s also uses port 443. Fronts will use only port %d, without "+
			"TLS.\n", owner, cfg.Address.Port())
	}
	return nil
}
