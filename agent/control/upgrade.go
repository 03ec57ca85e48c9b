package control

import (
	"context"
	"net/http"
)

// Upgraded is the result of a live upgrade.
type Upgraded struct {
	From     string `json:"from"` // old version
	To       string `json:"to"`
	PID      int    `json:"pid"` // of the new process
	OldPID   int    `json:"old_pid"`
	Requests int    `json:"requests"` // still in flight in the old process
}

// Upgrade makes the agent start its binary again and hand over to the new process. On error the old
// process continues unchanged.
func (c *Client) Upgrade(ctx context.Context) (done Upgraded, err error) {
	err = c.Call(ctx, http.MethodPost, "/upgrade", nil, &done)
	return done, err
}
