package setup

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"backhand/gossip/doctor"
	"backhand/gossip/wire"
	"backhand/status"
	"backhand/status/page"
)

// discoveryDuration covers two beats at the default interval.
const discoveryDuration = 2500 * time.Millisecond

// compareWithCluster refuses to join a cluster in which this host would break HTTPS. Any
// front may get a request for any site and send it to any member, so all need the same sites.
func (w *wizard) compareWithCluster() error {
	if w.generatedKey || w.config.Standalone {
		return nil
	}
	keys, err := w.parsed.Keyring()
	if err != nil {
		return err
	}
	var agentTLS *tls.Config
	if w.config.HopTLS {
		agentTLS = keys.ClientTLS()
	}
	peers, err := w.discoverPeers(keys)
	if err != nil {
		return err
	}
	for _, peer := range peers {
		w.runningPeers = append(w.runningPeers, peer.Addr.Addr())
	}
	if len(peers) == 0 && w.config.HTTPSOrigin != "" && w.opt.HasKeys {
		return httpsRefusal(errors.New("no other host of the cluster was found, so the sites cannot " +
			"be compared: check --cluster, that the firewalls allow UDP port 4445 and, with --peer, " +
			"that the other hosts list this one (setup --add-peer); or omit --keys on the first host"))
	}
	if len(peers) == 0 && w.config.HTTPSOrigin == "" {
		peers = w.listedPeers()
	}
	for _, peer := range peers {
		view, err := fetchPeerView(w.ctx, peer.Addr, agentTLS)
		if err == nil {
			err = w.compareWithPeer(peer.Addr, view)
		} else if w.config.HTTPSOrigin == "" {
			continue
		} else {
			err = fmt.Errorf("its sites cannot be compared, because its status page is not "+
				"available (%w): add this host to its status.allow", err)
		}
		if err != nil {
			return httpsRefusal(fmt.Errorf("cannot join %s (%v): %s", w.env.Sanitize(peer.Name),
				peer.Addr, w.env.Sanitize(err.Error())))
		}
	}
	return nil
}

func (w *wizard) discoverPeers(keys *wire.Keyring) ([]doctor.Answer, error) {
	facts, err := doctor.Examine(w.ctx, w.env.DoctorConfig(w.parsed), doctor.Options{
		For: discoveryDuration, Page: w.parsed.Status.Path, Keys: keys, AgentTLS: w.config.HopTLS,
		Agent: func(context.Context) (*doctor.Agent, error) { return nil, errors.New("not started yet") },
	})
	if err != nil {
		return nil, fmt.Errorf("setup: look for other hosts: %w", err)
	}
	return facts.Answers, nil
}

// listedPeers returns the other hosts of --peer. They may be running although no beats arrive,
// because an agent sends beats only to the hosts in its own gossip.peers.
func (w *wizard) listedPeers() (peers []doctor.Answer) {
	for _, ip := range w.hosts {
		if ip != w.config.Address.Addr() {
			peers = append(peers, doctor.Answer{Name: "the peer", Addr: netip.AddrPortFrom(ip, w.config.Address.Port())})
		}
	}
	return peers
}

// fetchPeerView gets an agent's status, in clear text if agentTLS is nil.
func fetchPeerView(ctx context.Context, peer netip.AddrPort, agentTLS *tls.Config) (*status.View, error) {
	const maxViewSize = 16 << 20
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	scheme := "http://"
	if agentTLS != nil {
		scheme = "https://"
	}
	client := &http.Client{
		Transport:     &http.Transport{DisableKeepAlives: true, TLSClientConfig: agentTLS},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	res, err := doctor.FetchStatus(ctx, client, scheme, peer, page.DefaultPrefix)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("status %d", res.StatusCode)
	}
	view := new(status.View)
	return view, json.NewDecoder(io.LimitReader(res.Body, maxViewSize)).Decode(view)
}

func (w *wizard) compareWithPeer(peer netip.AddrPort, view *status.View) error {
	routes := func(farm string) bool {
		return slices.ContainsFunc(view.Routes, func(r status.RouteView) bool { return r.Farm == farm })
	}
	serves := func(farm string) bool {
		return slices.ContainsFunc(view.Rows, func(r status.Row) bool { return r.Self && r.Farm == farm })
	}
	farm, httpsFarm := w.config.Farm, w.config.HTTPSFarm()
	peerHasHTTPS := routes(httpsFarm) || serves(httpsFarm)
	switch hasHTTPS := w.config.HTTPSOrigin != ""; {
	case w.config.Announce && peerHasHTTPS:
		return errors.New("it has a farm for HTTPS, and an announcing agent can announce only one " +
			"port: use --origin and --move instead")
	case !hasHTTPS && peerHasHTTPS:
		return errors.New("it serves HTTPS, and this host has no certificates: set up the same " +
			"sites with certbot here first")
	case hasHTTPS && !peerHasHTTPS && (routes(farm) || serves(farm)):
		return fmt.Errorf("it has the farm %q without HTTPS: stop its agent, or choose another "+
			"--farm", farm)
	case !peerHasHTTPS:
		return nil
	}
	at := endpoint{HTTP: peer.String(), HTTPS: netip.AddrPortFrom(peer.Addr(), 443).String()}
	if serves(httpsFarm) {
		for _, c := range view.Certificates {
			extra, err := w.move.CompareCertificate(w.ctx, c.Names, at)
			if err != nil {
				return err
			}
			if len(extra) > 0 {
				fmt.Fprintf(w.out, "The certificate of %v also has the names %s. This host cannot serve "+
					"HTTPS for them.\n", peer.Addr(), w.env.Sanitize(strings.Join(extra, ", ")))
			}
		}
	}
	if !routes(httpsFarm) {
		return nil
	}
	if err := w.move.CompareHTTPSSites(w.ctx, at); err != nil {
		return fmt.Errorf("its sites differ from this host's: %w", err)
	}
	return nil
}

// httpsRefusal explains that setup has stopped to protect HTTPS sites.
func httpsRefusal(reason error) error {
	return fmt.Errorf("setup: nothing was changed: %w\nSee reference/setup.md in the manual for the "+
		"layouts that setup supports", reason)
}
