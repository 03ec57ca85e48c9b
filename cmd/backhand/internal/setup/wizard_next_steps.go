package setup

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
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
	file := shellQuote(w.opt.ConfigPath)
	fmt.Fprintln(w.out, "  backhand run --config", file)
	if len(w.config.Shared) > 0 {
		fmt.Fprintln(w.out, "  backhand addresses --config", file, "   # at the same time, as root")
	}
}

// printOtherHostCommands prints the setup commands for the other hosts. They contain no keys.
func (w *wizard) printOtherHostCommands() {
	flag := func(name string, values ...string) (text string) {
		for _, v := range values {
			text += " --" + name + " " + shellQuote(shellQuote(v)) // local and remote shell
		}
		return text
	}
	line, keys := "  ssh root@HOST backhand setup"+flag("peer", w.opt.Peers...), "--no-keys"
	if w.opt.HasCluster {
		line += flag("cluster", w.opt.Cluster)
	}
	if w.opt.HasFarm {
		line += flag("farm", w.opt.Farm)
	}
	if len(w.config.Peers) == 0 {
		line += flag("address", w.address.Masked().String())
	}
	// The port is either the agent's or the web server's, so it applies only to hosts of this kind.
	announceLine := line + " --announce"
	if port := w.config.Address.Port(); port != 80 && w.config.Announce {
		announceLine += flag("port", fmt.Sprint(port))
	} else if port != 80 {
		line += flag("port", fmt.Sprint(port))
	}
	if w.config.KeyFile != "" {
		keys = "--keys - < " + shellQuote(w.config.KeyFile)
	}
	origin, shared := flag("origin", cmp.Or(w.config.Origin, DefaultOriginURL)), flag("shared", w.config.Shared...)
	tail, sharedHint := keys, ""
	if w.hasSystemd { // --start needs it, and the other hosts are probably like this one
		tail = "--start " + keys
	}
	if !w.config.Balancer { // a web server does not know the shared addresses
		sharedHint = " (add --shared ADDRESS if they share one)"
	}
	switch {
	case w.config.Announce:
		fmt.Fprintf(w.out, "\nFor each other web server:\n%s %s\n", announceLine, tail)
		fmt.Fprintf(w.out, "For each load balancer%s:\n%s --balancer %s\n", sharedHint, line, tail)
		fmt.Fprintln(w.out, "Then run 'backhand status', or open /backhand/ on a load balancer.")
		return
	case w.config.HTTPSOrigin != "":
		fmt.Fprintf(w.out, "\nFor each other web server, which must have the same sites and its own "+
			"certificates:\n%s%s --balancer%s --move %s\n", line, origin, shared, keys)
	default:
		fmt.Fprintf(w.out, "\nFor each other web server (add --move if nginx or Apache uses port 80, "+
			"otherwise --no-clients):\n%s%s %s\n", line, origin, tail)
		fmt.Fprintf(w.out, "Or, to let the web server keep port 80 (see concepts.md in the manual):\n"+
			"%s %s\n", announceLine, tail)
		fmt.Fprintf(w.out, "For each other load balancer%s:\n%s --balancer%s %s\n", sharedHint, line, shared, tail)
	}
	fmt.Fprintf(w.out, "Then run 'backhand status', or open the status page at "+
		"http://%v/backhand/\n", w.config.Address)
}

var shellSafeWord = regexp.MustCompile(`^[\w./:-]+$`)

func shellQuote(s string) string {
	if shellSafeWord.MatchString(s) {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}
