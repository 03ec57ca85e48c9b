// Package setup implements 'backhand setup', which prepares a host to join a cluster. It inspects
// the host, asks for its role, writes its first configuration file, and moves its web server off
// ports 80 and 443. [Run] lists the steps.
//
// # Invariants
//
//   - Nothing changes on the host until all questions are answered and the configuration is valid.
//   - An existing configuration or key file is never overwritten, and keys are never printed.
//   - A web server is edited only with the user's approval, and a failed move is rolled back.
//   - Flags, signals and exit codes belong to the caller; see [Options] and [Env].
package setup
