package component

import "errors"

// The reasons why an agent accepts no change of its state. The text of ErrUpgrading is part of the
// protocol of the control socket.
var (
	ErrUpgrading = errors.New("an upgrade is in progress: try again in a moment")
	ErrStopping  = errors.New("the agent is shutting down")
)
