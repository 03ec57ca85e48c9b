// Package athena implements mod_athena's HTTP API. Programs use it to ask which member of a farm to
// use, inspect farms, physicals and the agent, push statistics and set states. The package handles
// paths, query syntax, field codes and responses. An [Engine] chooses members and applies updates.
//
// The API reference is contrib/docs/reference/athena-api.md.
package athena
