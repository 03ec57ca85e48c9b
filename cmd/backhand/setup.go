package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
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
			"asks for the host's role, unless you give --balancer or --origin. It never " +
			"overwrites an existing configuration or key file.\n\n" +
			"If nginx or Apache uses port 80, setup shows the changes that move it to the port " +
			"of --origin. It applies them only with --move or after you type \"yes\". It first " +
			"adds the new port, then starts the agent, then hands port 80 to the agent. If a " +
			"step fails, all changes are rolled back.",
		Flags: []cli.Flag{
			configFlag(),
			&cli.BoolFlag{Name: "balancer", Usage: "make this host a load balancer"},
			&cli.StringFlag{
				Name:  "origin",
				Usage: "make this host a member, with its web server at `URL`, such as " + usualOrigin,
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
			&cli.IntFlag{Name: "port", Value: 80, Usage: "the agent's `PORT`"},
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
				Usage: "move nginx or Apache off port 80 without asking; implies --start",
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
			s := &settingUp{c: c, w: c.App.Writer, file: file, start: c.Bool("start") || c.Bool("move")}
			// Nothing is changed before write.
			for _, step := range []func() error{s.begin, s.chooseAddress, s.look, s.chooseRole, s.chooseKeys, s.try, s.chooseMove} {
				if err := step(); err != nil {
					return err
				}
			}
			if c.Bool("dry-run") {
				fmt.Fprintf(s.w, "\nNothing was changed. %s would be:\n\n%s", file, s.wish.Text())
				return nil
			}
			if err := s.write(); err != nil {
				return err
			}
			return s.finish()
		}),
	}
}

const usualOrigin = "http://127.0.0.1:8080"

// settingUp is one run of setup.
type settingUp struct {
	c       *cli.Context
	w       io.Writer
	answers *bufio.Scanner // nil: nobody is asked
	file    string

	address setup.Address
	holder  string // the program that has the agent's port
	serves  bool   // something looks like a web server
	wish    setup.Wish
	keys    string      // that are to be written
	move    *setup.Move // that was agreed to
	start   bool
}

// chooseKeys takes the keys that are given, or those that are there, or makes one.
func (s *settingUp) chooseKeys() (err error) {
	if s.c.Bool("no-keys") {
		return nil
	}
	s.wish.KeyFile = filepath.Join(filepath.Dir(s.file), "keys")
	there, absent := os.ReadFile(s.wish.KeyFile)
	from := s.c.String("keys")
	if from == "" && absent != nil {
		if from, err = s.ask("Path of the cluster's key file (leave empty on the first host):",
			""); err != nil {
			return err
		}
	}
	var text []byte
	switch {
	case from == "" && absent == nil:
		return nil
	case from == "":
		text = []byte(keyFileHead + wire.NewKey(1).Line() + "\n")
	case from == "-":
		text, err = io.ReadAll(io.LimitReader(s.c.App.Reader, wire.MaxKeyFile+1))
	default:
		if _, err = config.ReadKeys(from); err == nil { // which refuses a file that is open to all
			text, err = os.ReadFile(from)
		}
	}
	if err == nil {
		_, err = wire.ParseKeys(text)
	}
	switch {
	case err != nil:
		return fmt.Errorf("setup: --keys %s: %w", from, err)
	case absent != nil:
		s.keys = string(text)
	case string(there) != string(text):
		return fmt.Errorf("setup: %s already exists with different keys: move it away, or omit --keys",
			s.wish.KeyFile)
	}
	return nil
}

// try checks the file before it is written.
func (s *settingUp) try() error {
	env, err := config.System()
	if err != nil {
		return err
	}
	if s.keys != "" {
		env.ReadSecret = func(string) ([]byte, fs.FileMode, error) { return []byte(s.keys), 0o640, nil }
	}
	_, err = config.Parse(s.file, []byte(s.wish.Text()), env, candidacy.Builtin(), config.ForRun())
	if list, ok := errors.AsType[*config.Errors](err); ok {
		text := "setup: nothing was written, because the configuration would be invalid:"
		for _, m := range *list {
			text += "\n  " + m.Message
		}
		return usagef("%s", text)
	}
	return err
}

