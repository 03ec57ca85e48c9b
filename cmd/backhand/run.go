package main

import (
	"log/slog"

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
			"to the web server's own address. Fronts then connect to it directly. " +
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

func runAgent(c *cli.Context, opt agent.Options, purpose config.Option) (err error) {
	level := new(slog.LevelVar)
	if name := c.String("log-level"); name == "" {
		opt.LogLevel = level
	} else if level.UnmarshalText([]byte(name)) != nil {
		return usagef("--log-level is %q, want debug, info, warn or error", name)
	}
	signals := catchSignals()
	defer signals.stop()
	opt.Process, err = agent.ThisProcess()
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			opt.Process.Failed(err)
		}
	}()
	file := c.String("config")
	opt.Registry = candidacy.Builtin()
	log, endLog := newQueuedLogger(c.App.ErrWriter, c.Bool("json-log"), level)
	defer endLog()
	opt.Log = log
	opt.Version = version()
	opt.Load = func() (*config.Config, error) { return config.Load(file, opt.Registry, purpose, config.Lenient()) }
	opt.Notify = agent.Notify
	cfg, err := opt.Load()
	if err != nil {
		return err
	}
	opt.Inherited, err = agent.Inherited()
	if err != nil {
		return err
	}
	a, err := agent.New(cfg, opt)
	if err != nil {
		return err
	}
	ctx, stop := shutdownContext(c.Context, opt.Log)
	defer stop()
	defer signals.handle(a, opt.Log)()
	return a.Run(ctx)
}
