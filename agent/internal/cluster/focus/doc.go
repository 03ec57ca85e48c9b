// Package focus selects the nodes that an agent of a large cluster follows in detail, and prepares
// its chains for a snapshot.
package focus
