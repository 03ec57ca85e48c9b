package doctor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"backhand/gossip"
	"backhand/gossip/node"
)

// Limits on status page queries. A peer may be slow, or may not be an agent at all.
const (
	maxQueriedPeers = 16
	maxConcurrency  = 4
	queryTimeout    = 3 * time.Second
	maxPageBytes    = 16 << 20 // 5,000 rows take about half of this
	maxHeaderBytes  = 64 << 10
	maxDropReasons  = 32
	maxReasonLen    = 32 // in bytes
)

// queryPeers asks some of the live peers whether they receive this host's beats.
func (ex *examination) queryPeers(ctx context.Context) []Answer {
	peers := ex.peersToQuery()
	answers := make([]Answer, len(peers))
	slots := make(chan struct{}, maxConcurrency)
	var wg sync.WaitGroup
	for i, p := range peers {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			answers[i] = ex.queryPeer(ctx, p)
		})
	}
	wg.Wait()
	return answers
}

// peersToQuery returns up to maxQueriedPeers live peers known to the doctor or the local agent.
func (ex *examination) peersToQuery() []Heard {
	f := ex.facts
	// A node that is leaving, such as another doctor, has no status page to query.
	peers := slices.DeleteFunc(f.acceptedPeers(f.Links), func(h Heard) bool { return h.State == node.Leaving })
	if f.Agent != nil {
		for _, k := range f.Agent.Nodes {
			if len(peers) >= maxQueriedPeers {
				break
			}
			known := slices.ContainsFunc(peers, func(h Heard) bool { return h.ID.String() == k.ID })
			if !known && !k.Left && !k.isSilent() && k.Addr.IsValid() {
				peers = append(peers, Heard{Name: k.Name, Addr: k.Addr, TLS: k.TLS, Direct: k.Direct})
			}
		}
	}
	return peers[:min(len(peers), maxQueriedPeers)]
}

// queryPeer fetches a peer's status page as JSON.
func (ex *examination) queryPeer(ctx context.Context, p Heard) Answer {
	a := Answer{Name: p.Name, Addr: p.Addr}
	if p.Direct {
		a.Error = "it only sends beats and has no status page"
		return a
	}
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	client := ex.newHTTPClient(p)
	defer client.CloseIdleConnections()
	scheme := "http://"
	if p.TLS || ex.opt.AgentTLS {
		scheme = "https://"
	}
	start := time.Now()
	res, err := FetchStatus(ctx, client, scheme, p.Addr, ex.opt.Page)
	if err != nil {
		a.Error = shortErrorText(err)
		return a
	}
	defer res.Body.Close()
	half := time.Since(start) / 2
	if res.StatusCode != http.StatusOK {
		a.Error = fmt.Sprintf("status %d", res.StatusCode)
		return a
	}
	if err := parseStatusPage(io.LimitReader(res.Body, maxPageBytes), ex.ownIDs(), &a, start.Add(half)); err != nil {
		a.Error = "the response is not an agent's status page"
	}
	return a
}

// StatusPort is the TCP port on which setup opens the status page to a private network. It has the
// number of the port for beats.
const StatusPort = gossip.DefaultPort

// FetchStatus requests the JSON of the status page at a peer's address. If that is forbidden, it
// tries [StatusPort].
func FetchStatus(ctx context.Context, client *http.Client, scheme string, peer netip.AddrPort, page string) (*http.Response, error) {
	get := func(scheme string, at netip.AddrPort) (*http.Response, error) {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+at.String()+page+"view.json", nil)
		if err != nil {
			return nil, err
		}
		return client.Do(req)
	}
	res, err := get(scheme, peer)
	if err != nil || res.StatusCode != http.StatusForbidden {
		return res, err
	}
	other, err := get("http://", netip.AddrPortFrom(peer.Addr(), StatusPort))
	if err != nil {
		return res, nil
	}
	return other, res.Body.Close()
}

