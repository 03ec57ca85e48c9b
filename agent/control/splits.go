package control

import (
	"context"
	"errors"
	"net/http"

	"backhand/proxy/route"
)

// SplitCommand changes or queries the shares of a route with a split.
type SplitCommand struct {
	Route  string `json:"route"`  // its name; in a query, "" selects all routes
	Shares string `json:"shares"` // see [route.ParseSplit]; "" for a query or a reset
	Reset  bool   `json:"reset"`
	User   string `json:"user"`
	Force  bool   `json:"force"` // even if no farm has a member, or another site is affected
}

// SplitReport is the state of a route with a split on all fronts.
type SplitReport struct {
	Route    string          `json:"route"`
	Override route.Split     `json:"override,omitempty"` // percentages by farm; nil if none is set
	By       string          `json:"by,omitempty"`       // the operator who last set or reset it
	Nodes    []SplitNode     `json:"load_balancers"`
	Sides    []SplitSideLoad `json:"farms"`
	// Unreached are the nodes that did not answer, but show no sign of being fronts.
	Unreached []string `json:"unreached_members,omitempty"`
}

// SplitNode is the state of a split on one front.
type SplitNode struct {
	Name   string      `json:"name"`
	Shares route.Split `json:"shares,omitempty"` // in effect; nil if unknown or there is no split
	File   route.Split `json:"file,omitempty"`
	// Problem says why the node has not confirmed the latest change. It is "" if it has.
	Problem string `json:"problem,omitempty"`
}

// SplitSideLoad summarizes a route's requests to a farm in the last ten seconds, on all
// fronts that answered. Latency is the time to the response headers.
type SplitSideLoad struct {
	Farm      string  `json:"farm"`
	Rate      float64 `json:"requests_per_second"`
	ErrorRate float64 `json:"error_ratio"` // from 0 to 1
	P50       float64 `json:"p50_seconds"`
	P99       float64 `json:"p99_seconds"`
}

// Split runs the command on all agents that can be reached, and returns the resulting state.
func (c *Client) Split(ctx context.Context, cmd SplitCommand) (all []SplitReport, err error) {
	err = c.Call(ctx, http.MethodPost, "/split", cmd, &all)
	return all, err
}

// IsQuery reports whether the command changes nothing.
func (c SplitCommand) IsQuery() bool { return c.Shares == "" && !c.Reset }

// Check validates the command without knowing the routes.
func (c SplitCommand) Check() (err error) {
	switch {
	case c.IsQuery():
	case c.Route == "":
		err = errors.New("missing route: 'backhand split' lists the routes")
	case c.Reset && c.Shares != "":
		err = errors.New("a reset takes no shares")
	case !c.Reset:
		_, err = route.ParseSplit(c.Shares)
	}
	return err
}
