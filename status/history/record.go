package history

import (
	"cmp"
	"time"

	"backhand/gossip/node"
)

// The limits of a [Record]. It leaves out further entries.
const (
	MaxHosts = 250
	MaxSites = 100 // and as many farms
)

// Record holds what an agent has observed in a period. The zero value is a gap.
type Record struct {
	Start   time.Time
	Seconds float64 // for which the agent was observing

	Sites map[Site]node.PageTally
	Farms map[string]Farm
	Hosts map[string]Host // by name
	Costs Costs
}

// Site identifies the pages of one site in one farm. Name is empty if the farm has no known site.
type Site struct{ Farm, Name string }

// Farm holds the requests to a farm.
type Farm struct {
	Requests float64
	// Demand covers the whole period. In the record of an hour, it covers only the busiest ten
	// minutes that end in it, and PeakEnd is the number of minutes until then.
	Demand  Demand
	PeakEnd float64
}

// Demand says how much of a farm was in use. All fields are sums over its Seconds, which leave out
// the times at which a fault made the farm seem busier or idler than its visitors did.
type Demand struct {
	Seconds  float64
	Requests float64
	Work     float64 // busy workers
	Busy     float64 // the share of the farm in use
	// The share of the others that would be in use without the largest host is at least Least and
	// at most Most.
	Least, Most float64
	// These count the seconds with only one member, and with only one front.
	OneMember, OneFront float64
	// SharedCPUs counts those in which Least was due to CPUs that other farms use too, and Unequal
	// those in which the largest member had far more than its part.
	SharedCPUs, Unequal float64
}

// Add adds o to d.
func (d *Demand) Add(o Demand) {
	from := o.numbers()
	for i, n := range d.numbers() {
		*n += *from[i]
	}
}

func (d *Demand) numbers() [10]*float64 {
	return [...]*float64{&d.Seconds, &d.Requests, &d.Work, &d.Busy, &d.Least, &d.Most, &d.OneMember, &d.OneFront, &d.SharedCPUs, &d.Unequal}
}

// Role is the part that a host has in the cluster.
type Role string

// The roles. Their values are stored.
const (
	Member Role = "member"
	Static Role = "static"
	Front  Role = "front"
	Watch  Role = "watch" // it only reports its load
)

// Host holds the load of a host. Its numbers are sums over its Seconds, unless they say otherwise.
type Host struct {
	Role  Role
	Farms string // separated by newlines

	Seconds              float64 // for which it was listed
	Lost, Failing, Aside float64 // the seconds in which that was its worst condition
	Requests, Sent       float64 // that it has served, and that its clients have sent
	Busy                 float64 // the share of it that requests use

	Measured          float64 // the seconds over which the next fields are summed
	CPU, Load, Memory float64
	Other             float64 // the share that other work takes
	Work              Work    // from the part with the most other work
	Disk              float64 // the highest share in use on any disk; not a sum
	DiskPath          string

	workWeight float64 // Other of that part
}

// Work names other work; see [node.OtherWork].
type Work struct{ Kind, Unit string }

func (h *Host) sums() [12]*float64 {
	return [...]*float64{
		&h.Seconds, &h.Lost, &h.Failing, &h.Aside, &h.Requests, &h.Sent, &h.Busy, &h.Measured, &h.CPU, &h.Load, &h.Memory, &h.Other,
	}
}

// add adds a later period.
func (h *Host) add(o Host) {
	h.Role, h.Farms = o.Role, o.Farms
	from := o.sums()
	for i, n := range h.sums() {
		*n += *from[i]
	}
	// A unit gets its name only after some seconds.
	isNamed := o.Work.Kind == h.Work.Kind && o.Work.Unit != "" && h.Work.Unit == ""
	isUnnamed := o.Work.Kind == h.Work.Kind && o.Work.Unit == ""
	switch weight := cmp.Or(o.workWeight, o.Other); {
	case o.Work == h.Work, isUnnamed:
		h.workWeight += weight
	case isNamed:
		h.Work, h.workWeight = o.Work, h.workWeight+weight
	case weight > h.workWeight:
		h.Work, h.workWeight = o.Work, weight
	default:
		h.workWeight -= weight // a majority vote
	}
	if o.Disk >= h.Disk {
		h.Disk, h.DiskPath = o.Disk, o.DiskPath
	}
}

// Add adds a later period to r, which keeps its Start.
func (r *Record) Add(o *Record) {
	r.Seconds += o.Seconds
	for site, t := range o.Sites {
		r.AddSite(site, t)
	}
	for name, f := range o.Farms {
		r.AddFarm(name, f)
	}
	r.AddHosts(o.Hosts)
	r.Costs.AddAll(o.Costs)
}

// AddHosts adds the hosts of a later period. If there is no room, they displace those that have left.
func (r *Record) AddHosts(hosts map[string]Host) {
	excess := len(r.Hosts) - MaxHosts
	for name := range hosts {
		if _, ok := r.Hosts[name]; !ok {
			excess++
		}
	}
	for name := range r.Hosts {
		if _, ok := hosts[name]; !ok && excess > 0 {
			delete(r.Hosts, name)
			excess--
		}
	}
	for name, h := range hosts {
		r.AddHost(name, h)
	}
}

// AddSite adds pages to a site.
func (r *Record) AddSite(site Site, t node.PageTally) {
	if sum, ok := find(&r.Sites, site, MaxSites); ok {
		sum.Add(t)
		r.Sites[site] = sum
	}
}

// AddFarm adds requests to a farm.
func (r *Record) AddFarm(name string, f Farm) {
	if sum, ok := find(&r.Farms, name, MaxSites); ok {
		sum.Requests += f.Requests
		sum.Demand.Add(f.Demand)
		r.Farms[name] = sum
	}
}

// AddHost adds a later period to a host.
func (r *Record) AddHost(name string, h Host) {
	if sum, ok := find(&r.Hosts, name, MaxHosts); ok {
		sum.add(h)
		r.Hosts[name] = sum
	}
}

// find returns the value of a key, and whether the map has that key or room for it.
func find[K comparable, V any](m *map[K]V, key K, limit int) (V, bool) {
	if *m == nil {
		*m = map[K]V{}
	}
	v, ok := (*m)[key]
	return v, ok || len(*m) < limit
}
