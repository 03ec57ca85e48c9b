// Package upgrade lets the process of an agent start its successor, and the two talk.
//
//	predecessor                          successor
//	starts its own path anew      ───►   reads the file
//	judges                        ◄───   says what it has read, or why it cannot
//	falls silent, serves on       ───►   gets sockets and state, and starts
//	tells the service manager     ◄───   says that it serves
//	accepts no more               ───►   gets what programs have told the predecessor meanwhile
//
// Until it has heard that the successor serves, the predecessor can kill it and go on. Both accept from the same sockets for a
// moment, so no client waits. Each message is an [Handover]. The two are of different versions: what is said here may get more
// names, and those that it has keep their meaning.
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

// upgradeEnvVar is in the environment of a successor, which has the line to its predecessor as connFD.
const (
	upgradeEnvVar = "BACKHAND_UPGRADE"
	connFD        = 3
)

// ExecutablePath returns the path by which this program was started, with links left as they are: an installation may turn one. It is to
// be called before the file can have been replaced.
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

// Predecessor returns the line to the agent that has started this process, or nil if none has. It may be called once.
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

// Successor is a process that is to take over.
type Successor struct {
	*Conn
	process    *os.Process
	exited     chan struct{} // closed when it has, or if it is not ours to wait for
	exitStatus string        // it has ended, if that is known
}

// Start starts the program with the arguments, the environment and the output of this process.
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
	if s.Conn, err = newConn(fds[0]); err != nil {
		return nil, err
	}
	attr := &os.ProcAttr{Env: append(os.Environ(), upgradeEnvVar+"=1"), Files: []*os.File{os.Stdin, os.Stdout, os.Stderr, connFD: theirs}}
	if notifies {
		// systemd notices the end of its own children only, and this process may be there for hours yet.
		attr.Sys = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_PARENT}
	}
	if s.process, err = os.StartProcess(path, append([]string{path}, os.Args[1:]...), attr); err != nil {
		s.Close()
		return nil, fmt.Errorf("cannot start %s: %w", path, cmp.Or(errors.Unwrap(err), err))
	}
	go func() { // ends with either process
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

// PID returns the id of its process.
func (s *Successor) PID() int { return s.process.Pid }

// killTimeout is how long the end of a process that was killed is waited for.
const killTimeout = 2 * time.Second

// Kill ends it, waits until it has closed its sockets, and returns how it has ended if that is known.
func (s *Successor) Kill() (exitStatus string) {
	_ = s.process.Kill() // it may have ended by itself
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
