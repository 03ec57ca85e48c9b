// Package filter is the interface between the proxy and its route rules.
package filter

// Source says where a response comes from.
type Source uint8

// The sources of a response.
const (
	FromMember Source = iota
	FromTunnel        // a member's 101
	FromPage          // a member's status and headers, with an error page as the body
	FromAgent         // this agent's own response, with or without an error page
)
