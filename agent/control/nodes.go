package control

import (
	"context"
	"net/http"
)

// Command is a request to drain or undrain a node.
type Command struct {
	Node   string `json:"node"`   // name, address or ID; empty for the local node
	Do     string `json:"do"`     // "drain", "undrain", or empty to query the state
	Reason string `json:"reason"` // at most node.MaxWhy bytes
	User   string `json:"user"`   // user who issued the command
	Force  bool   `json:"force"`  // drain even the last member of a farm, or the last front

	// ForReboot makes a drain of the local node wait for its turn, and end after the next boot.
	ForReboot bool `json:"for_reboot,omitempty"`
	// Withdraw, with the command drain, makes a drained node refuse its sticky sessions too.
	Withdraw bool `json:"withdraw,omitempty"`
	// OnlyIfSole restricts Force to farms that have no other member.
	OnlyIfSole bool `json:"only_if_sole,omitempty"`
	// DNS asks for [NodeStatus.DNSWait] instead of the requests.
	DNS bool `json:"dns,omitempty"`
}

// NodeStatus is a node's status, mostly according to its last beat.
type NodeStatus struct {
	ID           string   `json:"id"`
	Name         string   `json:"name"`
	State        string   `json:"state"`    // up, draining, leaving or silent
	Beat         uint64   `json:"beat"`     // beat sequence number
	AnnounceOnly bool     `json:"direct"`   // announce-only: its agent sees no requests
	Requests     int      `json:"requests"` // in flight, except upgraded connections
	Arrivals     float64  `json:"arrivals"` // requests per second
	LastOf       []string `json:"last_of"`  // farms that the drain left without a member

	// Connections is set if Direct is, and Requests counts the web server's open connections.
	Connections bool `json:"connections,omitempty"`

	Unhealthy string  `json:"unhealthy"`        // why one of its origins is down, or ""
	Interval  float64 `json:"interval_seconds"` // between health checks

	// Clients is the rate of requests per second that the node has received directly from clients
	// during its last beat interval. HadClients reports whether it had any in the last 10 s.
	Clients    float64 `json:"clients,omitempty"`
	HadClients bool    `json:"had_clients,omitempty"`
	// Warnings names the routes that keep using the node's web server after the command "drain",
	// and with [Command.DNS] the records that will not follow the node's state.
	Warnings []string `json:"warnings,omitempty"`
	// DNSWait says why DNS failover has not yet moved clients to or from the node, or is empty.
	DNSWait string `json:"dns_wait,omitempty"`
	// TurnWait says why a command with [Command.ForReboot] has not drained the node, or is empty.
	TurnWait string `json:"turn_wait,omitempty"`

	Serves       bool `json:"serves,omitempty"`        // it is a member of some farm
	Rebooting    bool `json:"rebooting,omitempty"`     // the local node is drained for a reboot
	MovesAddress bool `json:"moves_address,omitempty"` // it holds a shared address that another node would take
}

// Command drains or undrains a node and returns its status. If the agent is too old to support
// this, the error wraps [errors.ErrUnsupported].
func (c *Client) Command(ctx context.Context, cmd Command) (s NodeStatus, err error) {
	err = c.Call(ctx, http.MethodPost, "/command", cmd, &s)
	return s, err
}

// Forget removes the silent nodes with the given name, address or ID from the local agent and, if
// keys are enforced, from its peers. It returns a description of the result for the user.
func (c *Client) Forget(ctx context.Context, name, user string) (report string, err error) {
	err = c.Call(ctx, http.MethodPost, "/forget", Command{Node: name, User: user}, &report)
	return report, err
}
