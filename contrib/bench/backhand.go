package main

import (
	"context"
	cryptorand "crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// backhandName identifies backhand in samples and reports.
const backhandName = "backhand"

// findRepoRoot returns the root of the backhand repository that contains the working directory.
func findRepoRoot() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for {
		text, err := os.ReadFile(filepath.Join(dir, "go.mod"))
		if err == nil && strings.HasPrefix(string(text), "module "+backhandName+"\n") {
			return dir, nil
		}
		if dir == filepath.Dir(dir) {
			return "", errors.New("not in a clone of backhand: run this inside one, or pass a binary with -backhand")
		}
		dir = filepath.Dir(dir)
	}
}

// buildBackhand builds the binary from the repository at root and returns its commit.
func buildBackhand(ctx context.Context, root, to string, progress io.Writer) (commit string, err error) {
	c := exec.CommandContext(ctx, "go", "build", "-buildvcs=false", "-o", to, "./cmd/backhand")
	c.Dir, c.Stdout, c.Stderr = root, progress, progress
	c.Env = append(os.Environ(), "CGO_ENABLED=0")
	if err := c.Run(); err != nil {
		return "", fmt.Errorf("go build ./cmd/backhand in %s: %w", root, err)
	}
	out, err := exec.CommandContext(ctx, "git", "-C", root, "describe", "--always", "--dirty").Output()
	if err != nil {
		return "unknown commit", nil // git is missing, or root is not a repository
	}
	return strings.TrimSpace(string(out)), nil
}

// backhandSubject writes backhand's configuration for a row.
func (b *bench) backhandSubject(r row) (subject, error) {
	v, addr, err := b.baseTemplateData(r, backhandName)
	if err != nil {
		return subject{}, err
	}
	s := subject{name: backhandName, addr: addr, tls: r.tls}
	names := []string{"backhand.toml"}
	v.ExtraRoutes = r.extraRoutes()
	if r.twoHops {
		if err := b.configureTwoHops(&v); err != nil {
			return subject{}, err
		}
		if r.keys {
			v.KeyFile = filepath.Join(v.Run, "keys")
			key := make([]byte, 32)
			_, _ = cryptorand.Read(key) // never fails
			line := "1 " + base64.StdEncoding.EncodeToString(key) + "\n"
			if err := os.WriteFile(v.KeyFile, []byte(line), 0o600); err != nil {
				return subject{}, err
			}
		}
		names = []string{"hop-member.toml", "hop-front.toml"}
	}
	if r.accessLog {
		s.useLogFile(v.LogFile)
	}
	for _, name := range names {
		file, err := renderConfig(name, v)
		if err != nil {
			return subject{}, err
		}
		s.commands = append(s.commands, command{argv: []string{b.binary, "run", "--config", file}})
	}
	return s, nil
}

// configureTwoHops sets a unique cluster name and group, so that two agents find only each other.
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
	v.MemberAddr = netip.AddrPortFrom(loopback(0, 2), uint16(port)).String()
	return nil
}
