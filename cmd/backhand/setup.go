package main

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
	"os/signal"
	"os/user"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/urfave/cli/v2"
	"golang.org/x/sys/unix"

	"backhand/agent/config"
	"backhand/candidacy"
	"backhand/cmd/backhand/internal/setup"
	"backhand/gossip/wire"
)

func setupCommand() *cli.Command {
	return &cli.Command{
		Name: "setup", Usage: "inspect this host and write its first configuration file",
		Description: "Writes a short configuration file and a key, runs 'backhand check' and " +
			"'backhand doctor', and prints the commands for the other hosts. In a terminal it " +
			"asks for the host's role, unless you give --balancer, --origin or --announce. It " +
			"never overwrites an existing configuration or key file.\n\n" +
			"With --announce, the web server is not changed, and load balancers connect to it " +
			"directly.\n\n" +
			"If nginx or Apache uses port 80, setup shows the changes that move it to the port " +
			"of --origin. HTTPS sites with certificates from certbot move too. It applies the " +
			"changes only with --move or after you type \"yes\". It adds the new ports, starts " +
			"the agent, then hands it ports 80 and 443. If a step fails, all changes are rolled " +
			"back. If it cannot keep HTTPS working, it changes nothing.",
		Flags: []cli.Flag{
			configFlag(),
			&cli.BoolFlag{Name: "balancer", Usage: "make this host a load balancer"},
			&cli.StringFlag{
				Name:  "origin",
				Usage: "make this host a member, with its web server at `URL`, such as " + defaultOriginURL,
			},
			&cli.BoolFlag{
				Name:  "announce",
				Usage: "make this host a member whose web server keeps its port; the agent does not proxy",
			},
			&cli.BoolFlag{
				Name: "no-clients",
				Usage: "accept requests only from load balancers, so that clients cannot bypass " +
					"their access rules",
			},
			&cli.StringSliceFlag{
				Name:  "shared",
				Usage: "an unused IP `ADDRESS` for the load balancers to share; may be repeated",
			},
			&cli.StringFlag{
				Name: "cluster", Value: "web",
				Usage: "the name of the `CLUSTER`, the same on all hosts",
			},
			&cli.StringFlag{
				Name: "farm", Value: "web",
				Usage: "the `FARM` (backend pool) to serve or balance",
			},
			&cli.StringFlag{
				Name:        "address",
				Usage:       "the `ADDRESS` at which other hosts reach this one, or its network",
				DefaultText: "detected",
			},
			&cli.IntFlag{Name: "port", Value: 80, Usage: "the agent's `PORT` or, with --announce, the web server's"},
			&cli.StringSliceFlag{
				Name: "peer",
				Usage: "the `ADDRESS` of a cluster host, for networks without multicast; repeat " +
					"for each host",
			},
			&cli.StringFlag{
				Name: "keys", Usage: "copy the cluster's keys from `FILE`; - is standard input",
				DefaultText: "the file named keys next to the configuration file, created if missing",
			},
			&cli.BoolFlag{Name: "no-keys", Usage: "set up a cluster without keys"},
			&cli.BoolFlag{
				Name:  "move",
				Usage: "move nginx or Apache off ports 80 and 443 without asking; implies --start",
			},
			&cli.BoolFlag{Name: "start", Usage: "enable and start the services"},
			&cli.BoolFlag{
				Name: "dry-run", Aliases: []string{"n"},
				Usage: "show the configuration and the web server changes without applying them",
			},
		},
		Action: noArgs(func(c *cli.Context) error {
			file, err := filepath.Abs(c.String("config"))
			if err != nil {
				return err
			}
			s := &setupWizard{c: c, w: c.App.Writer, configPath: file, startServices: c.Bool("start") || c.Bool("move")}
			s.config.IncludeDir = filepath.Join(filepath.Dir(file), "conf.d")
			// These steps change nothing on the host; only applyChanges and startAndVerify do.
			for _, step := range []func() error{
				s.checkPreconditions, s.chooseAddress, s.inspectHost, s.chooseRole, s.chooseKeys,
				s.planMove, s.validateConfig, s.checkOrigin, s.compareWithCluster, s.chooseChecks,
				s.chooseMove,
			} {
				if err := step(); err != nil {
					return err
				}
			}
			if c.Bool("dry-run") {
				fmt.Fprintf(s.w, "\nNothing was changed. %s would be:\n\n%s", file, s.config.TOML())
				return nil
			}
			if err := s.applyChanges(); err != nil {
				return err
			}
			return s.startAndVerify()
		}),
	}
}