// chooseMove shows how the agent gets its port, and finds out whether that is to be done now.
func (s *settingUp) chooseMove() (err error) {
	if s.holder == "" {
		if !s.start && s.file == defaultConfig {
			s.start, err = s.confirm("Start the agent now and at every boot?", "yes")
		}
		return err
	}
	var move *setup.Move
	to, _ := netip.ParseAddrPort(strings.TrimSuffix(strings.TrimPrefix(s.wish.Origin, "http://"), "/"))
	if s.wish.NoClients {
		err = errors.New("with --no-clients, moving it would make the site unavailable on this host")
	} else if to.Addr() != setup.Loopback || s.wish.Address.Port() != 80 {
		err = errors.New("setup can only move it from port 80 to an --origin such as " + usualOrigin)
	} else {
		move, err = setup.PlanMove(s.c.Context, s.holder, to.Port())
	}
	agreed := false
	if err != nil {
		fmt.Fprintf(s.w, "\nMove %s off port %d manually: %v.\n"+
			"Make it listen on loopback and read the client address from X-Forwarded-For (see "+
			"web-servers.md in the manual).\n", s.holder, s.wish.Address.Port(), err)
	} else {
		fmt.Fprintf(s.w, "\nThese changes move %s to %v (--move applies them). It keeps its "+
			"other ports, such as 443:\n", s.holder, to)
		move.Show(s.w)
		if agreed = s.c.Bool("move"); !agreed && s.file == defaultConfig {
			answer, err := s.ask(`Apply the changes and start the agent? Type "yes".`, "no")
			if agreed = answer == "yes"; err != nil {
				return err
			}
		}
	}
	if agreed {
		s.move, s.start = move, true
	} else if s.start {
		return fmt.Errorf("setup: nothing was changed, because %s is using the agent's port; "+
			"choose another with --port", s.holder)
	}
	return nil
}

// write makes the files, and the move. If that fails they go again, so that setup can be run anew.
func (s *settingUp) write() (err error) {
	var made []string
	defer func() {
		if err != nil {
			for _, name := range made {
				_ = os.Remove(name)
			}
		}
	}()
	if s.keys != "" {
		if err := setup.Create(s.wish.KeyFile, s.keys, 0o640); err != nil {
			return fmt.Errorf("setup: %w: run as root, or choose another path with --config", err)
		}
		made = append(made, s.wish.KeyFile)
	}
	if err := setup.Create(s.file, s.wish.Text(), 0o644); err != nil {
		return fmt.Errorf("setup: %w: run as root, or choose another path with --config", err)
	}
	made = append(made, s.file)
	fmt.Fprintf(s.w, "\nWrote %s.\n", strings.Join(made, " and "))
	if s.move == nil {
		return nil
	}
	signal.Ignore(syscall.SIGHUP, syscall.SIGPIPE) // a lost terminal must not leave it half done
	return interruptible(s.c.Context, func(ctx context.Context) error {
		if err := s.move.Do(ctx, s.w, s.file, s.wish.Text()); err != nil {
			fmt.Fprintln(s.c.App.ErrWriter, "backhand: setup:", err) // here, so that it is said after a signal too
			return exitCode(exitError)
		}
		return nil
	})
}

// finish starts what is to run, examines it, and says what comes next.
func (s *settingUp) finish() error {
	enable := []string{"enable", "--now", "backhand.service"}
	if len(s.wish.Shared) > 0 {
		enable = append(enable, "backhand-addresses.service")
	}
	if _, err := user.LookupGroup(setup.KeyGroup); err != nil && s.wish.KeyFile != "" {
		fmt.Fprintf(s.w, "The agent's user must be able to read %s: see install.md in the "+
			"manual.\n", s.wish.KeyFile)
	}
	if s.start {
		if err := setup.Systemctl(s.c.Context, enable...); err != nil {
			return fmt.Errorf("setup: wrote the files, but could not start the services: %w", err)
		}
	}
	for _, words := range [][]string{{"backhand", "check"}, {"backhand", "doctor", "--for", "3s"}} {
		fmt.Fprintf(s.w, "\n$ %s\n", strings.Join(words, " "))
		switch code := run(s.c.Context, append(words, "--config", s.file), s.w, s.w); {
		case code == exitError && words[1] == "doctor":
			fmt.Fprintln(s.w, "If this is the first host, it has no peers yet. Run 'backhand "+
				"doctor' again when the other hosts are up.")
		case code != exitOK:
			return exitCode(code)
		}
	}
	if !s.start {
		when, how := "", "systemctl "+strings.Join(enable, " ")
		if s.holder != "" {
			when = ", once " + s.holder + " has released the port"
		}
		if s.file != defaultConfig {
			how = "backhand run --config " + shellWord(s.file)
		}
		fmt.Fprintf(s.w, "\nNext, on this host%s:\n  %s\n", when, how)
	}
	s.sayOthers()
	return nil
}

