// Package upgrade starts the new process of a live upgrade and connects the old one to it.
//
//	old process (predecessor)            new process (successor)
//	executes its own path         ───►   reads the configuration
//	validates the offer           ◄───   sends a summary of it, or an error
//	stops gossip, keeps serving   ───►   receives sockets and state, and starts
//	notifies the service manager  ◄───   reports that it is serving
//	stops accepting               ───►   receives the API updates made meanwhile
//
// Until the new process reports that it is serving, the old one can kill it and resume. Both
// briefly accept from the same sockets, so no client waits. Each message is a [Handover]. The
// processes run different versions, so names may be added to messages but must keep their meaning.
package upgrade

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// upgradeEnvVar is set for the new process, which inherits the connection as connFD.
const (
	upgradeEnvVar = "BACKHAND_UPGRADE"
	connFD        = 3
)

// ExecutablePath returns the path by which this binary was started. Symbolic links are not
// resolved, since an installer may retarget one. Call it before the binary can have been replaced.
func ExecutablePath() (string, error) {
	running, err := os.Executable()
	if err != nil {
		return "", err
	}
	if named, err := exec.LookPath(os.Args[0]); err == nil && sameFile(named, running) {
		return filepath.Abs(named)
	}
	return running, nil
}

func sameFile(a, b string) bool {
	x, errX := os.Stat(a)
	y, errY := os.Stat(b)
	return errX == nil && errY == nil && os.SameFile(x, y)
}

// Predecessor returns the connection to the old process, or nil if no upgrade started this one. It
// may be called only once.
func Predecessor() (*Conn, error) {
	if os.Getenv(upgradeEnvVar) == "" {
		return nil, nil
	}
	_ = os.Unsetenv(upgradeEnvVar)
	conn, err := newConn(connFD)
	if err != nil {
		return nil, fmt.Errorf("%s is set, but this process was not started by an agent: unset it (%w)",
			upgradeEnvVar, err)
	}
	return conn, nil
}

// Successor is the new process of an upgrade.
type Successor struct {
	*Conn
	process    *os.Process
	exited     chan struct{} // closed on exit, or at once if it is not our child
	exitStatus string        // empty if unknown
}

// Start runs the binary at path with this process's arguments, environment and standard files.
func Start(path string) (*Successor, error) {
	notifies := os.Getenv("NOTIFY_SOCKET") != ""
	switch {
	case os.Getpid() == 1:
		return nil, errors.New("the agent is PID 1, so its container would stop when it exits: " +
			"replace the container instead")
	case !notifies && os.Getenv("SYSTEMD_EXEC_PID") == strconv.Itoa(os.Getpid()):
		return nil, errors.New("systemd would stop the service when this process exits: " +
			"set Type=notify in the unit and restart it once")
	}
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, os.NewSyscallError("socketpair", err)
	}
	theirs := os.NewFile(uintptr(fds[1]), "line")
	defer theirs.Close()
	s := &Successor{exited: make(chan struct{})}
	s.Conn, err = newConn(fds[0])
	if err != nil {
		return nil, err
	}
	attr := &os.ProcAttr{Env: append(os.Environ(), upgradeEnvVar+"=1"), Files: []*os.File{os.Stdin, os.Stdout, os.Stderr, connFD: theirs}}
	if notifies {
		// systemd sees only its own children exit, and this process may stay for hours.
		attr.Sys = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_PARENT}
	}
	s.process, err = os.StartProcess(path, append([]string{path}, os.Args[1:]...), attr)
	if err != nil {
		s.Close()
		return nil, fmt.Errorf("cannot start %s: %w", path, cmp.Or(errors.Unwrap(err), err))
	}
	go func() { // runs until either process exits
		defer close(s.exited)
		if notifies {
			return
		}
		if state, err := s.process.Wait(); err == nil {
			s.exitStatus = state.String()
		}
	}()
	return s, nil
}

// PID returns the process ID.
func (s *Successor) PID() int { return s.process.Pid }

// killTimeout limits the wait for a killed process to exit.
const killTimeout = 2 * time.Second

// Kill kills the process, waits until its sockets are closed, and returns its exit status if known.
func (s *Successor) Kill() (exitStatus string) {
	_ = s.process.Kill() // it may have exited already
	_ = s.process.WithHandle(func(pidfd uintptr) {
		for err := error(unix.EINTR); errors.Is(err, unix.EINTR); {
			_, err = unix.Poll([]unix.PollFd{{Fd: int32(pidfd), Events: unix.POLLIN}}, int(killTimeout.Milliseconds()))
		}
	})
	s.Close()
	select {
	case <-s.exited:
		return s.exitStatus
	case <-time.After(killTimeout):
		return ""
	}
}
