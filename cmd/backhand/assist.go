package main

import (
	"context"
	"errors"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/urfave/cli/v2"

	"backhand/agent/control"
	"backhand/cmd/backhand/internal/apply"
	"backhand/cmd/backhand/internal/remote"
	"backhand/cmd/backhand/internal/setup"
)

const sshHelp = "It reaches the other hosts with your own ssh and sudo, so run it without sudo. " +
	"At a terminal it asks for passwords; in a script it fails instead."

func assistCommand() *cli.Command {
	return &cli.Command{
		Name: "assist", Usage: "do one host's part of apply, deploy --all or rollback",
		Description: "Those commands start it on each host, and talk to it on its standard input. " +
			"Permission to run it with sudo amounts to root access.",
		Flags: agentClientFlags(), Action: noArgs(runAssist),
	}
}

func runAssist(c *cli.Context) error {
	stateDir, err := stateDirFromFlags(c)
	if err != nil {
		return err
	}
	stateDir, dirErr := filepath.Abs(stateDir)
	file, fileErr := filepath.Abs(c.String("config"))
	if err := errors.Join(dirErr, fileErr, os.Chdir("/")); err != nil {
		return err
	}
	surviveHangup()
	ctx, stop := signal.NotifyContext(c.Context, syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	return assist(ctx, file, stateDir, setup.System{ConfigPath: file}, os.Stdin, c.App.Writer)
}

// assist serves an operator until it is done or gone.
func assist(ctx context.Context, file, stateDir string, system apply.System, in io.Reader, out io.Writer) error {
	agent := control.NewClient(stateDir)
	server := remote.NewServer(agent)
	front := &apply.Front{ConfigPath: file, StateDir: stateDir, Agent: agent, System: system}
	front.Register(server)
	member := newReleaseHost(stateDir, nil)
	member.Register(server)
	server.Serve(ctx, in, out)
	return errors.Join(front.Close(ctx), member.Close())
}

// newSSH returns the way to the hosts' assistants, which use the same paths as this host.
func newSSH(c *cli.Context) (*remote.SSH, error) {
	s := &remote.SSH{Args: []string{"assist"}, Terminal: remote.FindTerminal(c.App.ErrWriter), IsOwner: os.Geteuid() == 0}
	for _, flag := range []string{"config", "state-dir"} {
		if !c.IsSet(flag) {
			continue
		}
		path, err := filepath.Abs(c.String(flag))
		if err != nil {
			return nil, err
		}
		s.Args = append(s.Args, "--"+flag, path)
		if info, err := os.Stat(path); err == nil && int(info.Sys().(*syscall.Stat_t).Uid) == os.Geteuid() {
			s.IsOwner = true
		}
	}
	return s, nil
}