// sayOthers prints the commands for the other hosts. No key is in them.
func (s *settingUp) sayOthers() {
	flag := func(name string, values ...string) (text string) {
		for _, v := range values {
			text += " --" + name + " " + shellWord(shellWord(v)) // for the shell here, and for the one behind ssh
		}
		return text
	}
	line, keys := "  ssh root@HOST backhand setup"+flag("peer", s.c.StringSlice("peer")...), "--no-keys"
	for _, name := range []string{"cluster", "farm", "port"} {
		if s.c.IsSet(name) {
			line += flag(name, s.c.String(name))
		}
	}
	if len(s.wish.Peers) == 0 {
		line += flag("address", s.address.Masked().String())
	}
	if s.wish.KeyFile != "" {
		keys = "--keys - < " + shellWord(s.wish.KeyFile)
	}
	fmt.Fprintf(s.w, "\nFor each other web server (add --move if nginx or Apache uses port 80, "+
		"otherwise --no-clients):\n"+
		"%s%s --start %s\n",
		line, flag("origin", cmp.Or(s.wish.Origin, usualOrigin)), keys)
	fmt.Fprintf(s.w, "For each other load balancer:\n"+
		"%s --balancer%s --start %s\n", line, flag("shared", s.wish.Shared...), keys)
	fmt.Fprintf(s.w, "Then run 'backhand status', or open the status page at "+
		"http://%v/backhand/\n", s.wish.Address)
}

var plainWord = regexp.MustCompile(`^[\w./:-]+$`)

