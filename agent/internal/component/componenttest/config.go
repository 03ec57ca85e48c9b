package componenttest

import (
	"testing"

	"backhand/agent/config"
	"backhand/candidacy"
)

// LoadConfig returns the configuration of a node on loopback that has the given additional tables.
func LoadConfig(t testing.TB, tables string) *config.Config {
	t.Helper()
	env, err := config.System()
	if err != nil {
		t.Fatal(err)
	}
	env.Writable = func(string) error { return nil }
	const head = "cluster = 'test'\n[node]\nname = 'www1'\naddress = '127.0.0.1:8080'\n" +
		"[[listen]]\naddress = '127.0.0.1:8080'\n"
	cfg, err := config.Parse("backhand.toml", []byte(head+tables), env, candidacy.Builtin())
	if err != nil {
		t.Fatal(err)
	}
	cfg.Node.StateDir = t.TempDir() // may be too long for the parser, which expects a socket there
	return cfg
}
