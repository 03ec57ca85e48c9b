package main

import (
	cryptorand "crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"path/filepath"
)

// These identify the measured binary and the binary of -compare in samples and reports.
const (
	backhandName = "backhand"
	comparedName = "other-backhand"
)

// backhandSubjects returns the measured binary in a row, followed by the same binary in the row's
// baseline and the binary of -compare, if there are any.
func (b *bench) backhandSubjects(r row) (subjects []subject, err error) {
	add := func(r row, name, binary string) {
		s, e := b.backhandSubject(r, name, binary)
		subjects, err = append(subjects, s), errors.Join(err, e)
	}
	add(r, backhandName, b.binary)
	for _, base := range knownRows() {
		if base.key == r.baseline {
			add(base, base.key, b.binary)
		}
	}
	if b.opt.compare != "" {
		add(r, comparedName, b.opt.compare)
	}
	return subjects, err
}

// backhandSubject writes backhand's configuration for a row.
func (b *bench) backhandSubject(r row, name, binary string) (subject, error) {
	v, addr, err := b.baseTemplateData(r, name)
	if err != nil {
		return subject{}, err
	}
	s := subject{name: name, addr: addr, tls: r.tls, compress: r.compress, threads: r.threads, clustered: r.member != "", hosts: r.hosts}
	conf := "backhand.toml"
	configure := func(v templateData) (command, error) {
		file, err := renderConfig(conf, v)
		return command{argv: []string{binary, "run", "--config", file}}, err
	}
	v.ExtraRoutes = r.extraRoutes()
	if s.clustered {
		if err := b.configureTwoHops(&v); err != nil {
			return subject{}, err
		}
		if r.keys {
			v.KeyFile, v.AgentTLS = filepath.Join(v.Run, "keys"), r.agentTLS
			key := make([]byte, 32)
			_, _ = cryptorand.Read(key) // never fails
			line := "1 " + base64.StdEncoding.EncodeToString(key) + "\n"
			if err := os.WriteFile(v.KeyFile, []byte(line), 0o600); err != nil {
				return subject{}, err
			}
		}
		conf = "hop-front.toml"
		if r.checks {
			v.Checks = true
			first := netip.AddrPortFrom(netip.MustParseAddrPort(v.FrontAddr).Addr(), netip.MustParseAddrPort(v.Group).Port())
			for i := range r.hosts {
				v.Hosts = append(v.Hosts, hostAddr(first, i))
			}
		}
		if r.hosts > 0 {
			s.commands, err = b.configureHosts(r, v, configure)
			return s, err
		}
		s.commands, err = b.configureMembers(r, v, binary)
		if err != nil {
			return subject{}, err
		}
	}
	if r.accessLog {
		s.useLogFile(v.LogFile)
	}
	c, err := configure(v)
	s.commands = append(s.commands, c)
	return s, err
}

// configureMembers writes the configuration of each member's agent and returns their commands.
func (b *bench) configureMembers(r row, v templateData, binary string) (commands []command, err error) {
	names := []string{"member"}
	if r.site {
		names = siteMembers[:]
	}
	port, err := b.ports.allocate()
	if err != nil {
		return nil, err
	}
	for i, name := range names {
		v.MemberName, v.MemberAddr = name, netip.AddrPortFrom(loopback(0, byte(2+i)), uint16(port)).String()
		if r.member == "announce" {
			v.MemberAddr, v.Announce = v.Members[0], true
		}
		v.Run, err = b.makeDir(fmt.Sprint(name, "-", port))
		if err != nil {
			return nil, err
		}
		file, err := renderConfig("hop-member.toml", v)
		if err != nil {
			return nil, err
		}
		commands = append(commands, command{argv: []string{binary, r.member, "--config", file}})
	}
	return commands, nil
}

// configureTwoHops sets a unique cluster name and group, so that the agents find only each other.
func (b *bench) configureTwoHops(v *templateData) error {
	beats, err := b.ports.allocate()
	if err != nil {
		return err
	}
	port, err := b.ports.allocate()
	if err != nil {
		return err
	}
	v.Cluster = fmt.Sprintf("bench-%016x", rand.Uint64())
	v.Group = fmt.Sprintf("239.255.221.20:%d", beats)
	v.FrontAddr = v.Addr
	if v.Cert != "" { // agents do not use the clients' TLS listener
		v.FrontAddr = netip.AddrPortFrom(loopback(0, 1), uint16(port)).String()
	}
	return nil
}
