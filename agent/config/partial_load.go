package config

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"

	"backhand/agent/config/internal/document"
)

// parseOneTable opens one table of a file, for a command that needs a key of it and must work while the rest has mistakes.
func parseOneTable(name string, text []byte, env Env, table string) (*parser, *section) {
	top := document.Read(name, text, env.LookupEnv)
	return &parser{Diagnostics: top.Diagnostics, env: env}, top.Section(table)
}

// firstError returns the first mistake in what was looked at, and says which flag does without the file.
func (p *parser) firstError(flag string) error {
	if all := p.Errors(); len(all) > 0 {
		return fmt.Errorf("%v (use %s without the configuration file)", Mistake(all[0]), flag)
	}
	return nil
}

// StateDir returns the state_dir that a file names, or the default. It looks at nothing else, so that the commands that talk
// to a running agent work while its file has mistakes, or is not there.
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

// CookieOf returns the cookie of which the file names the keys, to sign and verify values by. It looks at nothing else, so that it
// works while the file has mistakes, and for a user who may not read all that it names.
func CookieOf(path string) (*Cookie, error) {
	text, err := readConfigFile(path)
	if err != nil {
		return nil, fmt.Errorf("%w (use --key-file to name the key file directly)", err)
	}
	p, s := parseOneTable(path, text, Env{LookupEnv: os.LookupEnv}, "cookie")
	file, _ := s.String("key_file", strconv.Quote(cookieKeyFile.examplePath))
	switch err := p.firstError("--key-file to name the key file"); {
	case err != nil:
		return nil, err
	case file == "":
		return nil, fmt.Errorf("%s has no cookie.key_file: add [cookie], or use --key-file", path)
	case !filepath.IsAbs(file):
		return nil, fmt.Errorf("%s: cookie.key_file is not an absolute path: "+
			"correct it, or use --key-file", path)
	}
	return ReadCookie(file)
}

// EngineURL returns where the agent of this host answers programs, as a file says: the first address of athena.listen, and
// athena.path. It is "" if there is no file, or no [athena] in it. Nothing else of the file is looked at, so that commands find
// a running agent while its file has mistakes.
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
