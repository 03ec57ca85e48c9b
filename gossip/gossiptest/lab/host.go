//go:build linux

package lab

import (
	"context"
	"net/netip"
	"os/exec"
	"strconv"
	"syscall"
	"testing"
)

// Host is a simulated host in a Lab.
type Host struct {
	lab *Lab

	Number    int          // starts at 1
	Name      string       // such as "host1"
	Addr      netip.Addr   // address on the lab network
	Prefix    netip.Prefix // Addr with its prefix length
	Dev       string       // interface name, initially "eth0"
	Namespace string       // name for "ip netns"
}

// switchPort returns the name of the host's port on the bridge.
func (h *Host) switchPort() string { return "p" + strconv.Itoa(h.Number) }

// Command returns a command that runs a program on this host. Only the network is separate: files,
// processes and the hostname are shared with the machine.
func (h *Host) Command(ctx context.Context, name string, args ...string) *exec.Cmd {
	return exec.CommandContext(ctx, "ip", append([]string{"netns", "exec", h.Namespace, name}, args...)...)
}

// Start starts a program on this host, like the function [Start]. When a test ends, all of its
// programs in the lab are signaled together and then waited for.
func (h *Host) Start(t testing.TB, name string, args ...string) *Process {
	t.Helper()
	p := Start(t, h.Command(context.Background(), name, args...))
	h.lab.processesByTest[t] = append(h.lab.processesByTest[t], p)
	t.Cleanup(func() {
		for _, p := range h.lab.processesByTest[t] {
			p.terminate()
		}
	})
	return p
}

func newSessionAttr() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }
