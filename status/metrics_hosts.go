package status

import (
	"github.com/prometheus/client_golang/prometheus"

	"backhand/gossip/text/human"
)

// hostMetrics are the load, CPU and memory that each node announces.
type hostMetrics struct {
	descs []*prometheus.Desc

	load, cpus, cpuUsed, memoryTotal, memoryAvailable *prometheus.Desc
	otherWork, otherWorkShare                         *prometheus.Desc
}

func newHostMetrics() *hostMetrics {
	m := &hostMetrics{}
	d := func(name, help string) *prometheus.Desc {
		m.descs = append(m.descs, prometheus.NewDesc(name, help, []string{"node", "id"}, nil))
		return m.descs[len(m.descs)-1]
	}
	m.load = d("backhand_node_load1",
		"One-minute load average of the node. Like its CPU and memory metrics, it is absent while "+
			"the node is silent.")
	m.cpus = d("backhand_node_cpus", "CPUs that the node may use.")
	m.cpuUsed = d("backhand_node_cpu_used_ratio",
		"Share of the node's CPUs in use over the last 10 s, from 0 to 1.")
	m.memoryTotal = d("backhand_node_memory_total_bytes", "Memory of the node. 0 if unknown.")
	m.memoryAvailable = d("backhand_node_memory_available_bytes",
		"Memory that the node can use without swapping.")
	m.otherWork = d("backhand_node_other_work",
		"1 if the node is busy with work that its requests do not cause, else 0.")
	m.otherWorkShare = d("backhand_node_other_work_ratio",
		"Share of the node that other programs, the hypervisor or waiting for the disk or memory "+
			"take from its requests, from 0 to 1.")
	return m
}

func (m *hostMetrics) collect(e *metricEmitter, cs *clusterStatus) {
	for _, entry := range cs.allMembers.onePerNode().limitByPriority(maxMemberSeries) {
		if !entry.hasHostMetrics() {
			continue
		}
		n := entry.member.Node
		name, id, host := human.Printable(n.Name), n.ID.String(), newHost(n, n.Age(cs.now))
		cs.fillHost(host, n.ID)
		e.gauge(m.load, host.Load, name, id)
		e.gauge(m.cpus, float64(host.CPUs), name, id)
		e.gauge(m.cpuUsed, host.CPUShare(), name, id)
		e.gauge(m.memoryTotal, float64(host.MemTotal), name, id)
		e.gauge(m.memoryAvailable, float64(host.MemAvailable), name, id)
		e.gauge(m.otherWork, BoolToFloat(host.OtherWork), name, id)
		e.gauge(m.otherWorkShare, host.OtherWorkShare, name, id)
	}
}
