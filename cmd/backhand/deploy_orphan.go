package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"
)

// The command of a killed deploy keeps running. If the host returned to service meanwhile, the
// command could overwrite the release that it serves. So deploy records the process, and a later
// deploy or undrain looks for it. A lock would not do, because servers that the command starts
// would inherit it.

// deployProcessFile, in state_dir, has the command's process ID, start time and parent.
const deployProcessFile = "deployment_process"

// orphanWait is how long a command may take to end before it is reported.
const orphanWait = 3 * time.Second

// readProcess returns the parent and start time of a running process. Both are "" if there is none.
func readProcess(pid int) (parent, start string) {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:])) // after the name
	if len(fields) < 20 || fields[0] == "Z" {
		return "", ""
	}
	return fields[1], fields[19]
}

// recordDeployProcess writes deployProcessFile for a child of this process.
func recordDeployProcess(dir string, pid int) error {
	path := filepath.Join(dir, deployProcessFile)
	_ = os.Remove(path) // O_EXCL then keeps root from following a link of the agent's user
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return err
	}
	defer f.Close()
	_, start := readProcess(pid)
	_, err = fmt.Fprintln(f, pid, start, os.Getpid())
	return err
}

// findOrphan returns the ID of the recorded process if it has outlived its deploy, or else 0.
func findOrphan(dir string) (pid int) {
	f, err := os.OpenFile(filepath.Join(dir, deployProcessFile), os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if err != nil {
		return 0
	}
	defer f.Close()
	var start string
	var deployPID int
	if _, err := fmt.Fscan(io.LimitReader(f, 100), &pid, &start, &deployPID); err != nil {
		return 0
	}
	if parent, started := readProcess(pid); started != start || parent == strconv.Itoa(deployPID) {
		return 0
	}
	return pid
}

// checkNoOrphan returns an error if the command of a killed deploy is still running on this host.
func checkNoOrphan(c *cli.Context) error {
	dir, err := stateDirFromFlags(c)
	if err != nil {
		return err
	}
	for began := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		pid := findOrphan(dir)
		if pid == 0 {
			return nil
		}
		if time.Since(began) > orphanWait {
			return fmt.Errorf("the command of an interrupted deployment is still running as "+
				"process %d: wait for it or end it, and try again", pid)
		}
	}
}
