package main

import (
	"cmp"
	"fmt"
	"os"
	"os/user"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/urfave/cli/v2"

	"backhand/agent/control"
	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

const nodeArgumentHelp = "NODE is a name, address or id, and defaults to this host. Another node " +
	"accepts the command only if keys are enforced and its node.obey lists the command."

func drainCommand() *cli.Command {
	return &cli.Command{
		Name:  "drain",
		Usage: "stop sending new requests to a node (connection draining)", ArgsUsage: "[NODE]",
		Description: "All fronts stop choosing the node. It gives up its shared addresses " +
			"and, with DNS failover, its address records. It " +
			"is not ready, but serves any requests that still arrive. Use 'backhand " +
			"undrain' to put it back in service.\n\n" + nodeArgumentHelp,
		Flags: agentClientFlags(
			reasonFlag(),
			&cli.BoolFlag{Name: "force", Usage: "take out even the last working member of a farm, or the last front"},
			&cli.BoolFlag{
				Name: "wait", Aliases: []string{"w"},
				Usage: "wait until the node has no requests and, with DNS failover, until caches expire",
			},
			&cli.BoolFlag{
				Name:  "for-reboot",
				Usage: "wait until all other hosts are in service, drain as with --wait, and undrain after the next boot",
			},
			waitTimeoutFlag(),
		),
		Action: withArgs(0, 1, func(c *cli.Context) error {
			if c.Bool("for-reboot") {
				return drainForReboot(c)
			}
			return runDrainOrUndrain(c, "draining: fronts no longer choose %s\n")
		}),
	}
}

func undrainCommand() *cli.Command {
	return &cli.Command{
		Name:  "undrain",
		Usage: "put a draining node back in service", ArgsUsage: "[NODE]", Description: nodeArgumentHelp,
		Flags: agentClientFlags(
			reasonFlag(),
			&cli.BoolFlag{
				Name: "wait", Aliases: []string{"w"},
				Usage: "wait until the node's web servers pass their health checks, and it is back in DNS",
			},
			&cli.BoolFlag{Name: "for-reboot", Usage: "end only a drain by 'drain --for-reboot', because the reboot was refused"},
			waitTimeoutFlag(),
		),
		Action: withArgs(0, 1, func(c *cli.Context) error {
			if c.Bool("for-reboot") {
				if err := requireRebootDrain(c); err != nil {
					return err
				}
			}
			return runDrainOrUndrain(c, "up: fronts can choose %s again\n")
		}),
	}
}

func waitTimeoutFlag() cli.Flag {
	return &cli.DurationFlag{
		Name: "timeout", Value: 10 * time.Minute,
		Usage: "stop waiting after `DURATION` and exit with 1; 0s waits forever",
	}
}

func reasonFlag() cli.Flag {
	return &cli.StringFlag{
		Name: "reason", Aliases: []string{"r"},
		Usage: fmt.Sprintf("record `TEXT` as the reason, at most %d bytes", node.MaxWhy),
	}
}

func validateReasonFlag(c *cli.Context) error {
	switch reason := c.String("reason"); {
	case len(reason) > node.MaxWhy:
		return usagef("%s: --reason has %d bytes, want at most %d", c.Command.Name, len(reason), node.MaxWhy)
	case !utf8.ValidString(reason) || strings.ContainsFunc(reason, unicode.IsControl):
		return usagef("%s: --reason is %q, want text without control characters", c.Command.Name, reason)
	}
	return nil
}

func runDrainOrUndrain(c *cli.Context, successFormat string) error {
	name := c.Args().First()
	switch {
	case c.Args().Present() && name == "": // an unset shell variable must not drain this host
		return usagef("%s: the node name is empty", c.Command.Name)
	case c.IsSet("timeout") && !c.Bool("wait"):
		return usagef("%s: --timeout requires --wait", c.Command.Name)
	}
	if err := validateReasonFlag(c); err != nil {
		return err
	}
	a, err := agentClientFromFlags(c)
	if err != nil {
		return err
	}
	undrain := c.Command.Name == "undrain"
	s, err := sendNodeCommand(c, a, name, c.Command.Name)
	if err != nil {
		return err
	}
	began := time.Now()
	if undrain && c.Bool("wait") {
		if err := waitUntilHealthy(c, a, s); err != nil {
			return err
		}
		if _, err := waitForDNS(c, a, s.ID, node.Up, began); err != nil {
			return err
		}
	} else if undrain && s.Unhealthy != "" {
		fmt.Fprintf(c.App.ErrWriter, "backhand: warning: %s gets no requests until it is healthy "+
			"(%s); --wait waits for that\n", s.Name, s.Unhealthy)
	}
	fmt.Fprintf(c.App.Writer, successFormat, cmp.Or(human.Printable(name), "this node"))
	if undrain || !c.Bool("wait") {
		return nil
	}
	hasLeftDNS, err := waitForDNS(c, a, s.ID, node.Draining, began)
	if err != nil {
		return err
	}
	return waitUntilIdle(c, a, s, began, began, hasLeftDNS)
}

// isLocalNode reports whether a NODE argument means this host.
func isLocalNode(c *cli.Context, a *control.Client, name string) bool {
	if name == "" {
		return true
	}
	named, namedErr := a.Command(c.Context, control.Command{Node: name})
	self, selfErr := a.Command(c.Context, control.Command{})
	return namedErr == nil && selfErr == nil && named.ID == self.ID
}

// sendNodeCommand drains or undrains the named node. An empty name means this host, which needs no
// --force if it is the only member of its farm: shutdown scripts of single servers rely on that.
func sendNodeCommand(c *cli.Context, a *control.Client, name, action string) (control.NodeStatus, error) {
	if action == "undrain" && isLocalNode(c, a, name) {
		dir, err := stateDirFromFlags(c)
		if err == nil {
			err = checkNoOrphan(dir)
		}
		if err != nil {
			return control.NodeStatus{}, err
		}
	}
	s, err := a.Command(c.Context, control.Command{
		Node: name, Do: action, Reason: c.String("reason"), User: currentUserName(),
		Force: name == "" || c.Bool("force"), OnlyIfSole: !c.Bool("force"),
	})
	for _, farm := range s.LastOf {
		fmt.Fprintf(c.App.ErrWriter, "backhand: warning: no member of farm %s accepts requests "+
			"now\n", human.Printable(farm))
	}
	printNodeWarnings(c, s)
	return s, err
}

func printNodeWarnings(c *cli.Context, s control.NodeStatus) {
	for _, warning := range s.Warnings {
		fmt.Fprintln(c.App.ErrWriter, "backhand: warning:", human.Printable(warning))
	}
}

func currentUserName() string {
	name := strconv.Itoa(os.Getuid())
	if u, err := user.Current(); err == nil {
		name = u.Username
	}
	return cmp.Or(os.Getenv("SUDO_USER"), name)
}

// waitForDNS polls until DNS failover has followed the node's new state. It reports whether records
// have changed.
func waitForDNS(c *cli.Context, a *control.Client, id string, want node.State, began time.Time) (changed bool, _ error) {
	var lastReport time.Time
	for limit := c.Duration("timeout"); ; time.Sleep(500 * time.Millisecond) {
		s, err := a.Command(c.Context, control.Command{Node: id, DNS: true})
		switch hasWaited := !lastReport.IsZero(); {
		case err != nil:
			return false, err
		case hasWaited && s.State != want.String():
			return false, fmt.Errorf("stopped waiting because %s is now %s; see 'backhand status'", s.Name, s.State)
		case s.DNSWait == "":
			printNodeWarnings(c, s)
			return hasWaited && len(s.Warnings) == 0, nil
		case limit != 0 && time.Since(began) > limit:
			return false, fmt.Errorf("timed out after %s, and %s stays %s: %s", human.FormatDuration(limit), s.Name, s.State, s.DNSWait)
		case time.Since(lastReport) > 10*time.Second:
			fmt.Fprintln(c.App.ErrWriter, "waiting:", s.DNSWait)
			lastReport = time.Now()
		}
	}
}

// drain --wait looks for further clients at an idle front from addressMoveBeats, when its
// shared addresses have moved, until clientWatchBeats.
const addressMoveBeats, clientWatchBeats = 5, 8

// maxSessionWait is how long sticky sessions may delay a drain. It leaves time within the default
// timeout for their last requests. A test shortens it.
var maxSessionWait = 5 * time.Minute

// withdrawSessions makes a drained node refuse its sticky sessions.
func withdrawSessions(c *cli.Context, a *control.Client, s control.NodeStatus) error {
	fmt.Fprintf(c.App.ErrWriter, "waiting: %s has served its sticky sessions for %s, and now refuses them; "+
		"if all hosts share their sessions, set sticky = false in [[farm]]\n",
		s.Name, human.FormatDuration(maxSessionWait))
	_, err := a.Command(c.Context, control.Command{
		Node: s.ID, Do: "drain", Withdraw: true, Force: true, Reason: c.String("reason"), User: currentUserName(),
	})
	return err
}

// waitUntilIdle polls until the node has no requests. It ignores the first beat, which covers a
// period in which some fronts may not have known about the drain. --timeout counts from began.
func waitUntilIdle(c *cli.Context, a *control.Client, s control.NodeStatus, drainedAt, began time.Time, hasLeftDNS bool) error {
	beats, limit := 0, c.Duration("timeout")
	advice := "before you stop the host, remove it from DNS or from the load balancer in front of it"
	if hasLeftDNS {
		advice = "they use open connections, which a shutdown closes, or a name outside dns_failover.names"
	}
	var lastReport time.Time
	hasClients, isWithdrawn := false, false
	for {
		time.Sleep(100 * time.Millisecond)
		before := s.Beat
		var err error
		s, err = a.Command(c.Context, control.Command{Node: s.ID})
		if err != nil {
			return err
		}
		if s.AnnounceOnly && !s.Connections && s.State == node.Draining.String() {
			return fmt.Errorf("%s is draining, but --wait is not possible: its agent only announces, "+
				"and cannot count the web server's connections", s.Name)
		}
		if s.Beat != before {
			beats++
		}
		if s.MovesAddress {
			beats = min(beats, 2) // its clients are no reason for a warning yet
		}
		busy := fmt.Sprintf("%s has requests: %d in flight, %.3g new per second",
			s.Name, s.Requests, s.Arrivals)
		if s.Connections {
			busy = fmt.Sprintf("%s has open connections: %d", s.Name, s.Requests)
		}
		if s.MovesAddress {
			busy = s.Name + " keeps a shared address until a move would reset no request"
		}
		settled, expired := beats >= 2, limit != 0 && time.Since(began) > limit
		if beats > addressMoveBeats && s.Clients > 0 && !hasClients {
			hasClients = true
			fmt.Fprintf(c.App.ErrWriter, "backhand: warning: clients are still arriving at %s, %.3g "+
				"requests per second: %s\n", s.Name, s.Clients, advice)
		}
		switch idle := settled && s.Requests == 0 && s.Arrivals == 0 && !s.MovesAddress; {
		case s.State == "silent" || (settled && s.State == node.Up.String()):
			return fmt.Errorf("stopped waiting because %s is now %s; see 'backhand status'",
				s.Name, s.State)
		case idle && hasClients:
			fmt.Fprintf(c.App.Writer, "drained: the web server of %s has no requests, but its load "+
				"balancer still has clients\n", s.Name)
			return nil
		case idle && s.HadClients && beats < clientWatchBeats && !expired:
		case idle:
			fmt.Fprintf(c.App.Writer, "drained: %s has no requests\n", s.Name)
			return nil
		case expired && s.Rebooting:
			return fmt.Errorf("timed out after %s: %s", human.FormatDuration(limit), busy)
		case expired:
			return fmt.Errorf("timed out after %s: %s; it is still draining. Sticky sessions arrive for "+
				"up to %s, and 'backhand top --now' lists the open requests",
				human.FormatDuration(limit), busy, human.FormatDuration(maxSessionWait))
		case s.Serves && !isWithdrawn && time.Since(drainedAt) > maxSessionWait:
			isWithdrawn = true
			if err := withdrawSessions(c, a, s); err != nil {
				return err
			}
		case settled && time.Since(lastReport) > 10*time.Second:
			if s.Serves && !isWithdrawn && s.Arrivals > 0 {
				busy += "; it serves its sticky sessions for another " +
					human.FormatDuration((maxSessionWait - time.Since(drainedAt)).Round(time.Second))
			}
			fmt.Fprintln(c.App.ErrWriter, "waiting:", busy)
			lastReport = time.Now()
		}
	}
}

// healthyIntervals is how many health check intervals a node must stay healthy. An origin that has
// just stopped counts as up for two more checks, and the result takes up to one beat to arrive.
const healthyIntervals = 3

// waitUntilHealthy polls until the node is up and its origins have been healthy for a while.
func waitUntilHealthy(c *cli.Context, a *control.Client, s control.NodeStatus) error {
	began, limit := time.Now(), c.Duration("timeout")
	healthySince := began
	lastReport := began
	beats := 0
	for {
		time.Sleep(100 * time.Millisecond)
		before := s.Beat
		var err error
		s, err = a.Command(c.Context, control.Command{Node: s.ID})
		if err != nil {
			return err
		}
		if s.Beat != before {
			beats++
		}
		problem := s.Unhealthy
		if s.State != node.Up.String() {
			problem = "it is " + s.State
		}
		if problem != "" {
			healthySince, beats = time.Now(), 0
		}
		switch {
		case beats >= healthyIntervals && time.Since(healthySince).Seconds() >= healthyIntervals*s.Interval:
			return nil
		case limit != 0 && time.Since(began) > limit:
			return fmt.Errorf("timed out after %s: %s is undrained but not in service: %s",
				human.FormatDuration(limit), s.Name, cmp.Or(problem, "too few health checks have passed"))
		case problem != "" && time.Since(lastReport) > 10*time.Second:
			fmt.Fprintf(c.App.ErrWriter, "waiting: %s is not in service: %s\n", s.Name, problem)
			lastReport = time.Now()
		}
	}
}
