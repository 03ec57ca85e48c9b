// Package dnsfailover keeps the A and AAAA records of the fronts true.
//
// There is no leader, and the zone is the only shared state. Each host probes the public addresses
// of the others, reads each record set, and decides alone. That is safe because any live
// front serves the whole site, a host that was removed by mistake adds itself again, and no
// write can empty a set.
//
//	decide.go    the rules, as a pure function of a history
//	history.go   the observations and writes that the rules depend on
//	lag.go       name servers that are behind the zone
//	memory.go    this host's entry, and the hosts that are expected, across restarts
//	host_names.go which entry of the list is this host
//	keeper.go    the loop for one record set
//	probe.go     probes and their responses
//	report.go    status, findings, events and the progress of a drain
//	component.go the lifecycle within an agent
//	check.go     the test for 'backhand doctor'
package dnsfailover