const defaultOriginURL = "http://127.0.0.1:8080"

// setupWizard holds the state of one run of the setup command.
type setupWizard struct {
	c          *cli.Context
	w          io.Writer
	input      *bufio.Scanner // nil if not interactive
	configPath string

	address       setup.InterfaceAddress
	portOwner     string // the program that uses the agent's port, if any
	hasWebServer  bool   // a web server seems to be running
	config        setup.HostConfig
	parsed        *config.Config
	newKeyFile    string               // contents of the key file to create, if any
	generatedKey  bool                 // the key is new, so this is the first host
	hasPeers      bool                 // other hosts of the cluster are running
	move          *setup.WebServerMove // nil if no move is needed or possible
	moveErr       error                // why the web server must be moved by hand
	moveApproved  bool
	startServices bool
}

// chooseKeys uses the keys from --keys or the existing key file, or else generates a key.
func (s *setupWizard) chooseKeys() (err error) {
	if s.c.Bool("no-keys") {
		return nil
	}
	s.config.KeyFile = filepath.Join(filepath.Dir(s.configPath), "keys")
	existing, readErr := os.ReadFile(s.config.KeyFile)
	from := s.c.String("keys")
	if from == "" && readErr != nil {
		if from, err = s.prompt("Path of the cluster's key file (leave empty on the first host):",
			""); err != nil {
			return err
		}
	}
	var text []byte
	switch {
	case from == "" && readErr == nil:
		return nil
	case from == "":
		text, s.generatedKey = []byte(keyFileHeader+wire.NewKey(1).Line()+"\n"), true
	case from == "-":
		text, err = io.ReadAll(io.LimitReader(s.c.App.Reader, wire.MaxKeyFile+1))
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
		s.newKeyFile = string(text)
	case string(existing) != string(text):
		return fmt.Errorf("setup: %s already exists with different keys: move it away, or omit --keys",
			s.config.KeyFile)
	}
	return nil
}

