package componenttest

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"backhand/agent/config"
	"backhand/candidacy"
)

// LoadConfig returns the configuration of a node on loopback that has the given additional tables.
func LoadConfig(t testing.TB, tables string) *config.Config {
	t.Helper()
	dir := t.TempDir()
	file := filepath.Join(dir, "backhand.toml")
	text := fmt.Sprintf("cluster = 'test'\n[node]\nname = 'www1'\naddress = '127.0.0.1:8080'\nstate_dir = %q\n"+
		"[[listen]]\naddress = '127.0.0.1:8080'\n%s", dir, tables)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	cfg, err := config.Load(file, candidacy.Builtin())
	if err != nil {
		t.Fatal(err)
	}
	return cfg
}
