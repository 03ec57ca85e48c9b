package filter

import (
	"time"

	"backhand/proxy/h1"
)

// Farm is a farm with the chain that chooses its member. A row in router/rule_kinds.go gets one
// from ruleInput.newFarm.
type Farm interface{ FarmName() string }

// Subrequest is a GET that a filter sends to a farm. It is balanced and retried like a client's
// request and uses the same connections, but no route or rule applies to it.
type Subrequest struct {
	Farm    Farm
	Timeout time.Duration // for all attempts and the response body
	MaxBody int           // a longer response body is an error
	// NeedsBody reports whether the filter uses the body of a response. Otherwise it is discarded.
	NeedsBody func(status int) bool

	Host, Target string
	// Header holds header lines, each ending in CRLF. They are filtered like those of an untrusted
	// client, and the forwarding headers are rebuilt from the client's address and scheme.
	Header []byte
	// ForwardedHost is the value of X-Forwarded-Host.
	ForwardedHost string
	// Edit changes the resulting header lines in b[from:], once per attempt.
	Edit func(b []byte, from int) []byte
}

// Reply is the response to a Subrequest. It owns its memory.
type Reply struct {
	Status int
	Header []h1.Field // without hop-by-hop and framing headers
	Body   []byte     // nil if it is empty or was discarded
	// IsBodyLost is set if the body was needed, but exceeded the memory for replies. Otherwise a
	// long body counts toward that memory until the client's request ends.
	IsBodyLost bool
}
