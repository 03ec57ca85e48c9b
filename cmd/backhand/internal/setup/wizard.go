package setup

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/netip"
	"os"
	"os/user"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"backhand/agent/config"
	"backhand/candidacy"
	"backhand/gossip/wire"
)

// Run sets up this host. It returns the errors of env's functions unchanged.
func Run(ctx context.Context, opt Options, env Env) error {
	w := &wizard{ctx: ctx, opt: opt, env: env, out: env.Stdout, startServices: opt.Start || opt.Move}
	w.config.IncludeDir = filepath.Join(filepath.Dir(opt.ConfigPath), "conf.d")
	// These steps change nothing on the host; only applyChanges and startAndVerify do.
	for _, step := range []func() error{
		w.checkPreconditions, w.chooseAddress, w.inspectHost, w.chooseRole, w.chooseKeys,
		w.planMove, w.validateConfig, w.checkOrigin, w.compareWithCluster, w.chooseChecks,
		w.chooseMove,
	} {
		if err := step(); err != nil {
			return err
		}
	}
	if opt.DryRun {
		fmt.Fprintf(w.out, "\nNothing was changed. %s would be:\n\n%s", opt.ConfigPath, w.config.TOML())
		return nil
	}
	if err := w.applyChanges(); err != nil {
		return err
	}
	return w.startAndVerify()
}

// wizard holds the state of one run of the setup command.
type wizard struct {
	ctx   context.Context
	opt   Options
	env   Env
	out   io.Writer      // env.Stdout
	input *bufio.Scanner // nil if not interactive

	address       InterfaceAddress
	portOwner     string // the program that uses the agent's port, if any
	hasWebServer  bool   // a web server seems to be running
	config        HostConfig
	parsed        *config.Config
	newKeyFile    string         // contents of the key file to create, if any
	generatedKey  bool           // the key is new, so this is the first host
	hasPeers      bool           // other hosts of the cluster are running
	move          *WebServerMove // nil if no move is needed or possible
	moveErr       error          // why the web server must be moved by hand
	moveApproved  bool
	startServices bool
}

// chooseKeys uses the keys from --keys or the existing key file, or else generates a key.
func (w *wizard) chooseKeys() (err error) {
	if w.opt.NoKeys {
		return nil
	}
	w.config.KeyFile = filepath.Join(filepath.Dir(w.opt.ConfigPath), "keys")
	existing, readErr := os.ReadFile(w.config.KeyFile)
	from := w.opt.Keys
	if from == "" && readErr != nil {
		if from, err = w.prompt("Path of the cluster's key file (leave empty on the first host):",
			""); err != nil {
			return err
		}
	}
	var text []byte
	switch {
	case from == "" && readErr == nil:
		return nil
	case from == "":
		text, w.generatedKey = []byte(w.env.KeyFileHeader+wire.NewKey(1).Line()+"\n"), true
	case from == "-":
		text, err = io.ReadAll(io.LimitReader(w.env.Stdin, wire.MaxKeyFile+1))
	default:
		if _, err = config.ReadKeys(from); err == nil { // rejects a world-readable file
			text, err = os.ReadFile(from)
		}
	}
	if err == nil {
		_, err = wire.ParseKeys(text)
	}
	switch {
	case err != nil:
		return fmt.Errorf("setup: --keys %s: %w", from, err)
	case readErr != nil:
		w.newKeyFile = string(text)
	case string(existing) != string(text):
		return fmt.Errorf("setup: %s already exists with different keys: move it away, or omit --keys",
			w.config.KeyFile)
	}
	return nil
}