func (s *setupWizard) validateConfig() error {
	env, err := config.System()
	if err != nil {
		return err
	}
	// Substitute what setup will create. Files that are already in IncludeDir are validated too.
	readSecret, readFile, readDir := env.ReadSecret, env.ReadFile, env.ReadDir
	env.ReadSecret = func(file string) ([]byte, fs.FileMode, error) {
		if s.newKeyFile != "" && file == s.config.KeyFile {
			return []byte(s.newKeyFile), 0o640, nil
		}
		return readSecret(file)
	}
	env.ReadFile = func(file string) ([]byte, error) {
		if s.move != nil && slices.Contains(s.config.Certificates, file) {
			return []byte(s.move.Certificates[file]), nil
		}
		return readFile(file)
	}
	env.ReadDir = func(dir string) ([]fs.DirEntry, error) {
		if _, err := os.Lstat(dir); errors.Is(err, fs.ErrNotExist) {
			return nil, nil
		}
		return readDir(dir)
	}
	s.parsed, err = config.Parse(s.configPath, []byte(s.config.TOML()), env, candidacy.Builtin(), config.ForRun())
	if list, ok := errors.AsType[*config.Errors](err); ok {
		text := "setup: nothing was written, because the configuration would be invalid:"
		for _, m := range *list {
			if m.File != s.configPath {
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
func (s *setupWizard) planMove() error {
	if s.config.Announce {
		return nil
	}
	if s.portOwner == "" {
		if err := setup.CheckPort80Unneeded(); err != nil && s.config.Address.Port() == 80 {
			return httpsRefusal(err)
		}
		return nil
	}
	to, _ := netip.ParseAddrPort(strings.TrimSuffix(strings.TrimPrefix(s.config.Origin, "http://"), "/"))
	var move *setup.WebServerMove
	if s.config.NoClients {
		s.moveErr = errors.New("with --no-clients, moving it would make the site unavailable on this host")
	} else if to.Addr() != setup.Loopback || s.config.Address.Port() != 80 {
		s.moveErr = errors.New("setup can only move it from port 80 to an --origin such as " + defaultOriginURL)
	} else {
		move, s.moveErr = setup.PlanMove(s.c.Context, s.portOwner, to.Port(), filepath.Dir(s.configPath))
	}
	if s.moveErr != nil {
		if setup.UsesHTTPSPort(s.portOwner) {
			return httpsRefusal(fmt.Errorf("%s serves HTTPS and cannot be moved: %w", s.portOwner, s.moveErr))
		}
		return nil
	}
	if s.move = move; len(move.Certificates) > 0 {
		s.config.HTTPSOrigin = "https://" + move.NewEndpoint().HTTPS
		s.config.Certificates = slices.Sorted(maps.Keys(move.Certificates))
		s.config.Balancer = true // only a route can pass on another host's ACME challenges
	}
	return nil
}

// checkOrigin refuses a running origin that only redirects to HTTPS.
func (s *setupWizard) checkOrigin() error {
	if s.config.Origin == "" || s.move != nil {
		return nil
	}
	if err := setup.CheckOrigin(s.c.Context, s.parsed.Serve[0].Origin); err != nil {
		return httpsRefusal(err)
	}
	return nil
}

// chooseMove shows how to free the agent's port, and decides whether to move and start now.
func (s *setupWizard) chooseMove() (err error) {
	switch {
	case s.portOwner == "":
		if !s.startServices && s.configPath == defaultConfigPath {
			s.startServices, err = s.confirm("Start the agent now and at every boot?", "yes")
		}
		return err
	case s.move == nil:
		fmt.Fprintf(s.w, "\nMove %s off port %d manually: %v.\n"+
			"Make it listen on loopback and read the client address from X-Forwarded-For (see "+
			"web-servers.md in the manual).\n", s.portOwner, s.config.Address.Port(), s.moveErr)
	default:
		s.describeMove()
		if s.moveApproved = s.c.Bool("move"); !s.moveApproved && s.configPath == defaultConfigPath {
			answer, err := s.prompt(`Apply the changes and start the agent? Type "yes".`, "no")
			if s.moveApproved = answer == "yes"; err != nil {
				return err
			}
		}
	}
	switch {
	case s.moveApproved:
		s.startServices = true
	case s.config.HTTPSOrigin != "" && !s.c.Bool("dry-run"):
		return errors.New("setup: nothing was changed, because the HTTPS sites need the changes " +
			"above: add --move to apply them")
	case s.startServices:
		return fmt.Errorf("setup: nothing was changed, because %s is using the agent's port; "+
			"choose another with --port, or let it keep the port with --announce", s.portOwner)
	}
	return nil
}

func (s *setupWizard) describeMove() {
	to := s.move.NewEndpoint()
	addresses := to.HTTP
	if to.HTTPS != "" {
		addresses += " and " + to.HTTPS
	}
	fmt.Fprintf(s.w, "\nThese changes move %s to %s (--move applies them):\n", s.portOwner, addresses)
	s.move.WriteDiff(s.w)
	if to.HTTPS != "" {
		fmt.Fprintf(s.w, "\nThis host will balance HTTP and HTTPS for %s.\nRequests between the "+
			"hosts are not encrypted: use a private network, or see tls.md in the manual.\n",
			strings.Join(s.move.HTTPSNames, ", "))
	}
}

// applyChanges writes the files and moves the web server. On failure it removes the new files, so
// that setup can be run again.
func (s *setupWizard) applyChanges() (err error) {
	var created []string
	defer func() {
		if err != nil {
			for _, name := range created {
				_ = os.Remove(name)
			}
		}
	}()
	if s.newKeyFile != "" {
		if err := setup.CreateFile(s.config.KeyFile, s.newKeyFile, 0o640); err != nil {
			return fmt.Errorf("setup: %w: run as root, or choose another path with --config", err)
		}
		created = append(created, s.config.KeyFile)
	}
	if err := setup.CreateFile(s.configPath, s.config.TOML(), 0o644); err != nil {
		return fmt.Errorf("setup: %w: run as root, or choose another path with --config", err)
	}
	created = append(created, s.configPath)
	if err := setup.CreateDir(s.config.IncludeDir); err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("setup: %w: run as root, or choose another path with --config", err)
	}
	fmt.Fprintf(s.w, "\nWrote %s.\n", strings.Join(created, " and "))
	if !s.moveApproved {
		return nil
	}
	signal.Ignore(syscall.SIGHUP, syscall.SIGPIPE) // finish even if the terminal disconnects
	return runInterruptible(s.c.Context, func(ctx context.Context) error {
		if err := s.move.Run(ctx, s.w, s.configPath, s.config); err != nil {
			// Print the error here, because runInterruptible drops it after a signal.
			fmt.Fprintln(s.c.App.ErrWriter, "backhand: setup:", err)
			return exitCode(exitError)
		}
		return nil
	})
}

// startAndVerify starts the services if requested, runs check and doctor, and prints next steps.
func (s *setupWizard) startAndVerify() error {
	enable := []string{"enable", "--now", "backhand.service"}
	if len(s.config.Shared) > 0 {
		enable = append(enable, "backhand-addresses.service")
	}
	if _, err := user.LookupGroup(setup.KeyGroup); err != nil && s.config.KeyFile != "" {
		fmt.Fprintf(s.w, "The agent's user must be able to read %s: see install.md in the "+
			"manual.\n", s.config.KeyFile)
	}
	if s.startServices {
		if err := setup.Systemctl(s.c.Context, enable...); err != nil {
			return fmt.Errorf("setup: wrote the files, but could not start the services: %w", err)
		}
	}
	fmt.Fprintln(s.w, "\n$ backhand check")
	if code := run(s.c.Context, []string{"backhand", "check", "--config", s.configPath}, s.w, s.w); code != exitOK {
		return exitCode(code)
	}
	if err := s.runDoctorChecks(); err != nil {
		return err
	}
	if !s.startServices {
		when, how := "", "systemctl "+strings.Join(enable, " ")
		if s.portOwner != "" {
			when = ", once " + s.portOwner + " has released the port"
		}
		if s.configPath != defaultConfigPath {
			how = "backhand run --config " + shellQuote(s.configPath)
		}
		fmt.Fprintf(s.w, "\nNext, on this host%s:\n  %s\n", when, how)
	}
	if s.config.Announce {
		fmt.Fprint(s.w, announceAdvice)
	}
	s.printOtherHostCommands()
	return nil
}

// printOtherHostCommands prints the setup commands for the other hosts. They contain no keys.
func (s *setupWizard) printOtherHostCommands() {
	flag := func(name string, values ...string) (text string) {
		for _, v := range values {
			text += " --" + name + " " + shellQuote(shellQuote(v)) // local and remote shell
		}
		return text
	}
	line, keys := "  ssh root@HOST backhand setup"+flag("peer", s.c.StringSlice("peer")...), "--no-keys"
	for _, name := range []string{"cluster", "farm"} {
		if s.c.IsSet(name) {
			line += flag(name, s.c.String(name))
		}
	}
	if len(s.config.Peers) == 0 {
		line += flag("address", s.address.Masked().String())
	}
	// The port is either the agent's or the web server's, so it applies only to hosts of this kind.
	announceLine := line + " --announce"
	if port := s.config.Address.Port(); port != 80 && s.config.Announce {
		announceLine += flag("port", fmt.Sprint(port))
	} else if port != 80 {
		line += flag("port", fmt.Sprint(port))
	}
	if s.config.KeyFile != "" {
		keys = "--keys - < " + shellQuote(s.config.KeyFile)
	}
	origin, shared := flag("origin", cmp.Or(s.config.Origin, defaultOriginURL)), flag("shared", s.config.Shared...)
	switch {
	case s.config.Announce:
		fmt.Fprintf(s.w, "\nFor each other web server:\n%s --start %s\n", announceLine, keys)
		fmt.Fprintf(s.w, "For each load balancer:\n%s --balancer --start %s\n", line, keys)
		fmt.Fprintln(s.w, "Then run 'backhand status', or open /backhand/ on a load balancer.")
		return
	case s.config.HTTPSOrigin != "":
		fmt.Fprintf(s.w, "\nFor each other web server, which must have the same sites and its own "+
			"certificates:\n%s%s --balancer%s --move %s\n", line, origin, shared, keys)
	default:
		fmt.Fprintf(s.w, "\nFor each other web server (add --move if nginx or Apache uses port 80, "+
			"otherwise --no-clients):\n%s%s --start %s\n", line, origin, keys)
		fmt.Fprintf(s.w, "Or, to let the web server keep port 80 (see concepts.md in the manual):\n"+
			"%s --start %s\n", announceLine, keys)
		fmt.Fprintf(s.w, "For each other load balancer:\n%s --balancer%s --start %s\n", line, shared, keys)
	}
	fmt.Fprintf(s.w, "Then run 'backhand status', or open the status page at "+
		"http://%v/backhand/\n", s.config.Address)
}

var shellSafeWord = regexp.MustCompile(`^[\w./:-]+$`)

func shellQuote(s string) string {
	if shellSafeWord.MatchString(s) {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

// checkPreconditions validates the flags, and enables prompts if they give the host no role.
func (s *setupWizard) checkPreconditions() error {
	c := s.c
	if _, err := os.Lstat(s.configPath); err == nil && !c.Bool("dry-run") {
		return fmt.Errorf(
			"setup: %s already exists: edit it or move it away; --dry-run shows a new configuration",
			s.configPath)
	}
	switch {
	case !isPort(c.String("port")):
		return usagef("setup: --port is %d, want a number from 1 to 65535", c.Int("port"))
	case c.Bool("no-keys") && c.IsSet("keys"):
		return usagef("setup: use --keys or --no-keys, not both")
	case s.startServices && s.configPath != defaultConfigPath:
		return usagef("setup: the service reads %s: omit --config, or omit --start and --move",
			defaultConfigPath)
	case c.Bool("balancer") || c.IsSet("origin") || c.Bool("announce"):
		return nil
	}
	if _, err := unix.IoctlGetTermios(unix.Stdin, unix.TCGETS); err != nil {
		return usagef("setup: use --balancer, --origin %s or both, or --announce, or run setup in "+
			"a terminal", defaultOriginURL)
	}
	s.input = bufio.NewScanner(c.App.Reader)
	return nil
}

// prompt returns the user's answer, or defaultAnswer if it is empty, or "" if not interactive.
func (s *setupWizard) prompt(question, defaultAnswer string) (string, error) {
	if s.input == nil {
		return "", nil
	}
	fmt.Fprintf(s.w, "%s [%s] ", question, defaultAnswer)
	if !s.input.Scan() {
		return "", errors.New("setup: no answer; nothing was changed")
	}
	return cmp.Or(strings.TrimSpace(s.input.Text()), defaultAnswer), nil
}

func (s *setupWizard) confirm(question, defaultAnswer string) (bool, error) {
	for {
		switch answer, err := s.prompt(question, defaultAnswer); strings.ToLower(answer) {
		case "y", "yes":
			return true, nil
		case "n", "no", "":
			return false, err
		}
	}
}

func (s *setupWizard) chooseAddress() error {
	all, err := setup.InterfaceAddresses()
	if err != nil {
		return err
	}
	var names []string
	for _, a := range all {
		names = append(names, fmt.Sprintf("%v (%s)", a.Addr(), a.Interface))
	}
	available, wanted := cmp.Or(strings.Join(names, ", "), "only loopback"), s.c.String("address")
	if guess, _ := setup.GuessAddress(all); wanted == "" && len(all) > 1 {
		if wanted, err = s.prompt("This host has "+available+". Which address do other hosts use to reach it?",
			guess.Addr().String()); err != nil {
			return err
		}
	}
	if wanted != "" {
		network, _ := netip.ParsePrefix(wanted)
		addr, _ := netip.ParseAddr(wanted)
		all = slices.DeleteFunc(all, func(a setup.InterfaceAddress) bool { return a.Addr() != addr && !network.Contains(a.Addr()) })
	}
	var ok bool
	if s.address, ok = setup.GuessAddress(all); !ok {
		return usagef("setup: set --address to one of this host's addresses: %s", available)
	}
	s.config.Address = netip.AddrPortFrom(s.address.Addr(), uint16(s.c.Int("port")))
	s.config.Accept = []netip.Prefix{s.address.Masked()}
	for _, text := range s.c.StringSlice("peer") {
		peer, err := netip.ParseAddr(text)
		if err != nil {
			return usagef("setup: --peer is %q, want an IP address; you can add host names to "+
				"the configuration later", text)
		}
		s.config.Peers = append(s.config.Peers, netip.AddrPortFrom(peer, 4445).String())
		if !s.address.Contains(peer) {
			s.config.Accept = append(s.config.Accept, netip.PrefixFrom(peer, peer.BitLen()))
		}
	}
	if len(s.config.Peers) == 0 && (!s.address.Multicast || s.address.IsSingleIP()) {
		return usagef(
			"setup: cannot use multicast from %v on %s: list each host of the cluster with --peer",
			s.address.Prefix, s.address.Interface)
	}
	return nil
}

// inspectHost detects and prints the host's address, port usage and firewall status.
func (s *setupWizard) inspectHost() error {
	printRow := func(label, value string) { fmt.Fprintf(s.w, "  %-10s %s\n", label, value) }
	fmt.Fprintln(s.w, "This host:")
	printRow("address", fmt.Sprintf("%v on %s", s.address.Prefix, s.address.Interface))
	if len(s.config.Peers) == 0 {
		printRow("multicast", s.address.Interface+" supports it; if the network does not, as in most "+
			"clouds, use --peer")
	}
	s.portOwner = sanitizeRemoteText(setup.PortOwner(s.config.Address))
	printRow(fmt.Sprint("port ", s.config.Address.Port()), cmp.Or(s.portOwner, "free"))
	status, err := setup.HTTPStatus(s.c.Context, defaultOriginURL)
	if s.hasWebServer = err == nil || s.portOwner != ""; err == nil {
		printRow("port 8080", fmt.Sprint("a web server responds with ", status))
	} else {
		printRow("port 8080", "no web server")
	}
	printRow("firewall", setup.DescribeFirewall(s.c.Context, s.config.Address.Port()))
	return nil
}

func (s *setupWizard) chooseRole() error {
	c, w := s.c, &s.config
	w.Cluster, w.Farm = c.String("cluster"), c.String("farm")
	w.Balancer, w.Origin, w.Shared = c.Bool("balancer"), c.String("origin"), c.StringSlice("shared")
	w.NoClients, w.Announce = c.Bool("no-clients"), c.Bool("announce")
	if s.input != nil {
		if err := s.promptForRole(); err != nil {
			return err
		}
	}
	switch {
	case w.Announce:
		return s.configureAnnouncing()
	case !w.Balancer && w.Origin == "":
		return usagef("setup: a host that is neither a web server nor a load balancer needs no agent")
	case w.NoClients && w.Balancer:
		return usagef("setup: a load balancer must accept clients: remove --no-clients")
	case w.NoClients && c.Bool("move"):
		return usagef("setup: --move keeps the site available on this host: remove --no-clients, " +
			"and set clients = false in [[listen]] when all clients use the load balancers")
	case !w.Balancer && len(w.Shared) > 0:
		return usagef("setup: only load balancers can share addresses: add --balancer")
	case isPort(w.Origin):
		w.Origin = "http://127.0.0.1:" + w.Origin
	case w.Origin != "" && !strings.Contains(w.Origin, ":/"):
		w.Origin = "http://" + w.Origin
	}
	return nil
}

func (s *setupWizard) promptForRole() error {
	w := &s.config
	serves, err := s.confirm("Does a web server on this host serve the site?",
		map[bool]string{true: "yes", false: "no"}[s.hasWebServer])
	if serves {
		// The offer adds no question, so that scripted answers keep their order.
		fmt.Fprint(s.w, announceOffer)
		w.Origin, err = s.prompt("At which URL does it listen, or will it listen after moving?", defaultOriginURL)
	}
	if err != nil {
		return err
	}
	if strings.EqualFold(strings.Trim(w.Origin, `"`), "announce") {
		w.Origin, w.Announce = "", true
		return s.promptForWebServerPort()
	}
	w.Balancer, err = s.confirm("Is this host a load balancer?", "yes")
	// A web server that is using the port still has direct clients.
	if err == nil && serves && !w.Balancer && !w.NoClients && s.portOwner == "" {
		w.NoClients, err = s.confirm(
			"Reject clients that bypass the load balancers and their access rules?", "yes")
	}
	if !w.Balancer || len(w.Shared) > 0 {
		return err
	}
	shared, err := s.prompt("Which unused IP addresses do the load balancers share, if any?", "")
	w.Shared = strings.Fields(strings.ReplaceAll(shared, ",", " "))
	return err
}
