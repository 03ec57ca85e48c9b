// Package deploy is the agent's side of 'backhand deploy'. The [Deployer] connects three packages
// to the agent's beats, health checks and state directory:
//
//   - rollout decides whose turn it is, and has the protocol.
//   - farmguard decides whether a host may leave its farms.
//   - trial decides whether a release works.
//
// command.go serves the command. deployer.go advances the deployments from the input in view.go,
// checks.go and verdict.go, and announcement.go, events.go and status.go publish the result. The
// Deployer also makes an operator's drains, with the inquiry in inquiry.go, because they change
// the same state.
package deploy
