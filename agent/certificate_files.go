package agent

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/process/component"
	"backhand/agent/internal/report/diagnose"
	"backhand/gossip/finding"
	"backhand/gossip/pace"
	"backhand/status"
)

// fileCertificateStatus describes the certificate files in use. reloadErr is the text of the last
// error of [config.Config.Renewed], which has one line per file.
func fileCertificateStatus(cfg *config.Config, reloadErr string, now time.Time) (all []status.Certificate) {
	failures := map[string]string{}
	for line := range strings.SplitSeq(reloadErr, "\n") {
		file, reason, _ := strings.Cut(line, ": ")
		failures[file] = reason
	}
	listed := map[string]bool{}
	add := func(c config.Certificate) {
		leaf := c.Pair.Leaf
		if !listed[c.Cert] {
			listed[c.Cert] = true
			all = append(all, status.Certificate{
				Names: subjectNames(leaf, c.Cert), From: leaf.NotBefore, Until: leaf.NotAfter,
				Source: c.Cert, Error: failures[c.Cert],
			})
		}
	}
	for _, l := range cfg.Listen {
		for _, c := range withoutReplaced(l.Certificates, now) {
			add(c)
		}
	}
	for _, c := range diagnose.ClientCertificates(cfg) {
		add(c)
	}
	return all
}

// withoutReplaced omits the certificates whose expiry harms no client, because list has a later one
// with the same key type for each of their names.
func withoutReplaced(list []config.Certificate, now time.Time) []config.Certificate {
	type subject struct {
		name    string
		keyType x509.PublicKeyAlgorithm
	}
	lastExpiry := map[subject]time.Time{}
	for _, c := range list {
		leaf := c.Pair.Leaf
		for _, name := range subjectNames(leaf, c.Cert) {
			if s := (subject{name, leaf.PublicKeyAlgorithm}); !now.Before(leaf.NotBefore) && leaf.NotAfter.After(lastExpiry[s]) {
				lastExpiry[s] = leaf.NotAfter
			}
		}
	}
	return slices.DeleteFunc(slices.Clone(list), func(c config.Certificate) bool {
		leaf := c.Pair.Leaf
		return !slices.ContainsFunc(subjectNames(leaf, c.Cert), func(name string) bool {
			return !lastExpiry[subject{name, leaf.PublicKeyAlgorithm}].After(leaf.NotAfter)
		})
	})
}

// subjectNames returns the host names and addresses of leaf, or else its common name or file.
func subjectNames(leaf *x509.Certificate, file string) []string {
	names := slices.Clone(leaf.DNSNames)
	for _, ip := range leaf.IPAddresses {
		names = append(names, ip.String())
	}
	if len(names) == 0 {
		return []string{cmp.Or(leaf.Subject.CommonName, file)}
	}
	return names
}

// readCertificateFile loads a certificate that is no longer configured, or returns nil.
func readCertificateFile(cert, key string) *tls.Certificate {
	cfg := &config.Config{Listen: []config.Listen{{Certificates: []config.Certificate{{Cert: cert, Key: key}}}}}
	cfg, _, err := cfg.Renewed(time.Now())
	if err != nil {
		return nil
	}
	return &cfg.Listen[0].Certificates[0].Pair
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
		pace.Tick(ctx, cmp.Or(a.keys.pollInterval, keyPollInterval))
		if ctx.Err() != nil {
			return
		}
		before := seen
		seen = nil
		for _, file := range a.config.Load().CertificateFiles() {
			seen = append(seen, statFile(file))
		}
		if !slices.Equal(seen, before) || (slices.Equal(seen, read) && (err == nil || poll%certRetryPolls != 0)) {
			continue
		}
		read, err = seen, a.reloadCertificates()
		const msg = "a certificate file changed and is unusable, so the previous certificate stays in use"
		errLog.Record(a.log, msg, err)
		if err == nil {
			a.certs.fileErr.Store("")
			a.problems.Resolve(finding.Certificate, "files")
			continue
		}
		a.certs.fileErr.Store(err.Error())
		problem := fmt.Sprintf("%s: %.1000s", msg, strings.ReplaceAll(err.Error(), "\n", "; "))
		a.problems.Report(finding.Certificate, "files", problem, "install a valid certificate and key", time.Now())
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
