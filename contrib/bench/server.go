package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"backhand/contrib/internal/proc"
	"backhand/contrib/internal/wait"
)

const (
	stopTimeout  = 5 * time.Second // from SIGTERM to SIGKILL
	readyTimeout = 10 * time.Second
	maxOpenFiles = 65536
)

// command is a program to start.
type command struct {
	argv []string
	env  []string // added to the inherited environment
}

// server is one or more processes that together serve addr, with CPU accounting.
type server struct {
	name           string
	addr           netip.AddrPort
	tls            bool
	clustered      bool
	compress       bool
	hosts          int    // as in subject
	outputPath     string // file for stdout and stderr
	account        cpuAccount
	children       []*proc.Process
	sessionLeaders []int
}

// startServer starts the commands in order and returns once /1k responds.
func (b *bench) startServer(ctx context.Context, sub subject, cores []int) (*server, error) {
	name := sub.name
	s := &server{name: name, addr: sub.addr, tls: sub.tls, clustered: sub.clustered, compress: sub.compress, hosts: sub.hosts, outputPath: filepath.Join(b.dir, name+".out")}
	s.account = procAccount{&s.sessionLeaders}
	if b.cpuacctDir != "" {
		var err error
		s.account, err = newCgroupAccount(b.cpuacctDir, name)
		if err != nil {
			return nil, err
		}
	}
	for _, c := range sub.commands {
		if err := s.start(b.executable, cores, max(1, sub.threads), c); err != nil {
			s.stop()
			return nil, err
		}
	}
	timeout := readyTimeout
	if sub.slow {
		timeout = slowTimeout
	}
	for i := range max(s.hosts, 1) {
		if err := s.host(i).waitReady(ctx, timeout); err != nil {
			s.stop()
			return nil, err
		}
	}
	return s, nil
}

// host returns a copy of s that sends its requests to host i.
func (s server) host(i int) *server {
	s.addr = hostAddr(s.addr, i)
	return &s
}

// hostAddr returns the address of host i, given that of host 0.
func hostAddr(first netip.AddrPort, i int) netip.AddrPort {
	ip := first.Addr().As4()
	ip[3] += byte(i)
	return netip.AddrPortFrom(netip.AddrFrom4(ip), first.Port())
}

func hostName(i int) string { return fmt.Sprint("host", i) }

func (s *server) start(self string, cores []int, threads int, c command) error {
	cmd := exec.Command(self, launchArgs(cores, s.account.cgroup(), c.argv...)...)
	cmd.Env = append(os.Environ(), append([]string{fmt.Sprint("GOMAXPROCS=", threads)}, c.env...)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	child, err := proc.Start(s.name, cmd, s.outputPath)
	if err != nil {
		return err
	}
	s.children = append(s.children, child)
	s.sessionLeaders = append(s.sessionLeaders, cmd.Process.Pid)
	return nil
}

// checkRunning returns an error if one of the server's commands has exited.
func (s *server) checkRunning() error {
	for _, c := range s.children {
		if err := c.CheckRunning(); err != nil {
			return err
		}
	}
	return nil
}

func (s *server) waitReady(ctx context.Context, timeout time.Duration) error {
	lastErr := errors.New("no request sent")
	for end := time.Now().Add(timeout); time.Now().Before(end); {
		if err := s.checkRunning(); err != nil {
			return err
		}
		var a response
		a, lastErr = s.fetch("/1k", 2*time.Second)
		if lastErr == nil && a.status == http.StatusOK {
			return nil
		}
		if lastErr == nil {
			lastErr = fmt.Errorf("status %d", a.status)
		}
		if wait.Sleep(ctx, 20*time.Millisecond) != nil {
			return ctx.Err()
		}
	}
	return fmt.Errorf("%s did not serve /1k at %v within %v: %w: %s", s.name, s.addr, timeout, lastErr, s.outputTail())
}

// outputTail returns the end of the output file, which all of the server's commands share.
func (s *server) outputTail() string { return s.children[0].OutputTail() }

// processID identifies a process even if its PID is reused.
type processID struct {
	pid        int
	startTicks uint64
}

// stop sends SIGTERM, then SIGKILL after stopTimeout. It reports false if it had to kill.
func (s *server) stop() (graceful bool) {
	defer s.account.close()
	known := map[processID]bool{}
	s.liveProcesses(known)
	for _, pid := range s.sessionLeaders {
		_ = syscall.Kill(-pid, syscall.SIGTERM)
	}
	for end := time.Now().Add(stopTimeout); time.Now().Before(end); {
		if len(s.liveProcesses(known)) == 0 {
			graceful = true
			break
		}
		time.Sleep(10 * time.Millisecond)
	}
	for _, w := range s.liveProcesses(known) {
		_ = syscall.Kill(w.pid, syscall.SIGKILL)
	}
	for _, c := range s.children {
		<-c.Exited
	}
	return graceful
}

// kill ends the server without a graceful shutdown.
func (s *server) kill() {
	for _, c := range s.children {
		_ = c.Cmd.Process.Kill()
	}
	s.stop()
}

// liveProcesses adds the server's current processes to known and returns those still running.
func (s *server) liveProcesses(known map[processID]bool) (list []processID) {
	pids, _ := s.account.pids()
	for _, pid := range slices.Concat(pids, s.sessionLeaders) {
		if st, err := proc.ReadStat(pid); err == nil && (slices.Contains(pids, pid) || st.Session == pid) {
			known[processID{pid, st.StartTicks}] = true
		}
	}
	for w := range known {
		if st, err := proc.ReadStat(w.pid); err == nil && st.StartTicks == w.startTicks && st.State != 'Z' {
			list = append(list, w)
		}
	}
	return list
}
