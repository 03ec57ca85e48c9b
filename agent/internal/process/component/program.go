package component

import (
	"context"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
)

// Program is a call of an operator's program, without a shell.
type Program struct {
	Path      string
	Args, Env []string
	Input     string
}

// Run runs the program and discards its output, which may contain credentials that the agent does
// not know. The end of ctx kills the program and its children.
func (p Program) Run(ctx context.Context) error {
	cmd := exec.CommandContext(ctx, p.Path, p.Args...)
	cmd.Env = p.Env
	if p.Input != "" {
		cmd.Stdin = strings.NewReader(p.Input)
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	runtime.LockOSThread() // Pdeathsig is sent when the thread ends
	defer runtime.UnlockOSThread()
	return cmd.Run()
}
