package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"syscall"
)

// launchCommand is the subcommand that execs a program pinned to a core, in a cgroup, and set to
// exit with the benchmark. Its arguments are CORE, CGROUP (or "") and the command.
const launchCommand = "launch"

// anyCore leaves a program on the cores that the benchmark may use.
const anyCore = -1

func launch(args []string) error {
	if len(args) < 3 {
		return fmt.Errorf("%s: want a core, a cgroup and a command", launchCommand)
	}
	runtime.LockOSThread() // the exec'd program inherits this thread's settings
	core, err := strconv.Atoi(args[0])
	if err != nil {
		return err
	}
	if core != anyCore {
		if err := pinThread(0, core); err != nil {
			return err
		}
	}
	if group := args[1]; group != "" {
		if err := os.WriteFile(filepath.Join(group, "cgroup.procs"), []byte(strconv.Itoa(os.Getpid())), 0); err != nil {
			return err
		}
	}
	const prSetPdeathsig = 1
	if _, _, e := syscall.RawSyscall(syscall.SYS_PRCTL, prSetPdeathsig, uintptr(syscall.SIGTERM), 0); e != 0 {
		return fmt.Errorf("prctl: %w", e)
	}
	raiseFileLimit(maxOpenFiles)
	path, err := exec.LookPath(args[2])
	if err != nil {
		return err
	}
	return fmt.Errorf("%s: %w", path, syscall.Exec(path, args[2:], os.Environ()))
}
