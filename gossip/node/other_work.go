package node

// OtherWork says how much of a host is unavailable to its requests, and why. The zero value means
// that all of it is available.
type OtherWork struct {
	Share float64 // of the host, from 0 to 1
	Kind  string  // "cpu", "steal", "disk" or "memory"
	Unit  string  // for "cpu", the unit, slice or container that uses most of it, or ""; untrusted
}

// The values of OtherWork.Kind.
const (
	kindCPU    = "cpu"
	kindSteal  = "steal"
	kindDisk   = "disk"
	kindMemory = "memory"
)

// String returns a clause about the host, such as "backup.service takes its CPUs", or "".
func (w OtherWork) String() string { return w.Describe("", false) }

// Describe is like String, but names the host unless that is "", and may use the past tense.
func (w OtherWork) Describe(host string, isPast bool) string {
	cpus, programs, takes, take, wait := "its CPUs", "its programs", " takes ", " take ", " wait "
	if host != "" {
		cpus, programs = "the CPUs of "+host, "the programs on "+host
	}
	if isPast {
		takes, take, wait = " took ", " took ", " waited "
	}
	switch {
	case w.Kind == kindCPU && w.Unit != "":
		return w.Unit + takes + cpus
	case w.Kind == kindCPU:
		return "other programs" + take + cpus
	case w.Kind == kindSteal:
		return "the hypervisor" + takes + cpus
	case w.Kind == kindDisk:
		return programs + wait + "for the disk"
	case w.Kind == kindMemory:
		return programs + wait + "for memory"
	}
	return ""
}

// OtherWork returns the other work on the host of the node with that ID. A silent node has none.
func (s *Snapshot) OtherWork(id ID) OtherWork {
	if h := s.hosts[id]; h != nil && h.losses != nil {
		return h.losses.OtherWork
	}
	return OtherWork{}
}

// ForeignCPU returns the share of the node's CPUs that other programs certainly took during its last
// beat. Unlike [OtherWork], it has no memory.
func (s *Snapshot) ForeignCPU(id ID) float64 {
	if h := s.hosts[id]; h != nil && h.losses != nil {
		return h.losses.foreignCPU
	}
	return 0
}

// losses returns the losses of the member's host, or nil if they are unknown.
func (m *Member) losses() []loss {
	if m.host == nil || m.host.losses == nil {
		return nil
	}
	return m.host.losses.losses[:]
}

// OtherWork returns the other work on the member's host. A physical has none.
func (m *Member) OtherWork() OtherWork {
	if m.host == nil || m.host.losses == nil {
		return OtherWork{}
	}
	return m.host.losses.OtherWork
}
