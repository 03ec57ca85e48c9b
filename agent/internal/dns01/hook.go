package dns01

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"syscall"
)

type hook string

// NewHook returns a provider that runs "program present|cleanup NAME VALUE", as lego's exec
// provider does, with the zone in BACKHAND_DNS_ZONE.
func NewHook(program string) Provider { return hook(program) }

func (h hook) add(ctx context.Context, r Record) error    { return h.run(ctx, "present", r) }
func (h hook) remove(ctx context.Context, r Record) error { return h.run(ctx, "cleanup", r) }

func (h hook) remedy() string {
	return "run acme.dns.hook by hand as the agent's user to see its output, correct it, then reload"
}

// run discards the program's output, which may contain credentials that the agent does not know.
func (h hook) run(ctx context.Context, action string, r Record) error {
	cmd := exec.CommandContext(ctx, string(h), action, r.Name, r.Value)
	cmd.Env = append(os.Environ(), "BACKHAND_DNS_ZONE="+r.Zone)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	runtime.LockOSThread() // Pdeathsig is sent when the thread ends
	defer runtime.UnlockOSThread()
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("the hook failed: %w", err)
	}
	return nil
}
