package node

import (
	"cmp"
	"net"
	"net/netip"
	"net/url"
	"strings"
	"time"
)

// Physical is a statically configured server without an agent.
type Physical struct {
	Farm string
	Name string   // unique within the farm, except among replicas
	URL  *url.URL // its path is prefixed to each request's path, see Member.Path

	Replica Replica // zero unless the host in URL stands for several servers

	Capacity float64 // requests that it can run concurrently at full speed; 0 if unknown
	Weight   float64 // multiplies Capacity; 0 means 1
	Labels   []Label // like Node.Labels

	Standing Standing
	Forwards Forwards
	Stats    []Stat    // pushed statistics, sorted by unique name; at most MaxStats
	Updated  time.Time // when statistics last arrived; zero if never
}

// Member is a backend server: a node or physical that serves a farm. It is immutable once it is in
// a [Snapshot]. Per-request state is in Live, which outlives snapshots.
type Member struct {
	Key     string // unique within the cluster and stable from one snapshot to the next
	Name    string // display name; untrusted for nodes
	Farm    string
	Self    bool     // the member is this node
	Node    *Node    // nil for a physical
	Service *Service // the node's announcement for this farm; nil for a physical
	URL     *url.URL // nil for a node
	Live    *Live    // this agent's own observations; never nil

	Physical *Physical // nil for a node
	Hash     uint64    // derived from Key; the same on all nodes and in all versions

	// Demoted is since when the member has been failing in some class (see [Penalty]), or zero.
	Demoted time.Time

	// Other is the effect of the host's [OtherWork]; see [Member.OtherShareFor].
	Other OtherShare

	chances    uint32              // has a bit for each Class in which Other does not apply
	capacity   float64             // see Capacity
	host       *host               // nil for a physical
	assessment Health              // without the faults that Member.Health adds
	ratings    *[numClasses]rating // nil if it has no penalty

	hostPort string // cached by NewSnapshot; otherwise ""
	path     string // see Path
	nameHash uint64 // for a replica, the Hash that its physical has while it has one address
}

// Answers reports whether the member reports its [Load] with each response, as agents do.
func (m *Member) Answers() bool { return m.Node != nil && !m.Node.AnnounceOnly }

// minSlots is the lower bound of Slots, which is used as a divisor.
const minSlots = 0.01

// Slots returns the member's capacity: how many requests it runs concurrently at full speed, as
// announced or configured, or 1 if unknown. It includes a physical's weight and is always positive.
func (m *Member) Slots() float64 {
	switch {
	case m.Service != nil && m.Service.Slots > 0:
		return max(m.Service.Slots, minSlots)
	case m.Physical != nil:
		return max(cmp.Or(m.Physical.Capacity, 1)*cmp.Or(m.Physical.Weight, 1), minSlots)
	}
	return 1
}

// Capacity returns Slots as balancing uses it, without the differences within the farm that are
// probably noise or guesses.
func (m *Member) Capacity() float64 {
	if m.capacity > 0 {
		return m.capacity
	}
	return m.Slots()
}

// Weight returns the positive multiplier of the member's share of requests. The default is 1.
func (m *Member) Weight() float64 {
	switch {
	case m.Service != nil && m.Service.Weight > 0:
		return m.Service.Weight
	case m.Physical != nil && m.Physical.Weight > 0:
		return m.Physical.Weight
	}
	return 1
}

// WeightedCapacity returns Capacity times Weight: the member's relative share of the requests.
func (m *Member) WeightedCapacity() float64 {
	if m.Physical != nil {
		return m.Capacity() // already includes the weight
	}
	return m.Capacity() * m.Weight()
}

// Pushed returns the pushed statistic with the given name, and whether it exists.
func (m *Member) Pushed(name string) (float64, bool) {
	var all []Stat
	switch {
	case m.Physical != nil:
		all = m.Physical.Stats
	case m.Service != nil:
		all = m.Service.Pushed
	}
	for i := range all {
		if all[i].Name == name {
			return all[i].Value, true
		}
	}
	return 0, false
}

// Mu returns the announced service rate of one busy slot in requests per second, or 0 if unknown.
func (m *Member) Mu() float64 {
	if m.Service == nil {
		return 0
	}
	return m.Service.Mu
}

// memberKey returns the Member.Key of this node in the given farm.
func (id ID) memberKey(farm string) string { return id.String() + "/" + farm }

