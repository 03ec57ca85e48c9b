package main

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"backhand/cmd/backhand/internal/setup"
)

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
