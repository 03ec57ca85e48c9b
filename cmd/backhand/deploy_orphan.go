package main

import (
	"bufio"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
)

// The command of a killed deploy keeps running. If the host returned to service meanwhile, the
// command could overwrite the release that it serves. So deploy records the process, and a later
// deploy or undrain looks for it. A lock would not do, because servers that the command starts
// would inherit it.

// deployProcessFile, in state_dir, has a line for the command or, after an interruption, for each
// of its processes: the process ID, the start time and the ID of deploy. A deployment of one farm
// adds a dot and the farm's name to the file's name.
const deployProcessFile = "deployment_process"

// orphanWait is how long a command may take to end before it is reported.
const orphanWait = 3 * time.Second

type processInfo struct {
	parent         int
	session, start string
}

// readProcess describes a running process. It returns the zero value if there is none.
func readProcess(pid int) processInfo {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return processInfo{}
	}
	stat, err := p.Stat()
	if err != nil || stat.State == "Z" {
		return processInfo{}
	}
	return processInfo{stat.PPID, strconv.Itoa(stat.Session), strconv.FormatUint(stat.Starttime, 10)}
}

// recordDeployProcesses writes deployProcessFile for descendants of this process.
func recordDeployProcesses(dir, farm string, pids []int) error {
	path := filepath.Join(dir, deployProcessFile)
	if farm != "" {
		path += "." + url.PathEscape(farm)
	}
	_ = os.Remove(path) // O_EXCL then keeps root from following a link of the agent's user
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return err
	}
	defer f.Close()
	var text []byte
	for _, pid := range pids {
		if start := readProcess(pid).start; start != "" {
			text = fmt.Appendln(text, pid, start, os.Getpid())
		}
	}
	_, err = f.Write(text)
	return err
}

// findOrphan returns the ID of a recorded process that has outlived its deploy, or else 0.
func findOrphan(dir string) (pid int) {
	pid = findOrphanInFile(filepath.Join(dir, deployProcessFile))
	entries, _ := os.ReadDir(dir)
	for _, entry := range entries {
		if pid == 0 && strings.HasPrefix(entry.Name(), deployProcessFile+".") {
			pid = findOrphanInFile(filepath.Join(dir, entry.Name()))
		}
	}
	return pid
}

func findOrphanInFile(path string) (pid int) {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if err != nil {
		return 0
	}
	defer f.Close()
	var start string
	var deployPID int
	for r := bufio.NewReader(io.LimitReader(f, 1<<20)); ; {
		if _, err := fmt.Fscan(r, &pid, &start, &deployPID); err != nil {
			return 0
		}
		if p := readProcess(pid); p.start == start && p.parent != deployPID {
			return pid
		}
	}
}

// checkNoOrphan returns an error if the command of a killed deploy is still running on this host.
func checkNoOrphan(dir string) error {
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
