package apply

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"time"

	"backhand/agent/config"
	"backhand/gossip/pace"
)

const (
	maxVisits           = 512
	maxConcurrentVisits = 8
	visitTimeout        = 10 * time.Second
	// A page must fail visitTries times in a row, because it may fail now and then anyway.
	visitTries = 4
	visitPause = 500 * time.Millisecond
)

// visit is a request for a site's first page, on one of this front's listeners.
type visit struct{ url, address string }

// listVisits returns the visits for the sites of cfg, on its listeners and on others.
func listVisits(cfg *config.Config, others []config.Listen) (all []visit) {
	for _, site := range cfg.Sites {
		if len(site.Routes) == 0 {
			continue
		}
		names := site.ExactNames()
		if len(site.Names) == 0 {
			names = []string{"localhost"}
		}
		for _, l := range slices.Concat(cfg.Listen, others) {
			host, port, err := net.SplitHostPort(l.Address)
			if _, isUnix := l.UnixPath(); isUnix || err != nil || l.NoClients {
				continue
			}
			if addr, err := netip.ParseAddr(host); err != nil || addr.IsUnspecified() {
				host = "localhost"
			}
			for _, name := range names {
				u := url.URL{Scheme: "http", Host: name, Path: cmp.Or(cfg.Route[site.Routes[0]].Path, "/")}
				if l.TLS() {
					u.Scheme = "https"
				}
				if l.Port() != 80 && l.Port() != 443 {
					u.Host = net.JoinHostPort(name, strconv.Itoa(int(l.Port())))
				}
				if v := (visit{u.String(), net.JoinHostPort(host, port)}); len(all) < maxVisits && !slices.Contains(all, v) {
					all = append(all, v)
				}
			}
		}
	}
	return all
}

// try returns the status of the response.
func (v visit) try(ctx context.Context) (status int, _ error) {
	ctx, cancel := context.WithTimeout(ctx, visitTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, v.url, nil)
	if err != nil {
		return 0, err
	}
	req.Header.Set("User-Agent", "backhand apply")
	transport := &http.Transport{
		DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, // it is this host
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, v.address)
		},
	}
	res, err := transport.RoundTrip(req)
	if err != nil {
		return 0, err
	}
	_ = res.Body.Close()
	if to, err := res.Location(); err == nil && to.String() == v.url && len(res.Cookies()) == 0 {
		return 0, errors.New("it redirects to itself")
	}
	return res.StatusCode, nil
}

// visitAll calls f for each visit, a few at a time.
func visitAll(all []visit, f func(visit)) {
	slots := make(chan struct{}, maxConcurrentVisits)
	var wg sync.WaitGroup
	for _, v := range all {
		slots <- struct{}{}
		wg.Go(func() {
			f(v)
			<-slots
		})
	}
	wg.Wait()
}

// selectWorking returns the visits that get a page or a redirect.
func selectWorking(ctx context.Context, all []visit) (working []visit) {
	var mu sync.Mutex
	visitAll(all, func(v visit) {
		if status, err := v.try(ctx); err == nil && status < http.StatusBadRequest {
			mu.Lock()
			defer mu.Unlock()
			working = append(working, v)
		}
	})
	return working
}

// findBroken describes the first visit that keeps failing. A refusal such as 403 is no failure, because
// the new files may restrict a site on purpose.
func findBroken(ctx context.Context, all []visit) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	visitAll(all, func(v visit) {
		for tries := 1; ctx.Err() == nil; tries++ {
			status, err := v.try(ctx)
			if status == http.StatusNotFound || status == http.StatusMisdirectedRequest || status >= http.StatusInternalServerError {
				err = fmt.Errorf("%d %s", status, http.StatusText(status))
			}
			if err == nil {
				break
			}
			if tries == visitTries {
				stop(fmt.Errorf("%s has stopped working: %w", v.url, err))
			}
			pace.Sleep(ctx, visitPause)
		}
	})
	return context.Cause(ctx)
}
