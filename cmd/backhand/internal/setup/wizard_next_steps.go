package setup

import (
	"cmp"
	"fmt"
	"net/netip"
	"strings"

	"backhand/gossip/text/human"
)

// canUseService reports whether backhand.service can run the new configuration.
func (w *wizard) canUseService() bool {
	return w.hasSystemd && w.opt.ConfigPath == w.env.ServiceConfigPath
}

// enableArgs returns the arguments with which systemctl enables and starts the services.
func (w *wizard) enableArgs() []string {
	args := []string{"enable", "--now", "backhand.service"}
	if len(w.config.Shared) > 0 {
		args = append(args, "backhand-addresses.service")
	}
	return args
}

// printStartCommands prints how to start the agent on this host.
func (w *wizard) printStartCommands() {
	when := ""
	if w.portOwner != "" {
		when = ", once " + w.portOwner + " has released the port"
	}
	fmt.Fprintf(w.out, "\nNext, on this host%s:\n", when)
	if w.canUseService() {
		fmt.Fprintln(w.out, "  systemctl", strings.Join(w.enableArgs(), " "))
		return
	}
	file := human.ShellWord(w.opt.ConfigPath)
	fmt.Fprintln(w.out, "  backhand run --config", file)
	if len(w.config.Shared) > 0 {
		fmt.Fprintln(w.out, "  backhand addresses --config", file, "   # at the same time, as root")
	}
}

// printNextStep ends with the one thing to do next. What can wait comes before it.
func (w *wizard) printNextStep(isStarted bool) {
	if w.config.WatchOnly {
		w.printWatchOnlySteps()
	} else if !isStarted {
		w.printOtherHostCommand("Later")
	} else if !w.printOtherHostCommand("Next") {
		fmt.Fprintln(w.out, "\nNext, run 'backhand status' to see the site's state.")
	}
	if !isStarted {
		w.printStartCommands()
	}
}

// printOtherHostCommand prints the setup command for the hosts that the cluster lacks, and reports
// whether there is one. It contains no keys.
func (w *wizard) printOtherHostCommand(when string) bool {
	cfg := &w.config
	if len(cfg.Hosts) == 1 && w.generatedKey && !cfg.Multicast {
		fmt.Fprintln(w.out, "To add a site or a host later, see three-servers.md in the manual.")
		return false
	}
	start, port := "", ""
	if w.hasSystemd { // --start needs it, and the other hosts are probably like this one
		start = " --start"
	}
	if cfg.Address.Port() != 80 {
		port = formatFlag("port", fmt.Sprint(cfg.Address.Port()))
	}
	same := w.roleFlags() + port + start
	if w.moveApproved {
		same = w.roleFlags() + " --move"
	}
	sameRoles := func(when string) {
		if w.opt.ACMECA != "" && len(cfg.Domains) > 0 {
			fmt.Fprintf(w.out, "Each other front needs a copy of %s.\n", w.opt.ACMECA)
		} else if cfg.HTTPSOrigin != "" {
			fmt.Fprintln(w.out, "Each other host needs the same sites, and its own certificates.")
		}
		w.printCommand("\n"+when+", for each other host with the same roles", same, cfg.SecretFiles()...)
	}
	switch {
	case len(w.runningPeers) >= max(1, len(w.hosts)-1) && (cfg.Origin != "" || len(cfg.Servers) > 0):
		return false
	case !cfg.Balancer && len(w.runningPeers) == 0:
		if cfg.Announce { // the port is the web server's
			port = ""
		}
		w.printCommand("\n"+when+", for each front (add --shared ADDRESS if they share one)", " --balancer"+port+start, cfg.KeyFile)
	case cfg.Multicast && len(cfg.Servers) > 0:
		return false
	case (cfg.Origin == "" && len(cfg.Servers) == 0) || cfg.Multicast: // with Multicast, each front would publish only itself
		if !cfg.HopTLS && len(cfg.Domains) == 0 { // an announced web server gets plain HTTP
			fmt.Fprintf(w.out, "A web server can also keep port 80, with --announce%s; see layouts.md in the manual.\n", start)
		}
		if !cfg.Multicast && w.balancerFlags() != " --balancer" { // a second front needs the same flags
			sameRoles("Later")
		}
		w.printCommand("\n"+when+", for each web server (add --move if nginx or Apache uses port 80)",
			formatFlag("origin", cmp.Or(cfg.Origin, DefaultOriginURL))+port+" --no-clients"+start, cfg.KeyFile)
	default:
		sameRoles(when)
	}
	return true
}

