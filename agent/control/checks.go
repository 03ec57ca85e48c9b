package control

import (
	"context"
	"net/http"
	"net/url"

	"backhand/gossip/doctor"
)

// CheckResult is the result of one diagnostic check that the agent ran for 'backhand doctor'.
type CheckResult struct {
	What     string      `json:"What"`    // subject, such as "www2 (10.58.4.2:80)"
	Problem  string      `json:"Problem"` // a full sentence; empty if the check passed
	Remedy   string      `json:"Remedy"`
	Harmless bool        `json:"Harmless"` // no route on this host uses the subject
	Code     doctor.Code `json:"Code,omitempty"`
}

// RunChecks makes the agent check its listeners, routes, certificates, origins and members.
func (c *Client) RunChecks(ctx context.Context) (all []CheckResult, err error) {
	return all, c.Call(ctx, http.MethodPost, "/try", nil, &all)
}

// Trace returns how the agent handled a recent request, given its unique User-Agent header, which
// must begin with "backhand-doctor/". The result is zero if the agent has not seen the request.
func (c *Client) Trace(ctx context.Context, userAgent string) (t CheckResult, err error) {
	err = c.Call(ctx, http.MethodGet, "/trace?agent="+url.QueryEscape(userAgent), nil, &t)
	return t, err
}
