package main

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"backhand/agent"
	"backhand/agent/config"
	"backhand/candidacy"
)

func runCommand() *cli.Command {
	return &cli.Command{
		Name: "run", Usage: "run the agent",
		Description: "Runs until SIGTERM or SIGINT, then shuts down gracefully: it notifies the " +
			"cluster, finishes the requests in flight and exits with 0. A second signal stops it " +
			"immediately. SIGHUP reloads the configuration; if that has errors, the agent keeps " +
			"the old one. SIGUSR1 reopens the access log.",
		Flags: []cli.Flag{configFlag(), jsonLogFlag(), logLevelFlag()},
		Action: noArgs(func(c *cli.Context) error {
			return runAgent(c, agent.Options{}, config.ForRun())
		}),
	}
}

func announceCommand() *cli.Command {
	return &cli.Command{
		Name: "announce", Usage: "run an agent that only reports this host's load and does not proxy",
		Description: "Use this on a host whose web server must stay on port 80. Set node.address " +
			"to the web server's own address. Load balancers then connect to it directly. " +
			"[[listen]] and [[route]] are ignored.",
		Flags: []cli.Flag{configFlag(), jsonLogFlag(), logLevelFlag()},
		Action: noArgs(func(c *cli.Context) error {
			return runAgent(c, agent.Options{Announce: true}, config.ForAnnounce())
		}),
	}
}

func jsonLogFlag() cli.Flag {
	return &cli.BoolFlag{Name: "json-log", Usage: "log as JSON, one event per line"}
}

func logLevelFlag() cli.Flag {
	return &cli.StringFlag{
		Name: "log-level", Usage: "log at `LEVEL` (debug, info, warn or error); overrides log.level",
	}
}

// runAgent runs an agent until a signal ends it.
func runAgent(c *cli.Context, opt agent.Options, purpose config.Option) (err error) {
	level := new(slog.LevelVar)
	if name := c.String("log-level"); name == "" {
		opt.LogLevel = level
	} else if level.UnmarshalText([]byte(name)) != nil {
		return usagef("--log-level is %q, want debug, info, warn or error", name)
	}
	signals := catchSignals()
	defer signals.release()
	if opt.Process, err = agent.ThisProcess(); err != nil {
		return err
	}
	defer func() {
		if err != nil {
			opt.Process.Failed(err)
		}
	}()
	file := c.String("config")
	opt.Registry = candidacy.Builtin()
	log, endLog := newQueuedLog(c.App.ErrWriter, c.Bool("json-log"), level)
	defer endLog()
	opt.Log = log
	opt.Version = version()
	opt.Load = func() (*config.Config, error) { return config.Load(file, opt.Registry, purpose, config.Lenient()) }
	opt.Notify = agent.Notify
	cfg, err := opt.Load()
	if err != nil {
		return err
	}
	if opt.Inherited, err = agent.Inherited(); err != nil {
		return err
	}
	a, err := agent.New(cfg, opt)
	if err != nil {
		return err
	}
	ctx, stop := untilSignal(c.Context, opt.Log)
	defer stop()
	defer signals.obey(a, opt.Log)()
	return a.Run(ctx)
}

// newLog returns a log for people, or for programs.
func newLog(w io.Writer, asJSON bool, level slog.Leveler) *slog.Logger {
	opts := &slog.HandlerOptions{Level: level}
	if asJSON {
		return slog.New(slog.NewJSONHandler(w, opts))
	}
	return slog.New(slog.NewTextHandler(w, opts))
}

// untilSignal returns a context that the first SIGTERM or SIGINT ends. The second one ends the program at once, whatever is
// still to be done. The function it returns ends that.
func untilSignal(parent context.Context, log *slog.Logger) (context.Context, func()) {
	ctx, cancel := context.WithCancel(parent)
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for s := range signals {
			if ctx.Err() != nil {
				os.Exit(128 + int(s.(syscall.Signal))) // as a shell says it of a program that a signal ended
			}
			log.Info("shutting down gracefully; a second signal stops immediately")
			cancel()
		}
	}()
	return ctx, func() {
		signal.Stop(signals)
		close(signals)
		<-ended
		cancel()
	}
}

// caught are the signals that must not end an agent, also while it starts. Each has a channel, so that a reload that takes its time
// loses no other.
type caught struct {
	reload, reopen chan os.Signal
	pipe           chan os.Signal // nobody reads our output any more: then writes fail, and requests go on
}

func catchSignals() caught {
	catch := func(s os.Signal) chan os.Signal {
		c := make(chan os.Signal, 1)
		signal.Notify(c, s)
		return c
	}
	return caught{catch(syscall.SIGHUP), catch(syscall.SIGUSR1), catch(syscall.SIGPIPE)}
}

func (c caught) release() {
	signal.Stop(c.reload)
	signal.Stop(c.reopen)
	signal.Stop(c.pipe)
}

// obey reloads on SIGHUP and reopens the log on SIGUSR1, for an agent that is about to run. The function it returns ends that.
func (c caught) obey(a *agent.Agent, log *slog.Logger) (stop func()) {
	var wg sync.WaitGroup
	wg.Go(func() {
		for range c.reload {
			err := a.Reload()
			for errors.Is(err, agent.ErrStarting) {
				time.Sleep(10 * time.Millisecond)
				err = a.Reload()
			}
			if err != nil {
				log.Error("reload failed; keeping the old configuration", "err", err)
			}
		}
	})
	wg.Go(func() {
		for range c.reopen {
			a.ReopenLogs()
		}
	})
	return func() {
		c.release()
		close(c.reload)
		close(c.reopen)
		wg.Wait()
	}
}
