package config

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"

	"backhand/gossip/text/document"
	"backhand/proxy"
)

// parseOneTable opens a single table, for commands that must work despite errors elsewhere. It
// ignores the included files that do not have the table. If no file has it, otherFileErrors lists
// those that could not be searched.
func parseOneTable(name string, text []byte, env Env, table string) (*parser, *section) {
	env.ReadFile, env.ReadDir = readFile, os.ReadDir
	top := document.Read(name, text, env.LookupEnv)
	p := &parser{Diagnostics: top.Diagnostics, env: env}
	if top.Has(table) || !top.Has("include") || len(p.Errors()) > 0 {
		return p, top.Section(table)
	}
	search := &parser{Diagnostics: top.Diagnostics, env: env, file: name, fileSize: len(text)}
	for file, text := range search.includedFiles(top) {
		// A table with a syntax error is missing from the result.
		other := document.Read(file, text, env.LookupEnv)
		if other.Has(table) || (other.Broken && bytes.Contains(text, []byte("["+table+"]"))) {
			p.Diagnostics = other.Diagnostics
			return p, other.Section(table)
		}
	}
	p.Diagnostics, p.otherFileErrors = document.Read(name, nil, nil).Diagnostics, collectErrors(search.Diagnostics)
	return p, p.None(table)
}

// firstError returns the first recorded error, if any, and suggests flag as an alternative.
func (p *parser) firstError(flag string) error {
	if all := p.Errors(); len(all) > 0 {
		return fmt.Errorf("%v (use %s without the configuration file)", document.Diagnostic(all[0]), flag)
	}
	return nil
}

// StateDir returns a file's node.state_dir, or the default. It reads no other setting, so that
// commands can reach a running agent even if the file is invalid or missing.
func StateDir(path string) (string, error) {
	text, err := readConfigFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	p, s := parseOneTable(path, text, Env{LookupEnv: os.LookupEnv}, "node")
	dir, _ := readPathSetting(s, "state_dir", defaultStateDir)
	if err := p.firstError("--state-dir to name the directory"); err != nil {
		return "", err
	}
	return cmp.Or(dir, defaultStateDir), nil
}

// CookieOf returns a Cookie with the keys from a file's cookie.key_file. It reads no other setting,
// so it works if the file has errors or names files that the user cannot read.
func CookieOf(path string) (*proxy.Cookie, error) {
	text, err := readConfigFile(path)
	if err != nil {
		return nil, fmt.Errorf("%w (use --key-file to name the key file directly)", err)
	}
	p, s := parseOneTable(path, text, Env{LookupEnv: os.LookupEnv}, "cookie")
	file, _ := s.String("key_file", strconv.Quote(cookieKeyFile.examplePath))
	switch err := p.firstError("--key-file to name the key file"); {
	case err != nil:
		return nil, err
	case p.otherFileErrors != nil:
		return nil, fmt.Errorf("%v (use --key-file to name the key file directly)", p.otherFileErrors[0])
	case file == "":
		return nil, fmt.Errorf("%s has no cookie.key_file: add [cookie], or use --key-file", path)
	case !filepath.IsAbs(file):
		return nil, fmt.Errorf("%s: cookie.key_file is not an absolute path: "+
			"correct it, or use --key-file", path)
	}
	return ReadCookie(file)
}

// EngineURL returns the URL of the local Athena API, built from the first athena.listen address and
// athena.path, or "" if the file or [athena] is missing. It reads no other setting, so that
// commands can reach a running agent even if the file has errors.
func EngineURL(path string) (string, error) {
	text, err := readConfigFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	env, err := System()
	if err != nil {
		return "", err
	}
	return athenaURL(path, string(text), env)
}

func athenaURL(name, text string, env Env) (string, error) {
	p, s := parseOneTable(name, []byte(text), env, "athena")
	var host netip.Addr
	var port uint16
	if listen := s.SplitStrings("listen", exampleAthena); len(listen) > 0 {
		host, port, _ = p.resolveHostPort("athena.listen", listen[0].Line, listen[0].Text)
	}
	at := p.readAthenaPath(s)
	if err := p.firstError("--engine to name the Athena API"); err != nil || port == 0 {
		return "", err
	}
	switch {
	case !host.IsValid() || host == netip.IPv4Unspecified():
		host = netip.AddrFrom4([4]byte{127, 0, 0, 1})
	case host.IsUnspecified():
		host = netip.IPv6Loopback()
	}
	return "http://" + net.JoinHostPort(host.String(), strconv.Itoa(int(port))) + at, nil
}
