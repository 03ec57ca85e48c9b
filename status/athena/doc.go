// Package athena is mod_athena's interface over HTTP: programs ask it which member of a farm to use, look at farms, physicals and
// the engine, push statistics and set states. It owns the paths, the grammar, the codes and the replies; who is chosen, and
// what becomes of an update, is its [Engine]'s business.
//
// The reference of the interface is contrib/docs/athena-api.md.
package athena
