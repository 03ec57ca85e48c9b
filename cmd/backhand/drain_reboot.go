package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/urfave/cli/v2"

	"backhand/agent/control"
	"backhand/gossip/node"
	"backhand/gossip/pace"
	"backhand/gossip/text/human"
)

// A drained host gets only the requests of its sticky sessions. Their users count as gone after
// sessionQuietTime without one.
const sessionQuietTime = time.Minute

// drainForReboot returns nil once this host may reboot. Otherwise it leaves the host as it was.
func drainForReboot(c *cli.Context) error {
	if c.Args().Present() || c.Bool("force") {
		return usagef("drain: --for-reboot takes no NODE and no --force: run it on the host itself")
	}
	if err := validateReasonFlag(c); err != nil {
		return err
	}
	a, err := agentClientFromFlags(c)
	if err != nil {
		return err
	}
	return runInterruptible(c.Context, func(ctx context.Context) error {
		c.Context = ctx
		return takeRebootTurn(c, a)
	})
}

// requireRebootDrain keeps a script from ending an operator's drain, or that of a bad release,
// which drainForReboot has left as it was.
func requireRebootDrain(c *cli.Context) error {
	if c.Args().Present() {
		return usagef("undrain: --for-reboot takes no NODE: run it on the host itself")
	}
	a, err := agentClientFromFlags(c)
	if err != nil {
		return err
	}
	s, err := a.Command(c.Context, control.Command{})
	if err == nil && !s.Rebooting {
		return errors.New("this host is not drained for a reboot, so it stays as it is")
	}
	return err
}

func takeRebootTurn(c *cli.Context, a *control.Client) error {
	s, err := awaitRebootTurn(c, a)
	if err != nil {
		return err
	}
	printNodeWarnings(c, s)
	fmt.Fprintln(c.App.Writer, "draining: it is this host's turn")
	err = awaitClientsBeforeReboot(c, a, s)
	if err == nil || !s.Rebooting {
		return err
	}
	undrain := control.Command{Do: "undrain", Reason: "no reboot", User: currentUserName()}
	if _, undrainErr := a.Command(context.WithoutCancel(c.Context), undrain); undrainErr != nil {
		return errors.Join(err, undrainErr)
	}
	fmt.Fprintln(c.App.ErrWriter, "undrained: other hosts may take their turns")
	return err
}

// awaitRebootTurn asks for the drain until the agent grants it. Random pauses separate the hosts
// that ask at the same moment.
func awaitRebootTurn(c *cli.Context, a *control.Client) (control.NodeStatus, error) {
	var reported string
	for began, limit := time.Now(), c.Duration("timeout"); ; {
		// The agent goes on with a command that is interrupted, so its result is needed in any case.
		s, err := a.Command(context.WithoutCancel(c.Context), control.Command{
			Do: "drain", ForReboot: true, Reason: cmp.Or(c.String("reason"), "reboot"), User: currentUserName(),
			Force: true, OnlyIfSole: true,
		})
		switch wait := human.Printable(s.TurnWait); {
		case err != nil || wait == "":
			return s, err
		case limit != 0 && time.Since(began) > limit:
			return s, fmt.Errorf("no turn after %s, and this host was not drained: %s", human.FormatDuration(limit), wait)
		case wait != reported:
			fmt.Fprintln(c.App.ErrWriter, "waiting:", wait)
			reported = wait
		}
		if !pace.Sleep(c.Context, time.Second+rand.N(4*time.Second)) {
			return s, c.Err()
		}
	}
}

func awaitClientsBeforeReboot(c *cli.Context, a *control.Client, s control.NodeStatus) error {
	began := time.Now()
	hasLeftDNS, err := waitForDNS(c, a, s.ID, node.Draining, began)
	if err != nil {
		return err
	}
	if s.Serves {
		fmt.Fprintln(c.App.ErrWriter, "waiting: until its sticky sessions have had no request for", human.FormatDuration(sessionQuietTime))
	}
	for usedAt := began; s.Serves && s.State == node.Draining.String() &&
		time.Since(usedAt) < sessionQuietTime && time.Since(began) < maxSessionWait; {
		time.Sleep(250 * time.Millisecond)
		s, err = a.Command(c.Context, control.Command{})
		if err != nil {
			return err
		}
		if s.Arrivals > 0 {
			usedAt = time.Now()
		}
	}
	return waitUntilIdle(c, a, s, began, time.Now(), hasLeftDNS)
}
