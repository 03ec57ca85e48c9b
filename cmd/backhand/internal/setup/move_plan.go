package setup

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"os"
	"os/user"
	"path/filepath"
	"slices"
)

// loopback is the address to which a web server is moved.
var loopback = netip.AddrFrom4([4]byte{127, 0, 0, 1})

// webServerMove moves a web server to loopback ports, and gives port 80 to the agent. If the web
// server has HTTPS sites, the agent also gets port 443 and copies of their certificates.
type webServerMove struct {
	serverEdit
	current endpoint // the web server's addresses before the move
	to      ports
	certbot *certbot
	probes  []siteProbe     // the first is for the default site
	trials  []*visitorTrial // one for each port

	// Certificates holds the contents of the agent's certificate files, by path.
	Certificates     map[string]string
	certificateNames []string // all host names in those certificates
	// HTTPSNames lists the host names of the HTTPS sites.
	HTTPSNames []string
}

// usesHTTPSPort reports whether program listens on port 443.
func usesHTTPSPort(program string) bool {
	return findPortOwner(netip.AddrPortFrom(loopback, 443)) == program
}

// planMove reads the configuration of program and plans its move to port. configDir is the
// directory of the agent's configuration. planMove changes nothing.
func planMove(ctx context.Context, program string, port uint16, configDir string) (*webServerMove, error) {
	server, known := webServers[program]
	if !known || server.rewrite == nil {
		return nil, errors.New("only nginx and Debian's apache2 can be moved, and only by root")
	}
	m := &webServerMove{serverName: program, server: server, current: standardEndpoint, to: ports{http: port}}
	if other := findPortOwner(netip.AddrPortFrom(loopback, port)); other != "" {
		return nil, fmt.Errorf("%s is using port %d: choose a free port in --origin", other, port)
	}
	sites, err := m.readConfiguration(ctx)
	if err != nil {
		return nil, err
	}
	m.certbot, err = readCertbot(certbotDir)
	if err != nil {
		return nil, err
	}
	if err := m.certbot.checkRenewable(sites); err != nil {
		return nil, err
	}
	var certbotEdits []fileEdit
	if len(sites.certificateFiles) > 0 && usesHTTPSPort(program) {
		certbotEdits, err = m.planHTTPS(sites, filepath.Join(configDir, certificateDirName))
		if err != nil {
			return nil, err
		}
	}
	if len(m.certbot.lineages) > 0 {
		certbotEdits = append(certbotEdits, m.certbot.settingsEdit(m.to))
	}
	m.planTrials()
	if err := m.rewriteConfiguration(); err != nil {
		return nil, err
	}
	m.edits = append(m.edits, certbotEdits...)
	for _, e := range m.edits {
		if _, err := os.Lstat(e.file); err == nil && e.newFileMode != 0 {
			return nil, fmt.Errorf("%s already exists: move it away", e.file)
		}
	}
	return m, m.recordResponses(ctx, sites)
}

// planTrials compares what a visitor gets from the public ports with what the agent will get for it.
func (m *webServerMove) planTrials() {
	to := m.NewEndpoint()
	for _, port := range m.publicPorts() {
		scheme, before, after := "http", m.current.HTTP, to.HTTP
		if port == 443 {
			scheme, before, after = "https", m.current.HTTPS, to.HTTPS
		}
		t := m.newTrial(&url.URL{Scheme: scheme, Host: after}, loopbackOrigin(port), audience{onlyHTTP: m.to.https != 0})
		t.movedFrom, t.visitor = &url.URL{Scheme: scheme, Host: before}, t.sources[0]
		m.trials = append(m.trials, t)
	}
}

