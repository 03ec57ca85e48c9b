package control

import (
	"context"
	"net/http"
)

// Mirrored is the result of a full sync to one mirror target.
type Mirrored struct {
	To          string   `json:"to"`
	Farms       int      `json:"farms"`     // number sent
	Physicals   int      `json:"physicals"` // number sent
	Listed      int      `json:"listed"`    // how many of both the target has configured
	Differences []string `json:"differences"`
	Error       string   `json:"error,omitempty"` // set if the sync failed or may be incomplete
}

type MirrorRequest struct {
	To []string `json:"to"`
}

// MirrorNow makes the agent send its full pushed state to the given Athena API URLs or, without
// any, to its [[mirror]] targets.
func (c *Client) MirrorNow(ctx context.Context, urls ...string) (done []Mirrored, err error) {
	return done, c.Call(ctx, http.MethodPost, "/mirror", MirrorRequest{urls}, &done)
}