// Age returns the age of the member's metrics. It is always 0 for this node and for physicals.
func (m *Member) Age(now time.Time) time.Duration {
	if m.Self || m.Node == nil {
		return 0
	}
	return m.Node.Age(now)
}

// Stats returns the metrics of the member's host. They are all zero for a physical.
func (m *Member) Stats() *Stats {
	if m.Node == nil {
		return &zeroStats
	}
	return &m.Node.Stats
}

var zeroStats Stats // never written

// Addr returns the member's IP address, or false for a physical whose URL has none.
func (m *Member) Addr() (netip.Addr, bool) {
	if m.Node != nil {
		return m.Node.Addr.Addr(), true
	}
	a, err := netip.ParseAddr(m.URL.Hostname())
	return a, err == nil
}

// HostPort returns the host:port to dial. A physical's port defaults to that of its URL's scheme.
func (m *Member) HostPort() string {
	switch {
	case m.hostPort != "":
		return m.hostPort
	case m.Node != nil:
		return m.Node.Addr.String()
	}
	return HostPort(m.URL)
}

// Path returns the prefix for request paths: the escaped path of a physical's URL without a
// trailing slash. It is "" if there is none or if the member was not created by NewSnapshot.
func (m *Member) Path() string { return m.path }

func (m *Member) computePath() string {
	if m.URL == nil {
		return ""
	}
	return strings.TrimRight(m.URL.EscapedPath(), "/")
}

// Unfit returns why the member is ineligible for all chains, or "" if it is eligible. Missed beats
// are not a reason: each route's byAge decides how many it tolerates.
func (m *Member) Unfit() string {
	switch {
	case m.Node == nil && m.Physical != nil:
		return m.Physical.Standing.Reason()
	case m.Node == nil:
		return ""
	case m.Node.State == Draining, m.Node.State == Leaving:
		return m.Node.State.String()
	case m.Node.State != Up:
		return "state unknown"
	case m.IsDraining():
		return Draining.String()
	case !m.Service.Ready && m.Service.Why != "":
		return "origin down: " + m.Service.Why
	case !m.Service.Ready:
		return "origin down"
	}
	return ""
}

// A deployment of one farm cannot drain the whole node. It announces the service as not ready, with
// one of these reasons.
const (
	ReasonDrained   = "drained by backhand deploy"   // it keeps its sticky sessions
	ReasonWithdrawn = "withdrawn by backhand deploy" // it gets no requests; also after a long drain
	// ReasonDeployingPrefix precedes the reason of an origin that also fails its health check, while
	// its node is up. It keeps the origin from being used as a last resort.
	ReasonDeployingPrefix = "deploying: "
	// ReasonFailedDeployment is like ReasonWithdrawn, but lasts until an operator acts.
	ReasonFailedDeployment = ReasonDeployingPrefix + "failed"
)

func (s *Service) isDrained() bool { return !s.Ready && s.Why == ReasonDrained }

// IsDraining reports whether the member is a node that is draining, or that a deployment has taken
// out of this farm.
func (m *Member) IsDraining() bool {
	if m.Node == nil {
		return false
	}
	why := m.Service.Why
	return m.Node.State == Draining ||
		(!m.Service.Ready && (why == ReasonDrained || why == ReasonWithdrawn || strings.HasPrefix(why, ReasonDeployingPrefix)))
}

// eligibleExceptDraining reports whether the member is draining but otherwise eligible. An agent
// that is shutting down counts as draining for its own clients, who would wait for it in vain.
func (m *Member) eligibleExceptDraining() bool {
	switch {
	case m.Node != nil:
		isDraining := m.Node.State == Draining || (m.Self && m.Node.State == Leaving)
		return (isDraining && m.Service.Ready) || (m.Node.State != Leaving && m.Service.isDrained())
	case m.Physical != nil:
		return m.Physical.Standing.Drain && m.Physical.Standing.eligibleExceptDraining()
	}
	return false
}

// HostPort returns the host:port to dial for u, with the scheme's default port if u has none. For a
// [SocketURL] it returns "unix:" followed by the socket's path.
func HostPort(u *url.URL) string {
	switch {
	case strings.HasPrefix(u.Opaque, "//"+socketPrefix):
		file, _, _ := strings.Cut(u.Opaque[len("//"+socketPrefix):], ":")
		return u.Opaque[len("//") : len("//"+socketPrefix)+len(file)]
	case u.Port() != "":
		return u.Host
	case u.Scheme == "https":
		return net.JoinHostPort(u.Hostname(), "443")
	}
	return net.JoinHostPort(u.Hostname(), "80")
}
