package setup

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	certbotDir         = "/etc/letsencrypt"
	deployHookFile     = "renewal-hooks/deploy/backhand" // in certbot's directory
	certificateDirName = "certificates"                  // beside the configuration file
)

// certbot is certbot's configuration on this host.
type certbot struct {
	dir          string
	settingsText string // of cli.ini
	settings     map[string]string
	lineages     []lineage
}

// lineage is a certificate that certbot renews.
type lineage struct {
	name     string
	settings map[string]string
	pem      string   // the chain and the key
	names    []string // in the certificate
	loadErr  error
}

// readCertbot reads the configuration in dir. Without certbot, the result has no lineages.
func readCertbot(dir string) (*certbot, error) {
	text, err := os.ReadFile(filepath.Join(dir, "cli.ini"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	c := &certbot{dir: dir, settingsText: string(text), settings: parseCertbotSettings(string(text))}
	files, _ := filepath.Glob(filepath.Join(dir, "renewal", "*.conf"))
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		l := lineage{name: strings.TrimSuffix(filepath.Base(file), ".conf"), settings: parseCertbotSettings(string(text))}
		l.loadErr = l.loadCertificate()
		c.lineages = append(c.lineages, l)
	}
	return c, nil
}

// parseCertbotSettings parses cli.ini or a renewal file. It ignores sections, and returns keys with
// hyphens instead of underscores. A key without a value is a flag.
func parseCertbotSettings(text string) map[string]string {
	settings := map[string]string{}
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(strings.TrimSpace(line), " #")
		if line == "" || strings.ContainsAny(line[:1], "#;[") {
			continue
		}
		key, value := line, "true"
		if i := strings.IndexAny(line, "=: \t"); i >= 0 {
			key, value = line[:i], strings.Trim(line[i:], "=: \t\"'")
		}
		settings[strings.ReplaceAll(strings.TrimLeft(key, "-"), "_", "-")] = value
	}
	return settings
}

func (l *lineage) loadCertificate() error {
	chain, chainErr := os.ReadFile(l.settings["fullchain"])
	key, keyErr := os.ReadFile(l.settings["privkey"])
	pair, err := tls.X509KeyPair(chain, key)
	if err := cmp.Or(chainErr, keyErr, err); err != nil {
		return fmt.Errorf("certbot's certificate %s: %w", l.name, err)
	}
	l.pem, l.names = string(chain)+string(key), pair.Leaf.DNSNames
	return nil
}

// checkRenewable returns an error if a certificate could not be renewed after the move.
func (c *certbot) checkRenewable(sites *siteInventory) error {
	for _, key := range []string{"http-01-port", "https-port", "no-directory-hooks", "config-dir"} {
		if _, isSet := c.settings[key]; isSet && len(c.lineages) > 0 {
			return fmt.Errorf("%s/cli.ini sets %s: remove that line", c.dir, key)
		}
	}
	for _, l := range c.lineages {
		switch method := cmp.Or(c.settings["authenticator"], l.settings["authenticator"]); {
		case method == "nginx":
			// The plugin would add a block with a wildcard address, which nginx cannot bind.
			for _, name := range l.names {
				if !sites.hasPort80Default && !matchesAnyName(sites.port80Names, name) {
					return fmt.Errorf("certbot could not renew %s, because no server block for "+
						"port 80 has that name or is the default_server: add one", name)
				}
			}
		case method == "apache", method == "webroot", strings.Contains(method, "dns"),
			method == "manual" && strings.HasPrefix(l.settings["pref-challs"], "dns"):
		default:
			return fmt.Errorf("certbot renews %s with the authenticator %q, which may need port "+
				"80: change it to nginx, apache, webroot or a DNS plugin", l.name, method)
		}
	}
	return nil
}

// checkPort80Unneeded returns an error if port 80, although it is free, is opened by certbot or its
// web server during renewals. Only root can read certbot's files; for others it returns nil.
func checkPort80Unneeded() error {
	c, err := readCertbot(certbotDir)
	if err != nil {
		return nil
	}
	return c.checkPort80Unneeded()
}

