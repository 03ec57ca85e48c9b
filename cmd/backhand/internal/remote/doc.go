// Package remote lets a command work on the hosts of a cluster through the operator's ssh and sudo.
//
// On each host, including the operator's own, it starts 'backhand assist', and exchanges lines of JSON
// with that process. Files and programs thus never pass through the agents.
//
// These invariants hold:
//
//   - Nothing that a host has announced reaches a shell, and no name can be read as an option of ssh.
//   - A connection is used only after its host has shown to be the one that was meant.
//   - An assistant learns within silenceLimit that the operator is gone, and then cleans up alone.
//   - Without a terminal, nothing waits for a password.
package remote
