package agent

import (
	"context"
	"net/http"

	"backhand/agent/internal/recent"
)

// The argument and result types of [Client.Errors] and [Client.Top].
type (
	ErrorQuery    = recent.FailureQuery
	ErrorReport   = recent.FailureReport
	FailedRequest = recent.Failure
	TopQuery      = recent.TopQuery
	TopReport     = recent.TopReport
	TopRow        = recent.Row
	QueriedHost   = recent.Host
)

// Errors returns the recent failed requests of all agents that can be reached.
func (c *Client) Errors(ctx context.Context, q ErrorQuery) (r ErrorReport, err error) {
	err = c.call(ctx, http.MethodPost, "/errors", q, &r)
	return r, err
}

// Top returns the leading paths and clients of all load balancers that can be reached.
func (c *Client) Top(ctx context.Context, q TopQuery) (r TopReport, err error) {
	err = c.call(ctx, http.MethodPost, "/top", q, &r)
	return r, err
}
