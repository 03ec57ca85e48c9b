package main

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"syscall"
)

// launchCommand is the subcommand that execs a program pinned to cores, in a cgroup, and set to
// exit with the benchmark. Its arguments are the cores in JSON, a cgroup (or "") and the command.
const launchCommand = "launch"

func launchArgs(cores []int, cgroup string, argv ...string) []string {
	list, _ := json.Marshal(cores) // never fails
	return append([]string{launchCommand, string(list), cgroup}, argv...)
}

func launch(args []string) error {
	if len(args) < 3 {
		return fmt.Errorf("%s: want cores, a cgroup and a command", launchCommand)
	}
	runtime.LockOSThread() // the exec'd program inherits this thread's settings
	var cores []int
	if err := json.Unmarshal([]byte(args[0]), &cores); err != nil {
		return err
	}
	if err := pinThread(0, cores...); err != nil {
		return err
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
