package control

import (
	"context"
	"net/http"
	"net/netip"
	"time"

	"backhand/status"
)

// MaintenanceCommand begins or ends a maintenance. With neither On nor Off, it only asks.
type MaintenanceCommand struct {
	On    bool           `json:"on"`
	Off   bool           `json:"off"`
	Site  string         `json:"site"`   // a host name; "" for all sites
	Allow []netip.Prefix `json:"allow"`  // the clients that get through
	For   time.Duration  `json:"for_ns"` // 0 for an open end
	User  string         `json:"user"`
}

// MaintenanceReport is the result of a [MaintenanceCommand].
type MaintenanceReport struct {
	Names  []string           `json:"names,omitempty"` // of the command's site
	Closed []ClosedSite       `json:"closed"`          // after the command
	Fronts []MaintenanceFront `json:"fronts"`
}

// ClosedSite is a site in maintenance, or all sites.
type ClosedSite struct {
	status.Maintenance
	Allow []netip.Prefix `json:"allow,omitempty"`
}

// MaintenanceFront is the result of a [MaintenanceCommand] on one front.
type MaintenanceFront struct {
	Name    string `json:"name"`
	Problem string `json:"problem,omitempty"` // why it did not apply the change
	// IsAway is set if its agent is silent or stopped. It applies the change when it returns.
	IsAway bool `json:"away,omitempty"`
}

// Maintenance runs the command on all agents that can be reached.
func (c *Client) Maintenance(ctx context.Context, cmd MaintenanceCommand) (report MaintenanceReport, err error) {
	return report, c.callAfterUpgrade(ctx, http.MethodPost, "/maintenance", cmd, &report)
}