func shellWord(s string) string {
	if plainWord.MatchString(s) {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

// begin refuses what cannot be, and finds out whether somebody is there to be asked.
func (s *settingUp) begin() error {
	c := s.c
	if _, err := os.Lstat(s.file); err == nil && !c.Bool("dry-run") {
		return fmt.Errorf(
			"setup: %s already exists: edit it or move it away; --dry-run shows a new configuration",
			s.file)
	}
	switch {
	case !isPort(c.String("port")):
		return usagef("setup: --port is %d, want a number from 1 to 65535", c.Int("port"))
	case c.Bool("no-keys") && c.IsSet("keys"):
		return usagef("setup: use --keys or --no-keys, not both")
	case s.start && s.file != defaultConfig:
		return usagef("setup: the service reads %s: omit --config, or omit --start and --move",
			defaultConfig)
	case c.Bool("balancer") || c.IsSet("origin"):
		return nil
	}
	if _, err := unix.IoctlGetTermios(unix.Stdin, unix.TCGETS); err != nil {
		return usagef("setup: use --balancer, --origin %s or both, or run setup in a terminal", usualOrigin)
	}
	s.answers = bufio.NewScanner(c.App.Reader)
	return nil
}

// ask returns the answer, or the usual one if that is empty; "" if nobody is asked.
func (s *settingUp) ask(question, usual string) (string, error) {
	if s.answers == nil {
		return "", nil
	}
	fmt.Fprintf(s.w, "%s [%s] ", question, usual)
	if !s.answers.Scan() {
		return "", errors.New("setup: no answer; nothing was changed")
	}
	return cmp.Or(strings.TrimSpace(s.answers.Text()), usual), nil
}

// confirm asks until the answer is yes or no.
func (s *settingUp) confirm(question, usual string) (bool, error) {
	for {
		switch answer, err := s.ask(question, usual); strings.ToLower(answer) {
		case "y", "yes":
			return true, nil
		case "n", "no", "":
			return false, err
		}
	}
}

func (s *settingUp) chooseAddress() error {
	all, err := setup.Addresses()
	if err != nil {
		return err
	}
	var names []string
	for _, a := range all {
		names = append(names, fmt.Sprintf("%v (%s)", a.Addr(), a.Interface))
	}
	has, wanted := cmp.Or(strings.Join(names, ", "), "only loopback"), s.c.String("address")
	if guess, _ := setup.Likeliest(all); wanted == "" && len(all) > 1 {
		if wanted, err = s.ask("This host has "+has+". Which address do other hosts use to reach it?",
			guess.Addr().String()); err != nil {
			return err
		}
	}
	if wanted != "" {
		network, _ := netip.ParsePrefix(wanted)
		one, _ := netip.ParseAddr(wanted)
		all = slices.DeleteFunc(all, func(a setup.Address) bool { return a.Addr() != one && !network.Contains(a.Addr()) })
	}
	var ok bool
	if s.address, ok = setup.Likeliest(all); !ok {
		return usagef("setup: set --address to one of this host's addresses: %s", has)
	}
	s.wish.Address = netip.AddrPortFrom(s.address.Addr(), uint16(s.c.Int("port")))
	s.wish.Accept = []netip.Prefix{s.address.Masked()}
	for _, text := range s.c.StringSlice("peer") {
		peer, err := netip.ParseAddr(text)
		if err != nil {
			return usagef("setup: --peer is %q, want an IP address; you can add host names to "+
				"the configuration later", text)
		}
		s.wish.Peers = append(s.wish.Peers, netip.AddrPortFrom(peer, 4445).String())
		if !s.address.Contains(peer) {
			s.wish.Accept = append(s.wish.Accept, netip.PrefixFrom(peer, peer.BitLen()))
		}
	}
	if len(s.wish.Peers) == 0 && (!s.address.Multicast || s.address.IsSingleIP()) {
		return usagef(
			"setup: cannot use multicast from %v on %s: list each host of the cluster with --peer",
			s.address.Prefix, s.address.Interface)
	}
	return nil
}

// look says what is on this host.
func (s *settingUp) look() error {
	say := func(what, how string) { fmt.Fprintf(s.w, "  %-10s %s\n", what, how) }
	fmt.Fprintln(s.w, "This host:")
	say("address", fmt.Sprintf("%v on %s", s.address.Prefix, s.address.Interface))
	if len(s.wish.Peers) == 0 {
		say("multicast", s.address.Interface+" supports it; if the network does not, as in most "+
			"clouds, use --peer")
	}
	s.holder = shown(setup.Holder(s.wish.Address))
	say(fmt.Sprint("port ", s.wish.Address.Port()), cmp.Or(s.holder, "free"))
	status, err := setup.Status(s.c.Context, usualOrigin)
	if s.serves = err == nil || s.holder != ""; err == nil {
		say("port 8080", fmt.Sprint("a web server responds with ", status))
	} else {
		say("port 8080", "no web server")
	}
	say("firewall", setup.Firewall(s.c.Context, s.wish.Address.Port()))
	return nil
}

func (s *settingUp) chooseRole() error {
	c, w := s.c, &s.wish
	w.Cluster, w.Farm = c.String("cluster"), c.String("farm")
	w.Balancer, w.Origin, w.Shared = c.Bool("balancer"), c.String("origin"), c.StringSlice("shared")
	w.NoClients = c.Bool("no-clients")
	if s.answers != nil {
		if err := s.askRole(); err != nil {
			return err
		}
	}
	switch {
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

func (s *settingUp) askRole() error {
	w := &s.wish
	serves, err := s.confirm("Does a web server on this host serve the site?",
		map[bool]string{true: "yes", false: "no"}[s.serves])
	if serves {
		w.Origin, err = s.ask("At which URL does it listen, or will it listen after moving?", usualOrigin)
	}
	if err != nil {
		return err
	}
	w.Balancer, err = s.confirm("Is this host a load balancer?", "yes")
	// A web server that holds the port still has clients of its own.
	if err == nil && serves && !w.Balancer && !w.NoClients && s.holder == "" {
		w.NoClients, err = s.confirm(
			"Reject clients that bypass the load balancers and their access rules?", "yes")
	}
	if !w.Balancer || len(w.Shared) > 0 {
		return err
	}
	shared, err := s.ask("Which unused IP addresses do the load balancers share, if any?", "")
	w.Shared = strings.Fields(strings.ReplaceAll(shared, ",", " "))
	return err
}
