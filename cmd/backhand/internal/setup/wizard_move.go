package setup

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
)

// planMove works out how to free the agent's port, and adds the web server's HTTPS sites to the
// configuration. Without a plan for them, any configuration would take those sites down.
func (w *wizard) planMove() error {
	if w.config.Announce {
		return nil
	}
	if w.portOwner == "" {
		if err := checkPort80Unneeded(); err != nil && w.config.Address.Port() == 80 {
			return httpsRefusal(err)
		}
		return nil
	}
	to, _ := netip.ParseAddrPort(strings.TrimSuffix(strings.TrimPrefix(w.config.Origin, "http://"), "/"))
	var move *webServerMove
	if to.Addr() != loopback || w.config.Address.Port() != 80 {
		w.moveErr = errors.New("setup can only move it from port 80 to an --origin such as " + DefaultOriginURL)
	} else {
		move, w.moveErr = planMove(w.ctx, w.portOwner, to.Port(), filepath.Dir(w.opt.ConfigPath))
	}
	if w.moveErr != nil {
		if usesHTTPSPort(w.portOwner) {
			return httpsRefusal(fmt.Errorf("%s serves HTTPS and cannot be moved: %w", w.portOwner, w.moveErr))
		}
		return nil
	}
	w.move = move
	if len(move.Certificates) > 0 && w.config.NoClients {
		return httpsRefusal(errors.New("this host must accept clients, because it has the certificates: remove --no-clients"))
	}
	if len(move.Certificates) > 0 {
		w.config.HTTPSOrigin = "https://" + move.NewEndpoint().HTTPS
		w.config.Certificates = slices.Sorted(maps.Keys(move.Certificates))
		w.config.Balancer = true // only a route can pass on another host's ACME challenges
	}
	return nil
}

// checkOrigin refuses a running origin that only redirects to HTTPS.
func (w *wizard) checkOrigin() error {
	if w.config.Origin == "" || w.move != nil {
		return nil
	}
	if err := checkOrigin(w.ctx, w.parsed.Serve[0].Origin, w.parsed.ACME.Names...); err != nil {
		return httpsRefusal(err)
	}
	return nil
}

// chooseMove shows how to free the agent's port, and decides whether to move and start now.
func (w *wizard) chooseMove() (err error) {
	switch {
	case w.portOwner == "":
		if !w.startServices && w.canUseService() {
			w.startServices, err = w.confirm("Start the agent now and at every boot?", "yes")
		}
		return err
	case w.move == nil:
		fmt.Fprintf(w.out, "\nMove %s off port %d manually: %v.\n"+
			"Make it listen on loopback and read the client address from X-Forwarded-For (see "+
			"applications.md in the manual).\n", w.portOwner, w.config.Address.Port(), w.moveErr)
	default:
		w.describeMove()
		w.moveApproved = w.opt.Move
		if !w.moveApproved && w.canUseService() {
			answer, err := w.prompt(`Apply the changes and start the agent? Type "yes".`, "no")
			w.moveApproved = answer == "yes"
			if err != nil {
				return err
			}
		}
	}
	switch {
	case w.moveApproved:
		w.startServices = true
	case w.config.HTTPSOrigin != "" && !w.opt.DryRun:
		if !w.hasSystemd {
			return httpsRefusal(errors.New("moving HTTPS sites needs systemd"))
		}
		return errors.New("setup: nothing was changed, because the HTTPS sites need the changes " +
			"above: add --move to apply them")
	case w.startServices && w.move != nil:
		return fmt.Errorf("setup: nothing was changed, because %s is using the agent's port; add --move to apply "+
			"the changes above, choose another with --port, or let it keep the port with --announce", w.portOwner)
	case w.startServices:
		return fmt.Errorf("setup: nothing was changed, because %s is using the agent's port; "+
			"choose another with --port, or let it keep the port with --announce", w.portOwner)
	}
	return nil
}

func (w *wizard) warnAboutStoppedWebServers() {
	if !w.hasSystemd || w.config.Announce || w.config.Address.Port() != 80 {
		return
	}
	for _, name := range findStoppedWebServers(w.ctx) {
		fmt.Fprintf(w.out, "\nwarning: %s is stopped, but will start before the agent at the next boot, and take its ports:\n"+
			"run 'systemctl disable %[1]s', or make sure that it uses neither port 80 nor 443\n", name)
	}
}

func (w *wizard) describeMove() {
	to := w.move.NewEndpoint()
	addresses := to.HTTP
	if to.HTTPS != "" {
		addresses += " and " + to.HTTPS
	}
	how := "--move applies them"
	if !w.hasSystemd {
		how = "apply them manually; --move needs systemd"
	}
	if w.opt.Move && w.hasSystemd && !w.opt.DryRun {
		fmt.Fprintf(w.out, "\nMoving %s to %s changes these files (--dry-run shows how):\n", w.portOwner, addresses)
		w.move.writeNames(w.out)
	} else {
		fmt.Fprintf(w.out, "\nThese changes move %s to %s (%s):\n", w.portOwner, addresses, how)
		w.move.WriteDiff(w.out)
	}
	if to.HTTPS != "" {
		fmt.Fprintf(w.out, "\nThis host will balance HTTP and HTTPS for %s.\n", strings.Join(w.move.HTTPSNames, ", "))
		if !w.config.HopTLS {
			fmt.Fprintln(w.out, "Requests between the hosts are not encrypted: use a private network, "+
				"or see https.md in the manual.")
		}
	}
}
