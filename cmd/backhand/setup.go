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
	"strings"
	"syscall"

	"github.com/urfave/cli/v2"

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