func (c *certbot) checkPort80Unneeded() error {
	for _, l := range c.lineages {
		method := cmp.Or(c.settings["authenticator"], l.settings["authenticator"])
		port := cmp.Or(c.settings["http-01-port"], l.settings["http01-port"], "80")
		if port == "80" && slices.Contains([]string{"standalone", "nginx", "apache"}, method) {
			return fmt.Errorf("certbot opens port 80 to renew %s, which fails once the agent has "+
				"that port: set http-01-port in %s/cli.ini to the origin's port, or use the "+
				"webroot authenticator", l.name, c.dir)
		}
	}
	return nil
}

// matchesAnyName reports whether a pattern is name, or a wildcard that covers it.
func matchesAnyName(patterns []string, name string) bool {
	_, parent, _ := strings.Cut(name, ".")
	return slices.ContainsFunc(patterns, func(p string) bool {
		p = strings.ToLower(p)
		return p == name || p == "*."+parent || p == "."+parent || p == "."+name
	})
}

// lineagesOf returns the lineages to which the web server's certificate files belong.
func (c *certbot) lineagesOf(files []string) (used []lineage, err error) {
	for _, file := range files {
		owns := func(l lineage) bool { return filepath.Dir(file) == filepath.Join(c.dir, "live", l.name) }
		i := slices.IndexFunc(c.lineages, owns)
		switch {
		case i < 0:
			return nil, fmt.Errorf("the certificate %s is not in %s/live, so its renewals would "+
				"not reach the agent: use certbot for that site, or disable it", file, c.dir)
		case c.lineages[i].loadErr != nil:
			return nil, c.lineages[i].loadErr
		case strings.EqualFold(c.lineages[i].settings["must-staple"], "true"):
			return nil, fmt.Errorf("the certificate %s requires OCSP stapling, which the agent "+
				"does not support", file)
		case !slices.ContainsFunc(used, owns):
			used = append(used, c.lineages[i])
		}
	}
	return used, nil
}

// settingsEdit tells certbot's plugins the new ports. Otherwise they would make the web server
// listen on port 80 again during a renewal. cli.ini also applies to future certificates.
func (c *certbot) settingsEdit(to ports) fileEdit {
	added := fmt.Sprintf("\n# Added by 'backhand setup': the web server's ports behind the agent.\n"+
		"http-01-port = %d\n", to.http)
	if to.https != 0 {
		added += fmt.Sprintf("https-port = %d\n", to.https)
	}
	file := filepath.Join(c.dir, "cli.ini")
	if target, err := filepath.EvalSymlinks(file); err == nil {
		return fileEdit{file: target, contentByStage: [3]string{c.settingsText, c.settingsText, c.settingsText + added}}
	}
	return newFileEdit(file, added, 0o644)
}

const deployHookTemplate = `#!/bin/sh
# Written by 'backhand setup'. certbot runs this after each renewal. It updates the agent's copy of
# the certificate and key, which the agent then reloads by itself.
# To make the first copy of a new certificate, run it with the certificate's name.
set -eu
name=${1:-${RENEWED_LINEAGE##*/}}
copy=%[1]s/$name.pem
[ $# -gt 0 ] || [ -e "$copy" ] || exit 0
umask 077
cat "%[2]s/live/$name/fullchain.pem" "%[2]s/live/$name/privkey.pem" >"$copy.new"
chgrp %[3]s "$copy.new"
chmod 640 "$copy.new"
mv "$copy.new" "$copy"
# The agent verifies the web server's certificate, so that one must not expire either.
systemctl try-reload-or-restart %[4]s.service
`

// deployHook returns the hook that keeps the copies in certificateDir current. Copies leave the
// permissions of certbot's files alone, on which other services may depend.
func (c *certbot) deployHook(certificateDir, serverName string) fileEdit {
	text := fmt.Sprintf(deployHookTemplate, certificateDir, c.dir, keyGroup, serverName)
	return newFileEdit(filepath.Join(c.dir, deployHookFile), text, 0o755)
}

// lock takes certbot's own lock, because a renewal edits and then restores the web server's files.
func (c *certbot) lock() (unlock func(), err error) {
	if len(c.lineages) == 0 {
		return func() {}, nil
	}
	f, err := os.OpenFile(filepath.Join(c.dir, ".certbot.lock"), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	if err := unix.FcntlFlock(f.Fd(), unix.F_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}); err != nil {
		f.Close()
		return nil, fmt.Errorf("certbot is running (%w): try again when it has finished", err)
	}
	return func() {
		_ = os.Remove(f.Name()) // as certbot does
		f.Close()
	}, nil
}
