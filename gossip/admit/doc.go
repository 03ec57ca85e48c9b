// Package admit counts the requests at this host's origin, learns its capacity, and queues requests
// in an overload. A [Meter] does that for one origin. The package uses no sockets and no clock.
//
// The documentation of package node lists these mechanisms with the others of balancing, each with
// the bound on its harm.
package admit
