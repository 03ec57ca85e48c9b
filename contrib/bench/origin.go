package main

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
)

const largeFarmSize = 100

// prepareOrigin chooses the origin's response bodies and its addresses: four ports on 127.0.0.1,
// and one port on 100 addresses.
func (b *bench) prepareOrigin() error {
	for i := range 5 {
		port, err := b.ports.allocate()
		if err != nil {
			return err
		}
		if i < 4 {
			b.smallFarm = append(b.smallFarm, netip.AddrPortFrom(loopback(0, 1), uint16(port)).String())
			continue
		}
		for d := range largeFarmSize {
			b.largeFarm = append(b.largeFarm, netip.AddrPortFrom(loopback(2, byte(d+1)), uint16(port)).String())
		}
	}
	rnd := rand.NewChaCha8([32]byte{1})
	random := func(n int) []byte {
		p := make([]byte, n)
		_, _ = rnd.Read(p) // never fails
		return p
	}
	b.bodies = map[string][]byte{
		"/1k":   []byte(base64.StdEncoding.EncodeToString(random(768))),
		"/8k":   random(8 << 10),
		"/30k":  random(30 << 10),
		"/100k": random(100 << 10),
		"/10m":  random(10 << 20),
		"/post": []byte("ok"),
	}
	if slices.ContainsFunc(b.opt.rows, func(r row) bool { return r.site }) {
		return b.addSiteBodies()
	}
	return nil
}

// nginxOrigin returns the command that starts the origin.
func nginxOrigin(b *bench) (command, error) {
	if _, err := exec.LookPath("nginx"); err != nil {
		return command{}, errors.New("nginx is needed as the origin: install the Debian package nginx-light")
	}
	run, err := b.makeDir("origin")
	if err != nil {
		return command{}, err
	}
	root, err := b.makeDir("root")
	if err != nil {
		return command{}, err
	}
	for path, body := range b.bodies {
		if err := os.WriteFile(filepath.Join(root, path), body, 0o644); err != nil {
			return command{}, err
		}
	}
	conf, err := renderConfig("origin.conf", templateData{
		Run: run, Root: root, Body: string(b.bodies["/1k"]), Addrs: slices.Concat(b.smallFarm, b.largeFarm),
	})
	return command{argv: []string{"nginx", "-e", run + "/error.log", "-c", conf}}, err
}

func (b *bench) startOrigin(ctx context.Context) error {
	c, err := b.originCommand(b)
	if err != nil {
		return err
	}
	addr, err := netip.ParseAddrPort(b.smallFarm[0])
	if err != nil {
		return err
	}
	b.origin, err = b.startServer(ctx, subject{name: "origin", addr: addr, commands: []command{c}}, b.loadCores)
	if err != nil {
		return fmt.Errorf("the origin: %w", err)
	}
	return nil
}

// addSiteBodies adds the files that load.Spec.Site expects. Compression needs real text that does
// not change, so they are taken from the licenses that every Debian system has.
func (b *bench) addSiteBodies() error {
	const licenses, pageLength = "/usr/share/common-licenses/*", 30_000
	var text []byte
	files, _ := filepath.Glob(licenses) // the pattern is valid
	for _, file := range files {
		part, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		text = append(text, part...)
	}
	if len(text) < pageLength {
		return fmt.Errorf("the site needs %d bytes of text in %s: install the Debian package base-files", pageLength, licenses)
	}
	b.bodies["/page.html"] = text[:pageLength]
	b.bodies["/api.json"] = text[:1000]
	b.bodies["/image.jpg"] = text[:12_000]
	return nil
}
