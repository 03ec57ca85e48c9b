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

// printOtherHostCommands prints the setup commands for the other hosts. They contain no keys.
func (w *wizard) printOtherHostCommands() {
	cfg := &w.config
	if cfg.WatchOnly {
		w.printWatchOnlySteps()
		return
	}
	if len(cfg.Hosts) == 1 && w.generatedKey && !cfg.Multicast {
		fmt.Fprintln(w.out, "\nRun 'backhand status' to see the site's state. To add a site, repeat this command with its\n"+
			"--origin and --domain. To add a host, run 'backhand setup --add-peer ADDRESS' here;\nthree-servers.md in the manual says what the application needs first.")
		return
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
	fmt.Fprintln(w.out)
	if !cfg.Multicast { // otherwise each would publish only itself
		w.printCommand("For each other host with the same roles", same, cfg.SecretFiles()...)
	}
	const sharedHint = " (add --shared ADDRESS if they share one)"
	switch {
	case cfg.Announce: // the port is the web server's, so it does not apply to fronts
		w.printCommand("For each front"+sharedHint, " --balancer"+start, cfg.KeyFile)
	case cfg.HTTPSOrigin != "":
		fmt.Fprintln(w.out, "It must have the same sites and its own certificates.")
	case len(cfg.Servers) == 0:
		member := formatFlag("origin", cmp.Or(cfg.Origin, DefaultOriginURL)) + port
		switch {
		case len(cfg.Domains) > 0: // its clients would bypass the redirect to HTTPS
			w.printCommand("For each web server that is not a front", member+" --no-clients"+start, cfg.KeyFile)
		case cfg.Balancer && cfg.Origin == "":
			w.printCommand("For each web server (add --move if nginx or Apache uses port 80)",
				member+" --no-clients"+start, cfg.KeyFile)
		case !cfg.NoClients: // otherwise it has the same roles
			w.printCommand("For each other web server (add --move if nginx or Apache uses port 80, "+
				"and then --no-clients if only the fronts may reach it)", member+start, cfg.KeyFile)
		}
		if !cfg.HopTLS && len(cfg.Domains) == 0 { // an announced web server gets plain HTTP
			w.printCommand("Or, to let the web server keep port 80 (see layouts.md in the manual)",
				" --announce"+start, cfg.KeyFile)
		}
		if !cfg.Balancer {
			w.printCommand("For each other front"+sharedHint, " --balancer"+port+start, cfg.KeyFile)
		} else if cfg.Origin != "" && !cfg.Multicast {
			w.printCommand("For each front without a web server", w.balancerFlags()+port+start, cfg.SecretFiles()...)
			if cfg.Sitemap != "" {
				fmt.Fprintln(w.out, "Then copy the setting sitemap from this host's route to that one's.")
			}
		}
	}
	if w.opt.ACMECA != "" && len(cfg.Domains) > 0 {
		fmt.Fprintf(w.out, "Copy %s to each front first.\n", w.opt.ACMECA)
	}
	fmt.Fprintln(w.out, "If sudo needs a password on HOST, see three-servers.md in the manual.")
	if cfg.Multicast {
		fmt.Fprintln(w.out, "To add a front, run 'backhand setup --add-peer ADDRESS' here.")
	} else if len(w.hosts) > 0 {
		fmt.Fprintln(w.out, "To add a host that --peer does not list, run 'backhand setup --add-peer ADDRESS'.")
	}
	fmt.Fprintln(w.out, "Then run 'backhand status'.")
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
