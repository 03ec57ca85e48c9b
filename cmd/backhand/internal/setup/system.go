package setup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"backhand/agent/config"
)

// System does for 'backhand apply' what setup does on the first host.
type System struct{ ConfigPath string }

// OwnDirs returns the directory with the copies of certbot's certificates, if this host renews them.
func (System) OwnDirs() []string {
	if !usesCertbot() {
		return nil
	}
	return []string{certificateDirName}
}

func usesCertbot() bool {
	_, err := os.Stat(filepath.Join(certbotDir, deployHookFile))
	return err == nil
}

// PrepareOrigin edits a local nginx or Apache. A new host or site needs that before it gets requests,
// or strangers could open its local pages.
func (s System) PrepareOrigin(ctx context.Context, serve config.Serve) error {
	if e, _ := planOriginEdit(ctx, serve, audience{}); e == nil {
		return nil
	}
	self, err := os.Executable()
	if err == nil {
		_, err = runCommand(ctx, self, "setup", "--config", s.ConfigPath, "--origin", serve.Origin.String(), "--farm", serve.Farm)
	}
	if err != nil {
		return fmt.Errorf("cannot let the web server at %v pass on the visitor: %w", serve.Origin, err)
	}
	return nil
}

// Enable enables and starts a service.
func (System) Enable(ctx context.Context, service string) error {
	if !isSystemdRunning() {
		return errors.ErrUnsupported
	}
	return runSystemctl(ctx, "enable", "--now", service)
}

// Disable disables and stops a service.
func (System) Disable(ctx context.Context, service string) error {
	return runSystemctl(ctx, "disable", "--now", service)
}
