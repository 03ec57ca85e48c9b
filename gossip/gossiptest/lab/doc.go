// Package lab simulates several hosts on one machine for integration tests. Each host is a network
// namespace with its own addresses, routes and loopback. The bridge between them has a namespace
// too, so the machine's network is untouched. Tests can cut links and drop packets.
//
//	l := lab.New(t, 3)
//	l.Host(1).Start(t, agent, "run", "--config", file)
//	resp, err := l.Host(2).HTTPClient(t).Get("http://10.58.4.1/")
//	l.Cut(1) // disconnect host 1
//
// A lab needs root, iproute2 and nftables, so its tests run only with BACKHAND_TEST=all ([Need]),
// and one at a time per machine ([Lock]). A lab is removed when its test ends, even by a crash.
//
// All hosts share the machine's CPUs and load average, so measurements depend on its current load.
//
// Importing the package replaces a TMPDIR that is too long for Unix sockets with /tmp.
package lab
