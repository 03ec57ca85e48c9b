// Package outside checks a site's names as a visitor sees them. It reads their addresses from the
// public name servers, and contacts each address.
//
// The check runs on the hosts themselves, which may not see what visitors see: NAT may not loop
// back, a firewall may block outgoing connections, and DNS may have an internal view. So an address
// is reported only with evidence that the fault is not in this host's view, and is otherwise
// unknown.
//
//	component.go applies the configuration, and responds to probes
//	probe.go     the request that agents respond to, also for DNS failover
//	contact.go   the probes that one address gets
//	judge.go     the state of an address, as a pure function of the evidence
//	checker.go   when names are checked, and the results
//	visits.go    the connections that show that this host's own port is open
//	challenge.go the test of an ACME challenge before an order
//	report.go    findings, status and the result for 'backhand doctor'
package outside