// printWayToMap says how an operator's browser reaches the status page.
func (w *wizard) printWayToMap() {
	switch cfg := &w.config; {
	case cfg.Announce:
		fmt.Fprintln(w.out, "The cluster map is on the fronts.")
	case cfg.StatusPort != 0:
		fmt.Fprintf(w.out, "The cluster map is at http://%v/backhand/, for the network %v.\n",
			netip.AddrPortFrom(cfg.Address.Addr(), cfg.StatusPort), cfg.Subnet)
	default:
		host := "HOST"
		if !cfg.Standalone {
			host = cfg.Address.Addr().String()
		}
		fmt.Fprintf(w.out, "The cluster map is at http://localhost:8000/backhand/ while this runs on your computer:\n"+
			"  ssh -N -L 8000:localhost:%d %s\n", cfg.Address.Port(), host)
	}
}

// printCommand prints a command that runs setup on another host, and pipes the secret files to it.
// A redirection would not do, because the user's shell cannot open those files.
func (w *wizard) printCommand(title, flags string, secretFiles ...string) {
	command := "ssh HOST sudo backhand setup" + w.clusterFlags() + flags
	if w.config.KeyFile != "" {
		files := ""
		for _, file := range secretFiles {
			files += " " + human.ShellWord(file)
		}
		command = "sudo cat" + files + " | " + command + " --keys -"
	} else if !w.config.Standalone {
		command += " --no-keys"
	}
	fmt.Fprintf(w.out, "%s:\n  %s\n", title, command)
}

func (w *wizard) clusterFlags() string {
	flags := ""
	for _, h := range w.config.Hosts {
		if !w.config.Multicast {
			flags += formatFlag("peer", h.String())
		}
	}
	if w.opt.HasCluster {
		flags += formatFlag("cluster", w.opt.Cluster)
	}
	if w.opt.HasFarm {
		flags += formatFlag("farm", w.opt.Farm)
	}
	if w.network.IsValid() {
		flags += formatFlag("address", w.network.String())
	}
	return flags
}

func (w *wizard) roleFlags() string {
	switch origin := formatFlag("origin", w.config.Origin); {
	case w.config.Announce:
		return " --announce"
	case w.config.Balancer:
		return origin + w.balancerFlags()
	case w.config.NoClients:
		return origin + " --no-clients"
	default:
		return origin
	}
}

func (w *wizard) balancerFlags() string {
	cfg := &w.config
	flags := " --balancer" + formatFlag("shared", cfg.Shared...) + formatFlag("server", cfg.Servers...)
	if len(cfg.Domains) > 0 {
		flags += formatFlag("domain", cfg.Domains...) + formatFlag("email", w.opt.Email) +
			formatFlag("acme-directory", w.opt.ACMEDirectory) + formatFlag("acme-ca", w.opt.ACMECA)
	}
	if cfg.KeepCopies {
		flags += " --keep-copies"
	}
	return flags + cfg.Edge.flags()
}

// formatFlag repeats a flag for each value that is not empty.
func formatFlag(name string, values ...string) (text string) {
	for _, v := range values {
		if v != "" {
			text += " --" + name + " " + human.ShellWord(human.ShellWord(v)) // local and remote shell
		}
	}
	return text
}
