package control

import (
	"context"
	"errors"
	"net/http"
	"time"
)

// BanCommand bans or unbans an address or network.
type BanCommand struct {
	Address string `json:"address"`
	Unban   bool   `json:"unban"`
	User    string `json:"user"`
	// Reason is recorded with a ban. An unban with a reason lifts only a ban with the same reason
	// that was made on this host.
	Reason string `json:"reason"`

	// A ban needs one of For and Forever.
	For        time.Duration `json:"for_ns"`
	Forever    bool          `json:"forever"`
	KeepLonger bool          `json:"keep_longer"` // do not replace a ban that ends later
}

// BanReport is the result of a [BanCommand].
type BanReport struct {
	Network string `json:"network"` // as stored: an IPv6 address becomes its /64
	// Ban is the network's ban after the command, or nil. The command may have left it unchanged.
	Ban       *Ban      `json:"ban,omitempty"`
	Changed   bool      `json:"changed"`
	CoveredBy []string  `json:"covered_by,omitempty"` // wider networks that are banned
	Hosts     []BanHost `json:"hosts"`                // this host first, unless it only announces
	// IsLocal is set if keys are not enforced, so that no other host is affected.
	IsLocal bool `json:"local,omitempty"`
	// IsBatched is set if the command was part of a burst. Hosts then omits the other hosts, which
	// receive the change in the background.
	IsBatched bool `json:"batched,omitempty"`
}

// BanHost is the result of a [BanCommand] on one host.
type BanHost struct {
	Name           string `json:"name"`
	IsLoadBalancer bool   `json:"load_balancer"`     // a guess if the host did not answer
	Problem        string `json:"problem,omitempty"` // why it did not apply the change
	Exempt         string `json:"exempt,omitempty"`  // a node or proxy that it does not ban
}

// Ban is a banned address or network.
type Ban struct {
	Network string    `json:"network"`
	Expires time.Time `json:"expires,omitzero"` // zero for never
	By      string    `json:"by"`
	Reason  string    `json:"reason"`
	Note    string    `json:"note,omitempty"` // why this host does not enforce all of it
}

// Ban runs the command on all agents that can be reached. It waits up to 20 s for an upgrade.
func (c *Client) Ban(ctx context.Context, cmd BanCommand) (report BanReport, err error) {
	return report, c.callAfterUpgrade(ctx, http.MethodPost, "/ban", cmd, &report)
}

// Bans returns the bans that the agent knows, sorted by address.
func (c *Client) Bans(ctx context.Context) (all []Ban, err error) {
	err = c.Call(ctx, http.MethodGet, "/bans", nil, &all)
	return all, err
}

// Check validates the command without knowing the cluster.
func (c BanCommand) Check() error {
	if !c.Unban && !c.Forever && (c.For < time.Second || c.For > MaxBanDuration) {
		return errors.New("the duration must be between 1s and 3650d, or forever")
	}
	_, err := ParseBanNetwork(c.Address)
	return err
}
