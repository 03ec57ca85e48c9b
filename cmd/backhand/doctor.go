package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"backhand/agent"
	"backhand/agent/config"
	"backhand/agent/control"
	"backhand/candidacy"
	"backhand/cmd/backhand/internal/setup"
	"backhand/gossip/doctor"
	"backhand/gossip/finding"
	"backhand/gossip/text/document"
	"backhand/gossip/text/human"
	"backhand/status"
)

// By default, doctor listens for the longer of defaultListenDuration and defaultListenBeats beats.
const (
	defaultListenDuration = 5 * time.Second
	minListenDuration     = 500 * time.Millisecond
	maxListenDuration     = 10 * time.Minute
	defaultListenBeats    = 3
)

func doctorCommand() *cli.Command {
	return &cli.Command{
		Name: "doctor", Usage: "diagnose why heartbeats or a request fail, and suggest fixes",
		ArgsUsage: "[URL]",
		Description: "Without a URL, sends and receives beats for a few seconds and queries the peers " +
			"that it finds. Prints one line for each step on the path of a beat: ok, FAIL, note, or " +
			"skipped if the step depends on one that failed. It works whether or not the local " +
			"agent is running. As root it also shows which process holds a port and which " +
			"packets a firewall drops. A running agent also contacts the site's published " +
			"addresses. With DNS failover, it tests the provider's " +
			"credentials, and changes no address record.\n\n" +
			"With a URL, sends a real GET request instead and follows its redirects. Prints one line " +
			"for each step: DNS, connection, TLS, certificate, the route and member that the local " +
			"agent used, and the response. Any final status other than 2xx fails. Credentials in " +
			"the URL are sent only to its host.\n\n" +
			"Exit codes: 0 no check failed; 1 a check failed; 2 configuration error.",
		Flags: agentClientFlags(
			&cli.DurationFlag{
				Name:  "for",
				Usage: "listen for `DURATION`", DefaultText: "5s, or three intervals if that is longer",
			},
			&cli.BoolFlag{Name: "notify", Usage: "only make the agent send a test notification"},
			&cli.StringFlag{
				Name:  "resolve",
				Usage: "connect to this IP `ADDRESS` instead of looking up the URL's host",
			},
			&cli.StringFlag{Name: "ca", Usage: "also trust the CA certificates in `FILE` for the URL"},
			&cli.DurationFlag{
				Name: "timeout", Value: 10 * time.Second,
				Usage: "fail a step of the request after `DURATION`",
			},
			jsonFlag(),
		),
		Action: withArgs(0, 1, runDoctor),
	}
}

func runDoctor(c *cli.Context) error {
	if c.Bool("notify") {
		return runNotifyTest(c)
	}
	if c.Args().Present() {
		return runURLDoctor(c)
	}
	for _, name := range []string{"resolve", "ca", "timeout"} {
		if c.IsSet(name) {
			return usagef("doctor: --%s needs a URL", name)
		}
	}
	if d := c.Duration("for"); c.IsSet("for") && (d < minListenDuration || d > maxListenDuration) {
		return usagef("doctor: --for is %v, want a duration from %v to %v",
			human.FormatDuration(d), minListenDuration, human.FormatDuration(maxListenDuration))
	}
	facts, configErrs, err := gatherDoctorFacts(c)
	if err != nil {
		return err
	}
	return printDoctorReport(c, doctor.Judge(facts), configErrs)
}

func runNotifyTest(c *cli.Context) error {
	if c.Args().Present() {
		return usagef("doctor: --notify takes no URL")
	}
	client, err := agentClientFromFlags(c)
	if err != nil {
		return err
	}
	result := doctor.Result{Check: "notify", State: doctor.OK, Text: "the agent has sent a test message"}
	report := &doctor.Report{Verdict: "Check that the message has arrived."}
	if err := client.SendTestNotification(c.Context); err != nil {
		result.State, result.Text = doctor.Fail, err.Error()
		report.Failed, report.Verdict = 1, "No message was sent."
	}
	report.Checks = []doctor.Result{result}
	return printDoctorReport(c, report, nil)
}

// printDoctorReport prints the report. It returns configErrs, or else an error if a check failed.
func printDoctorReport(c *cli.Context, report *doctor.Report, configErrs error) (err error) {
	if c.Bool("json") {
		err = printJSON(c.App.Writer, report)
	} else {
		err = report.WriteText(c.App.Writer)
	}
	switch {
	case err != nil:
		return err
	case configErrs != nil:
		return configErrs
	case report.Failed == 1:
		return errors.New("doctor: a check failed")
	case report.Failed > 1:
		return fmt.Errorf("doctor: %d checks failed", report.Failed)
	}
	return nil
}

// gatherDoctorFacts probes the network. For an invalid configuration, it only records the errors.
func gatherDoctorFacts(c *cli.Context) (facts *doctor.Facts, configErrs, err error) {
	file := c.String("config")
	cfg, err := config.Load(file, candidacy.Builtin())
	if list, ok := errors.AsType[*document.Errors](err); ok {
		facts = &doctor.Facts{File: file}
		for _, m := range *list {
			facts.Mistakes = append(facts.Mistakes, m.String())
		}
		return facts, list, nil
	}
	if err != nil {
		return nil, nil, err
	}
	client, err := agentClientFromFlags(c)
	if err != nil {
		return nil, nil, err
	}
	opt, err := doctorOptions(c, cfg, client)
	if err != nil {
		return nil, nil, err
	}
	conf := doctorConfig(cfg)
	conf.File = file
	conf.Sealing = opt.Keys.Sealing()
	conf.Held = opt.Keys.Held()
	if supportsEscapeCodes(c.App.ErrWriter) {
		fmt.Fprintf(c.App.ErrWriter, "listening for %v ...", opt.For)
		defer fmt.Fprint(c.App.ErrWriter, "\r\x1b[K")
	}
	err = runInterruptible(c.Context, func(ctx context.Context) (err error) {
		facts, err = doctor.Examine(ctx, conf, opt)
		if err == nil {
			facts.Extra = slices.Concat(agent.CheckDNSFailover(ctx, client, cfg), setup.CheckWebServers(ctx, cfg), suggestCheckIntervals(cfg))
		}
		return err
	})
	return facts, nil, err
}

