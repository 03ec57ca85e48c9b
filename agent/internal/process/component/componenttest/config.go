package componenttest

import (
	"os"
	"path/filepath"
	"strings"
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

// LoadFile loads a configuration as a starting agent does. It writes the given files to a new
// directory, whose path replaces {dir} in the text. {head} stands for a node with one listener.
func LoadFile(t testing.TB, text string, files map[string]string) *config.Config {
	t.Helper()
	dir := t.TempDir()
	write := func(name, content string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	for name, content := range files {
		write(name, content)
	}
	const head = "cluster = 'test'\n[node]\nname = 'www1'\naddress = '127.0.0.1:8080'\n" +
		"state_dir = '{dir}/www1'\n[[listen]]\naddress = '127.0.0.1:8080'\n"
	text = strings.ReplaceAll(strings.ReplaceAll(text, "{head}", head), "{dir}", dir)
	cfg, err := config.Load(write("backhand.toml", text), candidacy.Builtin(), config.ForRun(), config.Lenient())
	if err != nil {
		t.Fatalf("%s\n%v", text, err)
	}
	return cfg
}

// WithRoutes returns a text for LoadFile with the routes, which are inline tables.
func WithRoutes(routes string) string { return "route = [" + routes + "]\n{head}\n" }
