// Package control is the client of an agent's control socket, and has the types of its commands and
// results. The commands in cmd/backhand use it, and so does the old process of an upgrade. The two
// ends may be of successive releases, so the JSON keys are part of the protocol.
package control
