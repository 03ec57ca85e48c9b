package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"backhand/contrib/bench/load"
	"backhand/contrib/internal/proc"
	"backhand/contrib/internal/wait"
)

// lockstepConns is the number of requests in a round.
const lockstepConns = 16

// lockstep is a load whose order of events does not depend on the speed of the machine. Only one
// process runs at a time, until it has nothing left to do, while the others are stopped. So every
// round has the same batches, yields, failed reads and idle periods.
type lockstep struct {
	pids  []int // in the order in which a request reaches them
	conns []net.Conn
}

func newLockstep(addr netip.AddrPort, pids []int) (*lockstep, error) {
	l := &lockstep{pids: pids}
	for range lockstepConns {
		c, err := net.Dial("tcp", addr.String())
		if err != nil {
			l.close()
			return nil, err
		}
		l.conns = append(l.conns, c)
	}
	return l, nil
}

func (l *lockstep) close() {
	for _, c := range l.conns {
		c.Close()
	}
}

// run sends rounds of 1 KiB requests. The processes are running before and after it.
func (l *lockstep) run(ctx context.Context, rounds int) error {
	defer func() {
		for _, pid := range l.pids {
			_ = syscall.Kill(pid, syscall.SIGCONT)
		}
	}()
	for _, pid := range l.pids {
		if err := runUntilIdle(ctx, pid); err != nil {
			return err
		}
	}
	for range rounds {
		if err := l.runRound(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (l *lockstep) runRound(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, slowTimeout)
	defer cancel()
	request := load.Spec{Path: "/1k"}.Request()
	for _, c := range l.conns {
		if _, err := c.Write(request); err != nil {
			return err
		}
	}
	for _, c := range l.conns {
		// One pass usually serves all connections. A new upstream connection can take another.
		for !isReadable(c) {
			if err := l.runPass(ctx); err != nil {
				return err
			}
		}
		if err := readResponse(c); err != nil {
			return fmt.Errorf("%w: %w", errBadResponses, err)
		}
	}
	return nil
}

// runPass runs each process on the way to the origin and back.
func (l *lockstep) runPass(ctx context.Context) error {
	last := len(l.pids) - 1
	for i := range 2*last + 1 {
		if err := runUntilIdle(ctx, l.pids[min(i, 2*last-i)]); err != nil {
			return err
		}
	}
	return nil
}

// isReadable reports whether a read from c would return at once.
func isReadable(c net.Conn) bool {
	raw, err := c.(*net.TCPConn).SyscallConn()
	if err == nil {
		_ = raw.Control(func(fd uintptr) {
			_, _, err = syscall.Recvfrom(int(fd), make([]byte, 1), syscall.MSG_PEEK)
		})
	}
	return err != syscall.EAGAIN
}

func readResponse(c net.Conn) error {
	_ = c.SetReadDeadline(time.Now().Add(readyTimeout))
	res, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	n, err := io.Copy(io.Discard, res.Body)
	if err == nil && (res.StatusCode != http.StatusOK || n != 1<<10) {
		err = fmt.Errorf("status %d with %d bytes", res.StatusCode, n)
	}
	return err
}

// runUntilIdle continues a process, waits until all of its threads sleep, and stops it.
func runUntilIdle(ctx context.Context, pid int) error {
	if err := syscall.Kill(pid, syscall.SIGCONT); err != nil {
		return err
	}
	// Check twice, because a thread may wake another that the first check has already passed.
	if err := waitForThreads(ctx, pid, "SS"); err != nil {
		return err
	}
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		return err
	}
	return waitForThreads(ctx, pid, "T")
}

// waitForThreads waits until consecutive checks find all threads of a process in the given states.
func waitForThreads(ctx context.Context, pid int, states string) error {
	for rest := states; rest != ""; {
		files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid))
		var found []byte
		for _, file := range files {
			text, _ := os.ReadFile(file)
			if st, err := proc.ParseStat(text); err == nil {
				found = append(found, st.State)
			}
		}
		switch {
		case len(found) == 0:
			return fmt.Errorf("process %d exited", pid)
		case strings.Trim(string(found), rest[:1]) == "":
			rest = rest[1:]
		case wait.Sleep(ctx, 2*time.Millisecond) == nil:
			rest = states
		default:
			return fmt.Errorf("the threads of process %d are in the states %s: %w", pid, found, ctx.Err())
		}
	}
	return ctx.Err()
}