// suggestCheckIntervals returns a note for each origin that renders its home page for every beat.
func suggestCheckIntervals(cfg *config.Config) (notes []doctor.Result) {
	for _, s := range cfg.Serve {
		if s.Check == "/" && s.CheckInterval == 0 {
			notes = append(notes, doctor.Result{
				Check: "check", State: doctor.Note,
				Text: fmt.Sprintf("the health check of farm %q requests the home page %d times a day",
					s.Farm, 24*time.Hour/cfg.Gossip.Interval),
				Do: `add check_interval = "30s" to its [[serve]]; a failed request still causes a check at once`,
			})
		}
	}
	return notes
}

// doctorOptions returns the duration, the keys and the callbacks that query the local agent.
func doctorOptions(c *cli.Context, cfg *config.Config, client *control.Client) (opt doctor.Options, err error) {
	opt = doctor.Options{For: c.Duration("for"), Page: cfg.Status.Path, TLS: peerTLSConfig(cfg.Node.Identity)}
	opt.AgentTLS = cfg.Gossip.TLS
	if !c.IsSet("for") {
		opt.For = min(max(defaultListenDuration, defaultListenBeats*cfg.Gossip.Interval), maxListenDuration)
	}
	opt.Keys, err = cfg.Keyring()
	if err != nil {
		return opt, err
	}
	opt.Agent = func(ctx context.Context) (*doctor.Agent, error) {
		v, err := client.View(ctx)
		if err != nil {
			return nil, err
		}
		return doctorAgentFromView(&v), nil
	}
	opt.Try = func(ctx context.Context) (all []doctor.Trial, err error) {
		trials, err := client.RunChecks(ctx)
		for _, t := range trials {
			all = append(all, doctor.Trial(t))
		}
		return all, err
	}
	return opt, nil
}

func doctorConfig(cfg *config.Config) doctor.Config {
	g := &cfg.Gossip
	conf := doctor.Config{
		Hash: fmt.Sprintf("%016x", cfg.Hash), Cluster: cfg.Cluster, Name: cfg.Node.Name, Address: cfg.Node.Address,
		TLS: cfg.Node.TLS, Send: g.Send, Peers: g.Peers, Listen: g.Listen, Accept: g.Accept, Interface: g.Interface,
		Source: g.Source, Interval: g.Interval,
	}
	if m := g.Memberlist; m != nil {
		conf.Members = true
		conf.Seeds = m.Join
		conf.Advertise = m.Advertise
	}
	return conf
}

// peerTLSConfig returns the settings for verifying HTTPS peers, or nil to use the defaults.
func peerTLSConfig(id config.Identity) *tls.Config {
	if id.Roots == nil && id.ServerName == "" {
		return nil
	}
	return &tls.Config{RootCAs: id.Roots, ServerName: id.ServerName, MinVersion: tls.VersionTLS12}
}

// doctorAgentFromView extracts the data that package doctor needs from an agent's status view.
func doctorAgentFromView(v *status.View) *doctor.Agent {
	a := &doctor.Agent{
		ID: v.Agent.ID, Name: v.Agent.Name, Cluster: v.Cluster, State: string(v.Agent.State), ConfigHash: v.Agent.ConfigHash,
		Uptime: secondsToDuration(v.Agent.Uptime), Sent: v.Beats.Sent,
	}
	for _, c := range v.Beats.Rejected {
		a.Rejected = append(a.Rejected, doctor.Count{Name: c.Name, N: c.N})
	}
	for _, f := range v.Findings {
		a.Doubles = a.Doubles || f.Kind == finding.Clone.Name || f.Kind == finding.Name.Name
		if !finding.ByName(f.Kind).IsInformation {
			a.Findings = append(a.Findings, f.Text)
		}
	}
	seen := map[string]bool{}
	for i := range v.Rows {
		r := &v.Rows[i]
		if r.ID == "" || r.Self || r.Untrusted || r.Host == nil || seen[r.ID] {
			continue // not a peer agent, or a node already seen in another farm
		}
		seen[r.ID] = true
		k := doctor.Known{
			ID: r.ID, Name: r.Name, Age: secondsToDuration(r.Host.Age), Interval: secondsToDuration(r.Host.Interval), Direct: r.Direct,
			Left: r.State == status.Left || r.State == status.Leaving,
		}
		var address string
		address, k.TLS = strings.CutPrefix(r.Address, "https://")
		k.Addr, _ = netip.ParseAddrPort(address) // zero if the node has no address
		a.Nodes = append(a.Nodes, k)
	}
	return a
}

// secondsToDuration converts s, which is always finite in a status view, and clamps the result.
func secondsToDuration(s float64) time.Duration {
	const limit = 1e9 // 30 years
	return time.Duration(min(max(s, 0), limit) * float64(time.Second))
}
