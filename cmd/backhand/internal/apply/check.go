package apply

import (
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"backhand/agent/config"
	"backhand/agent/control"
	"backhand/candidacy"
)

// load parses the configuration as the agent would, if the files in dir were those beside path.
func (f *Front) load(dir string, opts ...config.Option) (*config.Config, error) {
	env, err := config.System()
	if err != nil {
		return nil, err
	}
	redirect := func(name string) string {
		if rest, err := filepath.Rel(filepath.Dir(f.ConfigPath), name); err == nil && filepath.IsLocal(rest) {
			return filepath.Join(dir, rest)
		}
		return name
	}
	system := env
	env.ReadFile = func(name string) ([]byte, error) { return system.ReadFile(redirect(name)) }
	env.ReadDir = func(name string) ([]fs.DirEntry, error) { return system.ReadDir(redirect(name)) }
	env.ReadSecret = func(name string) ([]byte, fs.FileMode, error) { return system.ReadSecret(redirect(name)) }
	if variables := readAgentVariables(f.StateDir); variables != nil {
		env.LookupEnv = func(name string) (string, bool) {
			value, isSet := variables[name]
			return value, isSet
		}
	}
	text, err := os.ReadFile(redirect(f.ConfigPath))
	if err != nil {
		return nil, err
	}
	cfg, err := config.Parse(f.ConfigPath, text, env, candidacy.Builtin(), opts...)
	if err != nil {
		return nil, err
	}
	cfg.Path = f.ConfigPath
	return cfg, nil
}

// readAgentVariables returns the environment of the running agent, which sudo does not have, or nil.
func readAgentVariables(stateDir string) map[string]string {
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: filepath.Join(stateDir, control.Socket)})
	if err != nil {
		return nil
	}
	defer conn.Close()
	raw, err := conn.SyscallConn()
	if err != nil {
		return nil
	}
	var variables map[string]string
	_ = raw.Control(func(fd uintptr) {
		peer, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
		if err != nil {
			return
		}
		process, err := procfs.NewProc(int(peer.Pid))
		if err != nil {
			return
		}
		if all, err := process.Environ(); err == nil {
			variables = map[string]string{}
			for _, v := range all {
				name, value, _ := strings.Cut(v, "=")
				variables[name] = value
			}
		}
	})
	return variables
}
