// Package e2e has only tests. They run the built binary and its packages as operators do: on
// loopback, in network namespaces, beside earlier releases, and with real servers and browsers.
//
// The tests need the build tag long.
package e2e
