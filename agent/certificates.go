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

// acmeComponent obtains certificates from a CA and shares them with the other load balancers.
type acmeComponent struct {
	component.Base
	agent   *Agent
	manager *acme.Manager
}

func (a *Agent) newCertificates() *acmeComponent {
	const message = "certificates"
	c := &acmeComponent{agent: a}
	cfg := acme.Config{
		Self: a.state.id, Log: a.log,
		Peers: func() []*node.Node {
			if !a.channel.Enabled() {
				return nil
			}
			return c.acmePeers()
		},
		Send: func(ctx context.Context, to *node.Node, sealed []byte) (response []byte, err error) {
			err = a.channel.Call(ctx, to, message, sealed, &response)
			return response, err
		},
	}
	if a.state.dir != "" {
		cfg.Dir = a.state.path("acme")
	}
	c.manager = acme.New(cfg)
	channel.Handle(a.channel, message, func(*node.Node) error {
		if !c.manager.SharingEnabled() {
			return acme.ErrNotShared
		}
		return nil
	}, c.manager.HandleSync)
	return c
}

// ordersCertificates reports whether this agent orders certificates through ACME.
func (a *Agent) ordersCertificates(cfg *config.Config) bool {
	return len(cfg.ACME.Names) > 0 && !cfg.ACME.Idle && !a.opt.Announce
}

// acmePeers returns the other live nodes that order certificates.
func (c *acmeComponent) acmePeers() []*node.Node {
	s, now := c.agent.snapshot.Load(), time.Now()
	return c.agent.gossip.Matching(func(n *node.Node) bool { return n.ACME && isAlive(s, n, now) })
}

func (c *acmeComponent) Prepare(_, cfg *config.Config) (component.Change, error) {
	x := cfg.ACME
	return component.Change{Commit: func(*component.Group) {
		c.manager.Configure(acme.Settings{
			Names: x.Names, Directory: x.Directory, Email: x.Email, Roots: x.Roots, Secret: x.Secret, ServeOnly: !c.agent.ordersCertificates(cfg),
			Node: cfg.Node.Name, DiscoveryDelay: max(3*time.Second, 3*cfg.Gossip.Interval),
		})
	}}, nil
}

func (c *acmeComponent) Run(ctx context.Context) { c.manager.Run(ctx) }

func (c *acmeComponent) Repair(*component.Group) { c.manager.FlushUnsaved() }

// maxOrderFindings limits the findings about failed orders: if the CA is down, every name fails.
const maxOrderFindings = 5

func (c *acmeComponent) AddStatus(info *status.Info, now time.Time) {
	cfg := c.agent.config.Load()
	states, problems := c.manager.Report()
	authority, failing := "", 0
	if u, err := url.Parse(cfg.ACME.Directory); err == nil {
		authority = u.Host
	}
	for _, s := range states {
		info.Certificates = append(info.Certificates, status.Certificate{
			Names: []string{s.Name}, Until: s.NotAfter, Renew: s.NextOrder, Source: authority, OrderedBy: s.OrderedBy, Error: s.LastError,
		})
		if s.LastError != "" && failing < maxOrderFindings {
			problems, failing = append(problems, orderFailureFinding(s, now)), failing+1
		}
	}
	switch {
	case !c.agent.ordersCertificates(cfg) || c.manager.SharingEnabled() && c.agent.channel.Enabled() || len(c.acmePeers()) == 0:
	case cfg.ACME.Secret == nil:
		problems = append(problems, newFinding(findingCertificate, "other load balancers also order "+
			"certificates, and an order fails if the CA's challenge reaches one of them",
			"give all load balancers the same acme.secret"))
	default:
		problems = append(problems, newFinding(findingCertificate, "each load balancer orders its own "+
			"certificates, which Let's Encrypt allows for at most 5",
			`set gossip.keys with key_mode = "enforce", so that they can share certificates`))
	}
	for _, f := range problems {
		f.Text, f.Remedy = node.Printable(f.Text), node.Printable(f.Remedy)
		info.Findings = append(info.Findings, f)
	}
}

func orderFailureFinding(s acme.State, now time.Time) status.Finding {
	const minute = "2006-01-02 15:04 UTC"
	problem := "there is no certificate for " + s.Name
	if s.NotAfter.After(now) {
		problem = fmt.Sprintf("the certificate for %s expires at %s and has not been renewed", s.Name, s.NotAfter.UTC().Format(minute))
	}
	if s.NextOrder.After(now) {
		problem += " (next attempt: " + s.NextOrder.UTC().Format(minute) + ")"
	}
	cause, remedy := s.Failure()
	return newFinding(findingCertificate, problem+": "+cause, cmp.Or(remedy, "see the agent's log"))
}

// certRetryPolls is the number of polls after which unusable certificate files are retried even if
// unchanged, since they may have become valid.
const certRetryPolls = 15

// watchCertificateFiles reloads certificates when their files change, until ctx is done. A
// certificate and its key are not written atomically, so the files are read only once they are
// unchanged between two polls.
func (a *Agent) watchCertificateFiles(ctx context.Context) {
	var seen, read []fileStamp
	var errLog component.ErrorLog
	var err error
	for poll := 1; ; poll++ {
		if component.Sleep(ctx, cmp.Or(a.keys.pollInterval, keyPollInterval)); ctx.Err() != nil {
			return
		}
		before := seen
		seen = nil
		for _, file := range a.config.Load().CertificateFiles() {
			seen = append(seen, statFile(file))
		}
		if !slices.Equal(seen, before) || slices.Equal(seen, read) && (err == nil || poll%certRetryPolls != 0) {
			continue
		}
		read, err = seen, a.reloadCertificates()
		const msg = "a certificate file changed and is unusable, so the previous certificate stays in use"
		if errLog.Record(a.log, msg, err); err == nil {
			a.problems.Resolve(findingCertificate, "files")
			continue
		}
		problem := fmt.Sprintf("%s: %.1000s", msg, strings.ReplaceAll(err.Error(), "\n", "; "))
		a.problems.Report(findingCertificate, "files", problem, "install a valid certificate and key", time.Now())
	}
}

// reloadCertificates rereads the certificate files. It does not reread the configuration file,
// whose edits wait for a reload.
func (a *Agent) reloadCertificates() error {
	a.reloadMu.Lock()
	defer a.reloadMu.Unlock()
	cfg, changed, err := a.config.Load().Renewed(time.Now())
	switch {
	case len(changed) == 0:
		return err
	case !a.running:
		return errors.New("the agent is starting or shutting down")
	}
	if failed := a.applyConfig(cfg); failed != nil {
		return errors.Join(failed, err)
	}
	a.log.Info("reloaded changed certificates", "files", strings.Join(changed, " "))
	return err
}
