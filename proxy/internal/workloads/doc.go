// Package workloads has only tests. They run the real proxy and balancing code against model servers
// and clients on a simulated clock, and compare the results with least connections.
//
// The tests need the build tag long.
package workloads
