package demo

import (
	"fmt"
	"os"
	"path/filepath"

	"backhand/agent/config"
	"backhand/candidacy"
)

const (
	farmName = "web"
	// classicChain is the example chain from mod_backhand.
	classicChain = `["removeSelf", "byAge 6", "byRandom", "byLogWindow", "byLoad"]`
)

// writeConfig writes h's configuration file.
func (c *cluster) writeConfig(h *host) error {
	text := fmt.Sprintf(`# Demo node %[1]s. To apply changes while the demo runs: backhand reload --config FILE
cluster = %[2]q

[node]
address   = "%[3]s:%[4]s"
name      = %[1]q
state_dir = %[5]q

[gossip]
%[6]s
accept = ["127.0.0.0/8"]
keys   = %[7]q

[[listen]]
address = "%[3]s:%[4]s"
clients = %[8]t
`, h.name, c.name, h.ip, c.port, c.stateDir(h), c.transportSettings(h), c.keyPath(), h.isFront)
	if h.isServer {
		text += fmt.Sprintf("\n[[serve]]\nfarm   = %q\norigin = \"http://%s\"\n", farmName, h.origin.addr)
	}
	if h.isFront {
		text += c.routes
	}
	return os.WriteFile(c.configPath(h), []byte(text), 0o600)
}

// loadConfig is config.Load for a simulated host, which has one CPU per slot on any machine.
func loadConfig(file string, registry *candidacy.Registry) (*config.Config, error) {
	env, err := config.System()
	if err != nil {
		return nil, err
	}
	env.CPUs = originSlots
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	cfg, err := config.Parse(file, text, env, registry, config.ForRun())
	if err == nil {
		cfg.Path, cfg.Warnings = file, nil // trusting loopback is intended here
	}
	return cfg, err
}

func (c *cluster) configPath(h *host) string { return filepath.Join(c.dir, h.name+".toml") }

func (c *cluster) stateDir(h *host) string { return filepath.Join(c.dir, h.name) }

func (c *cluster) keyPath() string { return filepath.Join(c.dir, "keys") }
