// Package releases implements 'backhand deploy --all' and 'backhand rollback', and keeps the record of
// the commands that have installed a host's releases.
//
// The agents arrange the turns and judge the release, exactly as for 'backhand deploy' on each host.
// This package only starts those deployments, and sums them up.
//
// These invariants hold:
//
//   - No command runs before every reachable member has been locked and has found the program.
//   - A host that has begun to install finishes, whatever happens to the operator.
//   - A rollback runs only a command from the host's own record.
package releases
