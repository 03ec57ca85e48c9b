package upgrade

import (
	"errors"
	"io/fs"
	"maps"
	"sync"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// Retired counts the requests of the processes that upgrades have replaced and that still run. The
// zero value is ready and safe for concurrent use.
type Retired struct {
	mu       sync.Mutex
	requests map[int]int // by process ID
}

// Record stores the number of requests that a process has in flight.
func (r *Retired) Record(pid, requests int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.requests == nil {
		r.requests = map[int]int{}
	}
	if pid > 0 {
		r.requests[pid] = max(requests, 0)
	}
}

// Requests returns the number of requests by process ID, and forgets processes that have exited.
func (r *Retired) Requests() map[int]int {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.requests, func(pid, _ int) bool { return HasExited(pid) })
	return maps.Clone(r.requests)
}

// HasExited reports whether a process is gone, or is a zombie that its parent has not reaped.
func HasExited(pid int) bool {
	p, err := procfs.NewProc(pid)
	if err != nil { // /proc may hide it
		return errors.Is(unix.Kill(pid, 0), unix.ESRCH)
	}
	stat, err := p.Stat()
	return errors.Is(err, fs.ErrNotExist) || stat.State == "Z"
}

// CreatorPID returns the ID of the process that created the connection, which is the old process,
// or 0 if it is unknown.
func (c *Conn) CreatorPID() (pid int) {
	if raw, err := c.conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			if cred, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED); err == nil {
				pid = int(cred.Pid)
			}
		})
	}
	return pid
}