func (w *wizard) validateConfig() error {
	env, err := config.System()
	if err != nil {
		return err
	}
	// Substitute what setup will create. Files that are already in IncludeDir are validated too.
	readSecret, readFile, readDir := env.ReadSecret, env.ReadFile, env.ReadDir
	env.ReadSecret = func(file string) ([]byte, fs.FileMode, error) {
		if w.newKeyFile != "" && file == w.config.KeyFile {
			return []byte(w.newKeyFile), 0o640, nil
		}
		return readSecret(file)
	}
	env.ReadFile = func(file string) ([]byte, error) {
		if w.move != nil && slices.Contains(w.config.Certificates, file) {
			return []byte(w.move.Certificates[file]), nil
		}
		return readFile(file)
	}
	env.ReadDir = func(dir string) ([]fs.DirEntry, error) {
		if _, err := os.Lstat(dir); errors.Is(err, fs.ErrNotExist) {
			return nil, nil
		}
		return readDir(dir)
	}
	w.parsed, err = config.Parse(w.opt.ConfigPath, []byte(w.config.TOML()), env, candidacy.Builtin(), config.ForRun())
	if list, ok := errors.AsType[*config.Errors](err); ok {
		text := "setup: nothing was written, because the configuration would be invalid:"
		for _, m := range *list {
			if m.File != w.opt.ConfigPath {
				m.Message = m.String()
			}
			text += "\n  " + m.Message
		}
		return usagef("%s", text)
	}
	return err
}

// planMove works out how to free the agent's port, and adds the web server's HTTPS sites to the
// configuration. Without a plan for them, any configuration would take those sites down.
func (w *wizard) planMove() error {
	if w.config.Announce {
		return nil
	}
	if w.portOwner == "" {
		if err := CheckPort80Unneeded(); err != nil && w.config.Address.Port() == 80 {
			return httpsRefusal(err)
		}
		return nil
	}
	to, _ := netip.ParseAddrPort(strings.TrimSuffix(strings.TrimPrefix(w.config.Origin, "http://"), "/"))
	var move *WebServerMove
	if w.config.NoClients {
		w.moveErr = errors.New("with --no-clients, moving it would make the site unavailable on this host")
	} else if to.Addr() != Loopback || w.config.Address.Port() != 80 {
		w.moveErr = errors.New("setup can only move it from port 80 to an --origin such as " + DefaultOriginURL)
	} else {
		move, w.moveErr = PlanMove(w.ctx, w.portOwner, to.Port(), filepath.Dir(w.opt.ConfigPath))
	}
	if w.moveErr != nil {
		if UsesHTTPSPort(w.portOwner) {
			return httpsRefusal(fmt.Errorf("%s serves HTTPS and cannot be moved: %w", w.portOwner, w.moveErr))
		}
		return nil
	}
	if w.move = move; len(move.Certificates) > 0 {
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
	if err := CheckOrigin(w.ctx, w.parsed.Serve[0].Origin); err != nil {
		return httpsRefusal(err)
	}
	return nil
}

// chooseMove shows how to free the agent's port, and decides whether to move and start now.
func (w *wizard) chooseMove() (err error) {
	switch {
	case w.portOwner == "":
		if !w.startServices && w.opt.ConfigPath == w.env.ServiceConfigPath {
			w.startServices, err = w.confirm("Start the agent now and at every boot?", "yes")
		}
		return err
	case w.move == nil:
		fmt.Fprintf(w.out, "\nMove %s off port %d manually: %v.\n"+
			"Make it listen on loopback and read the client address from X-Forwarded-For (see "+
			"web-servers.md in the manual).\n", w.portOwner, w.config.Address.Port(), w.moveErr)
	default:
		w.describeMove()
		if w.moveApproved = w.opt.Move; !w.moveApproved && w.opt.ConfigPath == w.env.ServiceConfigPath {
			answer, err := w.prompt(`Apply the changes and start the agent? Type "yes".`, "no")
			if w.moveApproved = answer == "yes"; err != nil {
				return err
			}
		}
	}
	switch {
	case w.moveApproved:
		w.startServices = true
	case w.config.HTTPSOrigin != "" && !w.opt.DryRun:
		return errors.New("setup: nothing was changed, because the HTTPS sites need the changes " +
			"above: add --move to apply them")
	case w.startServices:
		return fmt.Errorf("setup: nothing was changed, because %s is using the agent's port; "+
			"choose another with --port, or let it keep the port with --announce", w.portOwner)
	}
	return nil
}

func (w *wizard) describeMove() {
	to := w.move.NewEndpoint()
	addresses := to.HTTP
	if to.HTTPS != "" {
		addresses += " and " + to.HTTPS
	}
	fmt.Fprintf(w.out, "\nThese changes move %s to %s (--move applies them):\n", w.portOwner, addresses)
	w.move.WriteDiff(w.out)
	if to.HTTPS != "" {
		fmt.Fprintf(w.out, "\nThis host will balance HTTP and HTTPS for %s.\nRequests between the "+
			"hosts are not encrypted: use a private network, or see tls.md in the manual.\n",
			strings.Join(w.move.HTTPSNames, ", "))
	}
}

// applyChanges writes the files and moves the web server. On failure it removes the new files, so
// that setup can be run again.
func (w *wizard) applyChanges() (err error) {
	var created []string
	defer func() {
		if err != nil {
			for _, name := range created {
				_ = os.Remove(name)
			}
		}
	}()
	if w.newKeyFile != "" {
		if err := CreateFile(w.config.KeyFile, w.newKeyFile, 0o640); err != nil {
			return fmt.Errorf("setup: %w: run as root, or choose another path with --config", err)
		}
		created = append(created, w.config.KeyFile)
	}
	if err := CreateFile(w.opt.ConfigPath, w.config.TOML(), 0o644); err != nil {
		return fmt.Errorf("setup: %w: run as root, or choose another path with --config", err)
	}
	created = append(created, w.opt.ConfigPath)
	if err := CreateDir(w.config.IncludeDir); err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("setup: %w: run as root, or choose another path with --config", err)
	}
	fmt.Fprintf(w.out, "\nWrote %s.\n", strings.Join(created, " and "))
	if !w.moveApproved {
		return nil
	}
	return w.env.GuardMove(w.ctx, func(ctx context.Context) error {
		return w.move.Run(ctx, w.out, w.opt.ConfigPath, w.config)
	})
}