// rewriteConfiguration completes m.edits, and drops the files that do not change.
func (m *webServerMove) rewriteConfiguration() (err error) {
	movesPort := false
	for i := range m.edits {
		content := &m.edits[i].contentByStage
		for _, stage := range []int{stageBothPorts, stageFinal} {
			content[stage], err = m.server.rewrite(content[stageOriginal], m.to, stage == stageBothPorts)
			if err != nil {
				return fmt.Errorf("%s: %w", m.edits[i].file, err)
			}
		}
		movesPort = movesPort || content[stageBothPorts] != content[stageFinal]
	}
	if !movesPort {
		return errors.New("none of its configuration files mentions port 80")
	}
	for _, stage := range []int{stageBothPorts, stageFinal} {
		for _, port := range slices.DeleteFunc([]uint16{m.to.http, m.to.https}, func(port uint16) bool { return port == 0 }) {
			if err := m.passVisitor(stage, loopbackOrigin(port)); err != nil {
				return err
			}
		}
	}
	m.dropUnchanged()
	return nil
}

// planHTTPS chooses the port that replaces 443, and returns the certificate copies and their hook.
func (m *webServerMove) planHTTPS(sites *siteInventory, certificateDir string) ([]fileEdit, error) {
	lineages, err := m.certbot.lineagesOf(sites.certificateFiles)
	if err != nil {
		return nil, err
	}
	if _, err := user.LookupGroup(keyGroup); err != nil {
		return nil, fmt.Errorf("the agent could not read the private keys without the group %s: "+
			"see install.md in the manual", keyGroup)
	}
	for port := uint16(8443); m.to.https == 0; port++ {
		if port == 8543 {
			return nil, errors.New("ports 8443 to 8542 are all in use")
		}
		if port != m.to.http && findPortOwner(netip.AddrPortFrom(loopback, port)) == "" {
			m.to.https = port
		}
	}
	edits := []fileEdit{m.certbot.deployHook(certificateDir, m.serverName)}
	m.Certificates = map[string]string{}
	for _, l := range lineages {
		file := filepath.Join(certificateDir, l.name+".pem")
		m.Certificates[file], m.certificateNames = l.pem, append(m.certificateNames, l.names...)
		m.HTTPSNames = append(m.HTTPSNames, sites.namesServedWith(l.names)...)
		copied := newFileEdit(file, l.pem, 0o640)
		copied.isSecret = true
		edits = append(edits, copied)
	}
	return edits, nil
}

// recordResponses requests each site, so that the move can be verified.
func (m *webServerMove) recordResponses(ctx context.Context, sites *siteInventory) error {
	plain := siteURLs("http", slices.Concat(sites.names, m.HTTPSNames))
	for _, url := range slices.Concat([]string{defaultSiteURL}, plain, siteURLs("https", m.HTTPSNames)) {
		response, err := m.current.request(ctx, url)
		if err != nil {
			return fmt.Errorf("each site must respond, and have a certificate that this host "+
				"trusts: %w", err)
		}
		m.probes = append(m.probes, siteProbe{url, response})
	}
	return nil
}

// NewEndpoint returns the web server's addresses after the move. HTTPS may be empty.
func (m *webServerMove) NewEndpoint() endpoint {
	e := endpoint{HTTP: netip.AddrPortFrom(loopback, m.to.http).String()}
	if m.to.https != 0 {
		e.HTTPS = netip.AddrPortFrom(loopback, m.to.https).String()
	}
	return e
}

// CompareCertificate checks the names in a certificate of another host. It returns an error if that
// host has a site for which this host has no certificate. Otherwise it returns the extra names.
//
// A name counts as extra if this host has a certificate for another name in the list, and the other
// host shows no sign of a site with that name.
func (m *webServerMove) CompareCertificate(ctx context.Context, names []string, other endpoint) (extra []string, err error) {
	extra = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return matchesAnyName(m.certificateNames, name) })
	for _, name := range extra {
		if len(extra) == len(names) || hasOwnSite(ctx, name, other, m.current) {
			return nil, fmt.Errorf("it has a certificate for %s, and this host has none", name)
		}
	}
	return extra, nil
}

// CompareHTTPSSites returns an error unless another host responds to the names of this host's HTTPS
// sites as this host does, over both schemes.
func (m *webServerMove) CompareHTTPSSites(ctx context.Context, other endpoint) error {
	urls := slices.Concat(siteURLs("http", m.HTTPSNames), siteURLs("https", m.HTTPSNames))
	for _, p := range m.probes {
		if slices.Contains(urls, p.url) {
			if err := p.check(ctx, other); err != nil {
				return err
			}
		}
	}
	return nil
}
