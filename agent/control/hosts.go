package control

import (
	"context"
	"net/http"
	"net/netip"
)

// Host is a host of the cluster that has an agent. Each host chooses its own name.
type Host struct {
	ID       string     `json:"id"`
	Name     string     `json:"name"`
	Address  netip.Addr `json:"address"`
	Farms    []string   `json:"farms"` // that it serves
	IsSelf   bool       `json:"self"`
	IsFront  bool       `json:"front"`  // as far as its beats tell
	IsSilent bool       `json:"silent"` // its agent is stopped, or cannot be heard
	IsOut    bool       `json:"out"`    // it is drained, or one of its origins is down
	// HoldsAddress is set if it has a shared address. It is known only for the agent's own host.
	HoldsAddress bool `json:"holds_address"`
	// Visitors is the rate of the requests that it passes on as a front.
	Visitors float64 `json:"visitors"`
}

// Hosts returns the hosts that the agent trusts, including its own.
func (c *Client) Hosts(ctx context.Context) (all []Host, err error) {
	return all, c.Call(ctx, http.MethodGet, "/hosts", nil, &all)
}

// ReportOutdated tells the cluster which files differ on each front, by node ID. A front without
// any is up to date.
func (c *Client) ReportOutdated(ctx context.Context, files map[string][]string) error {
	return c.callAfterUpgrade(ctx, http.MethodPost, "/outdated", files, nil)
}

// TryReload is like a [Client.Reload] that rejects only errors. For the next minutes,
// [Client.UndoReload] can take it back.
func (c *Client) TryReload(ctx context.Context) error {
	return c.Call(ctx, http.MethodPost, "/reload?trial", nil, nil)
}

// UndoReload makes the agent use the configuration that [Client.TryReload] has replaced, whatever the
// files say.
func (c *Client) UndoReload(ctx context.Context) error {
	return c.Call(ctx, http.MethodPost, "/reload/undo", struct{}{}, nil)
}
