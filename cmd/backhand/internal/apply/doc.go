// Package apply implements 'backhand apply', which gives all fronts the files of one.
//
// The operator's side is a [Command], and each front's is a [Front]. It locks every front, lets each build
// and check its new directory, and then activates them in turn, the one with the fewest visitors
// first. A front goes back by itself unless it is told to keep the result.
//
// These invariants hold:
//
//   - A front's directory is exchanged in one step, so it is always whole.
//   - Files go only to a host that has routes, or that has no configuration and was named.
//   - A front keeps its [node] and its [[serve]]. Only a site's file brings or takes a [[serve]].
//   - A file is replaced without --force only if the operator's front knows that version of it.
//   - The operator's own files are never changed.
package apply