// newHTTPClient returns a client that, like an agent, connects from this node's address and uses
// neither proxies nor redirects.
func (ex *examination) newHTTPClient(p Heard) *http.Client {
	dial := ex.sys.dial
	if a := ex.facts.Address.Addr(); a.IsValid() && ex.sys.dialerFrom != nil {
		dial = ex.sys.dialerFrom(a)
	}
	cfg := node.ClientTLS(ex.opt.TLS, p.Addr.Addr().String())
	if ex.opt.AgentTLS && !p.TLS {
		cfg = ex.opt.Keys.ClientTLS()
	}
	return &http.Client{
		Transport: &http.Transport{
			DialContext: dial, TLSClientConfig: cfg,
			DisableKeepAlives: true, MaxResponseHeaderBytes: maxHeaderBytes,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// shortErrorText returns the root cause of an HTTP client error.
func shortErrorText(err error) string {
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return "no response within " + queryTimeout.String()
	case errors.As(err, new(*net.OpError)):
		inner, _ := errors.AsType[*net.OpError](err)
		return inner.Err.Error()
	}
	text := err.Error()
	if _, cause, ok := strings.CutLast(text, ": "); ok {
		return cause
	}
	return text
}

// parseStatusPage fills in a from the parts of a status page that concern this host. Rows are
// decoded one at a time, as there may be many. now is our time when the page was generated.
func parseStatusPage(r io.Reader, ids []node.ID, a *Answer, now time.Time) error {
	d := json.NewDecoder(r)
	if err := expectDelim(d, '{'); err != nil {
		return err
	}
	rows := false
	for d.More() {
		key, err := d.Token()
		if err != nil {
			return err
		}
		switch key {
		case "now":
			var theirs time.Time
			err = d.Decode(&theirs)
			a.Ahead = theirs.Sub(now)
		case "beats":
			err = parseRejectedCounts(d, a)
		case "rows":
			rows = true
			err = findOwnRow(d, ids, a)
		default:
			err = d.Decode(new(json.RawMessage))
		}
		if err != nil {
			return err
		}
	}
	if !rows {
		return errors.New("no rows")
	}
	return expectDelim(d, '}')
}

func parseRejectedCounts(d *json.Decoder, a *Answer) error {
	var beats struct{ Rejected []Count }
	if err := d.Decode(&beats); err != nil {
		return err
	}
	a.Rejected = beats.Rejected[:min(len(beats.Rejected), maxDropReasons)]
	for i, c := range a.Rejected {
		a.Rejected[i].Name = c.Name[:min(len(c.Name), maxReasonLen)]
	}
	return nil
}

// findOwnRow looks for a row with ids[0]. If the node has several rows, any of them will do.
func findOwnRow(d *json.Decoder, ids []node.ID, a *Answer) error {
	if err := expectDelim(d, '['); err != nil {
		return err
	}
	for d.More() {
		var row struct {
			ID   string
			Host *struct {
				Age float64 `json:"age_seconds"`
			}
		}
		if err := d.Decode(&row); err != nil {
			return err
		}
		id, err := node.ParseID(row.ID)
		if err != nil || id != ids[0] || row.Host == nil {
			continue
		}
		a.Lists = true
		a.Age = time.Duration(min(max(row.Host.Age, 0), 1e6) * float64(time.Second))
	}
	return expectDelim(d, ']')
}

func expectDelim(d *json.Decoder, want json.Delim) error {
	t, err := d.Token()
	if err != nil {
		return err
	}
	if t != want {
		return fmt.Errorf("want %v", want)
	}
	return nil
}

// dialerFrom returns a dial function that uses a as the source address.
func dialerFrom(a netip.Addr) func(ctx context.Context, network, address string) (net.Conn, error) {
	return (&net.Dialer{LocalAddr: net.TCPAddrFromAddrPort(netip.AddrPortFrom(a, 0))}).DialContext
}