// startAndVerify starts the services if requested, runs check and doctor, and prints next steps.
func (w *wizard) startAndVerify() error {
	enable := []string{"enable", "--now", "backhand.service"}
	if len(w.config.Shared) > 0 {
		enable = append(enable, "backhand-addresses.service")
	}
	if _, err := user.LookupGroup(KeyGroup); err != nil && w.config.KeyFile != "" {
		fmt.Fprintf(w.out, "The agent's user must be able to read %s: see install.md in the "+
			"manual.\n", w.config.KeyFile)
	}
	if w.startServices {
		if err := Systemctl(w.ctx, enable...); err != nil {
			return fmt.Errorf("setup: wrote the files, but could not start the services: %w", err)
		}
	}
	fmt.Fprintln(w.out, "\n$ backhand check")
	if err := w.env.Check(w.ctx, w.opt.ConfigPath); err != nil {
		return err
	}
	if err := w.runDoctorChecks(); err != nil {
		return err
	}
	if !w.startServices {
		when, how := "", "systemctl "+strings.Join(enable, " ")
		if w.portOwner != "" {
			when = ", once " + w.portOwner + " has released the port"
		}
		if w.opt.ConfigPath != w.env.ServiceConfigPath {
			how = "backhand run --config " + shellQuote(w.opt.ConfigPath)
		}
		fmt.Fprintf(w.out, "\nNext, on this host%s:\n  %s\n", when, how)
	}
	if w.config.Announce {
		fmt.Fprint(w.out, announceAdvice)
	}
	w.printOtherHostCommands()
	return nil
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
	switch {
	case w.config.Announce:
		fmt.Fprintf(w.out, "\nFor each other web server:\n%s --start %s\n", announceLine, keys)
		fmt.Fprintf(w.out, "For each load balancer:\n%s --balancer --start %s\n", line, keys)
		fmt.Fprintln(w.out, "Then run 'backhand status', or open /backhand/ on a load balancer.")
		return
	case w.config.HTTPSOrigin != "":
		fmt.Fprintf(w.out, "\nFor each other web server, which must have the same sites and its own "+
			"certificates:\n%s%s --balancer%s --move %s\n", line, origin, shared, keys)
	default:
		fmt.Fprintf(w.out, "\nFor each other web server (add --move if nginx or Apache uses port 80, "+
			"otherwise --no-clients):\n%s%s --start %s\n", line, origin, keys)
		fmt.Fprintf(w.out, "Or, to let the web server keep port 80 (see concepts.md in the manual):\n"+
			"%s --start %s\n", announceLine, keys)
		fmt.Fprintf(w.out, "For each other load balancer:\n%s --balancer%s --start %s\n", line, shared, keys)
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

// checkPreconditions validates the flags, and enables prompts if they give the host no role.
func (w *wizard) checkPreconditions() error {
	if _, err := os.Lstat(w.opt.ConfigPath); err == nil && !w.opt.DryRun {
		return fmt.Errorf(
			"setup: %s already exists: edit it or move it away; --dry-run shows a new configuration",
			w.opt.ConfigPath)
	}
	switch {
	case w.opt.Port < 1 || w.opt.Port > 65535:
		return usagef("setup: --port is %d, want a number from 1 to 65535", w.opt.Port)
	case w.opt.NoKeys && w.opt.HasKeys:
		return usagef("setup: use --keys or --no-keys, not both")
	case w.startServices && w.opt.ConfigPath != w.env.ServiceConfigPath:
		return usagef("setup: the service reads %s: omit --config, or omit --start and --move",
			w.env.ServiceConfigPath)
	case w.opt.Balancer || w.opt.HasOrigin || w.opt.Announce:
		return nil
	}
	if !w.env.IsTerminal {
		return usagef("setup: use --balancer, --origin %s or both, or --announce, or run setup in "+
			"a terminal", DefaultOriginURL)
	}
	w.input = bufio.NewScanner(w.env.Stdin)
	return nil
}

// prompt returns the user's answer, or defaultAnswer if it is empty, or "" if not interactive.
func (w *wizard) prompt(question, defaultAnswer string) (string, error) {
	if w.input == nil {
		return "", nil
	}
	fmt.Fprintf(w.out, "%s [%s] ", question, defaultAnswer)
	if !w.input.Scan() {
		return "", errors.New("setup: no answer; nothing was changed")
	}
	return cmp.Or(strings.TrimSpace(w.input.Text()), defaultAnswer), nil
}

func (w *wizard) confirm(question, defaultAnswer string) (bool, error) {
	for {
		switch answer, err := w.prompt(question, defaultAnswer); strings.ToLower(answer) {
		case "y", "yes":
			return true, nil
		case "n", "no", "":
			return false, err
		}
	}
}

func (w *wizard) chooseAddress() error {
	all, err := InterfaceAddresses()
	if err != nil {
		return err
	}
	var names []string
	for _, a := range all {
		names = append(names, fmt.Sprintf("%v (%s)", a.Addr(), a.Interface))
	}
	available, wanted := cmp.Or(strings.Join(names, ", "), "only loopback"), w.opt.Address
	if guess, _ := GuessAddress(all); wanted == "" && len(all) > 1 {
		if wanted, err = w.prompt("This host has "+available+". Which address do other hosts use to reach it?",
			guess.Addr().String()); err != nil {
			return err
		}
	}
	if wanted != "" {
		network, _ := netip.ParsePrefix(wanted)
		addr, _ := netip.ParseAddr(wanted)
		all = slices.DeleteFunc(all, func(a InterfaceAddress) bool { return a.Addr() != addr && !network.Contains(a.Addr()) })
	}
	var ok bool
	if w.address, ok = GuessAddress(all); !ok {
		return usagef("setup: set --address to one of this host's addresses: %s", available)
	}
	w.config.Address = netip.AddrPortFrom(w.address.Addr(), uint16(w.opt.Port))
	w.config.Accept = []netip.Prefix{w.address.Masked()}
	for _, text := range w.opt.Peers {
		peer, err := netip.ParseAddr(text)
		if err != nil {
			return usagef("setup: --peer is %q, want an IP address; you can add host names to "+
				"the configuration later", text)
		}
		w.config.Peers = append(w.config.Peers, netip.AddrPortFrom(peer, 4445).String())
		if !w.address.Contains(peer) {
			w.config.Accept = append(w.config.Accept, netip.PrefixFrom(peer, peer.BitLen()))
		}
	}
	if len(w.config.Peers) == 0 && (!w.address.Multicast || w.address.IsSingleIP()) {
		return usagef(
			"setup: cannot use multicast from %v on %s: list each host of the cluster with --peer",
			w.address.Prefix, w.address.Interface)
	}
	return nil
}

// inspectHost detects and prints the host's address, port usage and firewall status.
func (w *wizard) inspectHost() error {
	printRow := func(label, value string) { fmt.Fprintf(w.out, "  %-10s %s\n", label, value) }
	fmt.Fprintln(w.out, "This host:")
	printRow("address", fmt.Sprintf("%v on %s", w.address.Prefix, w.address.Interface))
	if len(w.config.Peers) == 0 {
		printRow("multicast", w.address.Interface+" supports it; if the network does not, as in most "+
			"clouds, use --peer")
	}
	w.portOwner = w.env.Sanitize(PortOwner(w.config.Address))
	printRow(fmt.Sprint("port ", w.config.Address.Port()), cmp.Or(w.portOwner, "free"))
	status, err := HTTPStatus(w.ctx, DefaultOriginURL)
	if w.hasWebServer = err == nil || w.portOwner != ""; err == nil {
		printRow("port 8080", fmt.Sprint("a web server responds with ", status))
	} else {
		printRow("port 8080", "no web server")
	}
	printRow("firewall", DescribeFirewall(w.ctx, w.config.Address.Port()))
	return nil
}

func (w *wizard) chooseRole() error {
	cfg := &w.config
	cfg.Cluster, cfg.Farm = w.opt.Cluster, w.opt.Farm
	cfg.Balancer, cfg.Origin, cfg.Shared = w.opt.Balancer, w.opt.Origin, w.opt.Shared
	cfg.NoClients, cfg.Announce = w.opt.NoClients, w.opt.Announce
	if w.input != nil {
		if err := w.promptForRole(); err != nil {
			return err
		}
	}
	switch {
	case cfg.Announce:
		return w.configureAnnouncing()
	case !cfg.Balancer && cfg.Origin == "":
		return usagef("setup: a host that is neither a web server nor a load balancer needs no agent")
	case cfg.NoClients && cfg.Balancer:
		return usagef("setup: a load balancer must accept clients: remove --no-clients")
	case cfg.NoClients && w.opt.Move:
		return usagef("setup: --move keeps the site available on this host: remove --no-clients, " +
			"and set clients = false in [[listen]] when all clients use the load balancers")
	case !cfg.Balancer && len(cfg.Shared) > 0:
		return usagef("setup: only load balancers can share addresses: add --balancer")
	case parsePort(cfg.Origin) != 0:
		cfg.Origin = "http://127.0.0.1:" + cfg.Origin
	case cfg.Origin != "" && !strings.Contains(cfg.Origin, ":/"):
		cfg.Origin = "http://" + cfg.Origin
	}
	return nil
}

func (w *wizard) promptForRole() error {
	cfg := &w.config
	serves, err := w.confirm("Does a web server on this host serve the site?",
		map[bool]string{true: "yes", false: "no"}[w.hasWebServer])
	if serves {
		// The offer adds no question, so that scripted answers keep their order.
		fmt.Fprint(w.out, announceOffer)
		cfg.Origin, err = w.prompt("At which URL does it listen, or will it listen after moving?", DefaultOriginURL)
	}
	if err != nil {
		return err
	}
	if strings.EqualFold(strings.Trim(cfg.Origin, `"`), "announce") {
		cfg.Origin, cfg.Announce = "", true
		return w.promptForWebServerPort()
	}
	cfg.Balancer, err = w.confirm("Is this host a load balancer?", "yes")
	// A web server that is using the port still has direct clients.
	if err == nil && serves && !cfg.Balancer && !cfg.NoClients && w.portOwner == "" {
		cfg.NoClients, err = w.confirm(
			"Reject clients that bypass the load balancers and their access rules?", "yes")
	}
	if !cfg.Balancer || len(cfg.Shared) > 0 {
		return err
	}
	shared, err := w.prompt("Which unused IP addresses do the load balancers share, if any?", "")
	cfg.Shared = strings.Fields(strings.ReplaceAll(shared, ",", " "))
	return err
}
