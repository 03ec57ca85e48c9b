package control

import (
	"context"
	"log/slog"
	"net/http"
	"net/netip"

	"backhand/agent/config"
	"backhand/agent/internal/failover/sharedip"
)

// SharedAddress is the status of one of the virtual IP addresses in [config.Addresses].
type SharedAddress struct {
	Address netip.Addr `json:"address"`
	Holders []string   `json:"holders"` // node names; normally exactly one
	Spares  []string   `json:"spares"`  // nodes that could take over
	Finding string     `json:"finding,omitempty"`
}

// Addresses returns the status of the shared addresses as the agent knows it.
func (c *Client) Addresses(ctx context.Context) (list []SharedAddress, err error) {
	err = c.Call(ctx, http.MethodGet, "/addresses", nil, &list)
	return list, err
}

// TakeAddresses declares that the configured shared addresses belong to the agent's cluster, even if
// other hosts have used them. Its host still takes only those that are free.
func (c *Client) TakeAddresses(ctx context.Context) (list []SharedAddress, err error) {
	err = c.Call(ctx, http.MethodPost, "/addresses/take", nil, &list)
	return list, err
}

// KeepAddresses acquires and releases the shared addresses configured in file on behalf of the
// agent, until ctx is done. It needs CAP_NET_ADMIN and CAP_NET_RAW, which the agent should not
// have, so it belongs in a separate process.
func (c *Client) KeepAddresses(ctx context.Context, file string, log *slog.Logger) error {
	host, err := sharedip.OpenHost()
	if err != nil {
		return err
	}
	defer host.Close()
	k := sharedip.Manager{
		Network: host, Log: log,
		LoadSettings: func() (sharedip.Settings, error) {
			a, err := config.AddressesOf(file)
			return sharedip.Settings(a), err
		},
		SendReport: func(ctx context.Context, r sharedip.Report) (view sharedip.ClusterView, err error) {
			err = c.Call(ctx, http.MethodPost, "/addresses", r, &view)
			return view, err
		},
	}
	return k.Run(ctx)
}
