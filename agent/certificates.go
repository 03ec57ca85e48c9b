package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/acme"
	"backhand/agent/internal/channel"
	"backhand/agent/internal/component"
	"backhand/gossip/node"
	"backhand/status"
)

// certificates is the part that gets them from an authority, and shares them with the other fronts.
type certificates struct {
	component.Plain
	agent   *Agent
	manager *acme.Manager
}

func (a *Agent) newCertificates() *certificates {
	const message = "certificates"
	c := &certificates{agent: a}
	cfg := acme.Config{
		Self: a.state.id, Log: a.log,
		Fronts: func() []*node.Node {
			if !a.channel.InForce() {
				return nil
			}
			return c.fronts()
		},
		Ask: func(ctx context.Context, to *node.Node, sealed []byte) (answer []byte, err error) {
			err = a.channel.Ask(ctx, to, message, sealed, &answer)
			return answer, err
		},
	}
	if a.state.dir != "" {
		cfg.Dir = a.state.path("acme")
	}
	c.manager = acme.New(cfg)
	channel.Handle(a.channel, message, func(*node.Node) error {
		if !c.manager.Shares() {
			return acme.ErrNotShared
		}
		return nil
	}, c.manager.Answer)
	return c
}

// orders reports whether this agent asks an authority.
func (a *Agent) orders(cfg *config.Config) bool {
	return len(cfg.ACME.Names) > 0 && !cfg.ACME.Idle && !a.opt.Announce
}

// fronts returns the others that do.
func (c *certificates) fronts() []*node.Node {
	s, now := c.agent.snapshot.Load(), time.Now()
	return c.agent.gossip.Matching(func(n *node.Node) bool { return n.ACME && isThere(s, n, now) })
}

func (c *certificates) Prepare(_, cfg *config.Config) (component.Change, error) {
	x := cfg.ACME
	return component.Change{Commit: func(*component.Group) {
		c.manager.Set(acme.Settings{
			Names: x.Names, Directory: x.Directory, Email: x.Email, Roots: x.Roots, Secret: x.Secret, Idle: !c.agent.orders(cfg),
			Node: cfg.Node.Name, Settle: max(3*time.Second, 3*cfg.Gossip.Interval),
		})
	}}, nil
}

func (c *certificates) Run(ctx context.Context) { c.manager.Run(ctx) }

func (c *certificates) Mend(*component.Group) { c.manager.Mend() }

// failuresShown is of how many names there is a finding: where the authority is away, all fail.
const failuresShown = 5

func (c *certificates) Show(info *status.Info, now time.Time) {
	cfg := c.agent.config.Load()
	states, wrong := c.manager.Report()
	authority, failing := "", 0
	if u, err := url.Parse(cfg.ACME.Directory); err == nil {
		authority = u.Host
	}
	for _, s := range states {
		info.Certificates = append(info.Certificates, status.Certificate{
			Names: []string{s.Name}, Until: s.Until, Renew: s.Next, Source: authority, OrderedBy: s.OrderedBy, Error: s.Trouble,
		})
		if s.Trouble != "" && failing < failuresShown {
			wrong, failing = append(wrong, failureOf(s, now)), failing+1
		}
	}
	switch {
	case !c.agent.orders(cfg) || c.manager.Shares() && c.agent.channel.InForce() || len(c.fronts()) == 0:
	case cfg.ACME.Secret == nil:
		wrong = append(wrong, newFinding(findingCertificate, "other load balancers also order "+
			"certificates, and an order fails if the CA's challenge reaches one of them",
			"give all load balancers the same acme.secret"))
	default:
		wrong = append(wrong, newFinding(findingCertificate, "each load balancer orders its own "+
			"certificates, which Let's Encrypt allows for at most 5",
			`set gossip.keys with key_mode = "enforce", so that they can share certificates`))
	}
	for _, f := range wrong {
		f.Text, f.Remedy = node.Printable(f.Text), node.Printable(f.Remedy)
		info.Findings = append(info.Findings, f)
	}
}

func failureOf(s acme.State, now time.Time) status.Finding {
	const minute = "2006-01-02 15:04 UTC"
	how := "there is no certificate for " + s.Name
	if s.Until.After(now) {
		how = fmt.Sprintf("the certificate for %s expires at %s and has not been renewed", s.Name, s.Until.UTC().Format(minute))
	}
	if s.Next.After(now) {
		how += " (next attempt: " + s.Next.UTC().Format(minute) + ")"
	}
	cause, remedy := s.Failure()
	return newFinding(findingCertificate, how+": "+cause, cmp.Or(remedy, "see the agent's log"))
}

// renewAgain is after how many looks files that could not be used are tried again though they are the same: their time may have come.
const renewAgain = 15

// followCertificates takes over certificates whose files change, until the context ends. As a key file, they are read once they have
// stayed the same from one look to the next: a certificate and its key are not written at once.
func (a *Agent) followCertificates(ctx context.Context) {
	var seen, read []stamp
	var said component.Trouble
	var err error
	for look := 1; ; look++ {
		if component.Sleep(ctx, cmp.Or(a.keys.look, keyLook)); ctx.Err() != nil {
			return
		}
		before := seen
		seen = nil
		for _, file := range a.config.Load().CertificateFiles() {
			seen = append(seen, stampOf(file))
		}
		if !slices.Equal(seen, before) || slices.Equal(seen, read) && (err == nil || look%renewAgain != 0) {
			continue
		}
		read, err = seen, a.renewCertificates()
		const what = "a certificate file changed and is unusable, so the previous certificate stays in use"
		if said.Note(a.log, what, err); err == nil {
			a.notices.Over(findingCertificate, "files")
			continue
		}
		problem := fmt.Sprintf("%s: %.1000s", what, strings.ReplaceAll(err.Error(), "\n", "; "))
		a.notices.Say(findingCertificate, "files", problem, "install a valid certificate and key", time.Now())
	}
}

// renewCertificates goes on with those that are in their files now. The file that names them is not read: its edits wait for a reload.
func (a *Agent) renewCertificates() error {
	a.reloading.Lock()
	defer a.reloading.Unlock()
	cfg, changed, err := a.config.Load().Renewed(time.Now())
	switch {
	case len(changed) == 0:
		return err
	case !a.running:
		return errors.New("the agent is starting or shutting down")
	}
	if failed := a.replace(cfg); failed != nil {
		return errors.Join(failed, err)
	}
	a.log.Info("reloaded changed certificates", "files", strings.Join(changed, " "))
	return err
}
