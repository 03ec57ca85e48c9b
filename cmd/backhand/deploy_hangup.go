package main

import (
	"io"
	"io/fs"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"time"
)

// The loss of an ssh connection causes SIGHUP if it has a terminal, and makes all further output
// fail. Once the command has started, neither may leave the host with half a release.

// surviveHangup protects this process, and protects its children from SIGHUP as nohup does. SIGPIPE
// is caught instead of ignored, because the command's own pipelines need it.
func surviveHangup() {
	signal.Ignore(syscall.SIGHUP)
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
}

// relayFlushTimeout limits the wait for a relay, whose input a daemon may keep open.
const relayFlushTimeout = time.Second

// relayOutput makes the output of cmd immune to the loss of its reader. Call flush after cmd.Wait.
func relayOutput(cmd *exec.Cmd) (flush func()) {
	var flushStdout, flushStderr func()
	isShared := os.SameFile(statWriter(cmd.Stdout), statWriter(cmd.Stderr))
	cmd.Stdout, flushStdout = startRelay(cmd.Stdout)
	if isShared {
		cmd.Stderr = cmd.Stdout // keeps the lines in order
		return flushStdout
	}
	cmd.Stderr, flushStderr = startRelay(cmd.Stderr)
	return func() { flushStdout(); flushStderr() }
}

// statWriter returns nil unless w is a file.
func statWriter(w io.Writer) (info fs.FileInfo) {
	if f, ok := w.(*os.File); ok {
		info, _ = f.Stat()
	}
	return info
}

// startRelay returns a pipe that is copied to w until that fails, and discarded from then on. The
// relay is a process in its own session, because the command's daemons may outlive deploy. If none
// is needed or none can be started, the result is w itself.
func startRelay(w io.Writer) (_ io.Writer, flush func()) {
	if info := statWriter(w); info == nil || info.Mode().IsRegular() {
		return w, func() {}
	}
	readEnd, writeEnd, err := os.Pipe()
	if err != nil {
		return w, func() {}
	}
	defer readEnd.Close()
	relay := exec.Command("/bin/sh", "-c", "command -p cat || command -p cat >/dev/null")
	relay.Stdin = readEnd
	relay.Stdout = w
	relay.Dir = "/"
	relay.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := relay.Start(); err != nil {
		_ = writeEnd.Close()
		return w, func() {}
	}
	ended := make(chan error, 1)
	go func() { ended <- relay.Wait() }()
	return writeEnd, func() {
		_ = writeEnd.Close()
		select {
		case <-ended:
		case <-time.After(relayFlushTimeout):
		}
	}
}
