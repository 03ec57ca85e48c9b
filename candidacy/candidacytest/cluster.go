package candidacytest

import (
	"cmp"
	"fmt"
	"math"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"backhand/gossip/node"
)

// Farm is the farm that members belong to, unless farm= says otherwise.
const Farm = "web"

// Now is the time at which clusters are looked at.
func Now() time.Time { return time.Date(2026, time.November, 21, 12, 0, 0, 0, time.UTC) }

// Cluster returns the farm [Farm] of a cluster written as text, without members if none serves it. It panics if it
// cannot read the text.
func Cluster(text string) *node.Farm {
	if f := Snapshot(text).Farm(Farm); f != nil {
		return f
	}
	return &node.Farm{FarmInfo: node.FarmInfo{Name: Farm}}
}

// Snapshot returns a cluster written as text: a member a line, blank lines and those that begin with # aside. Members
// come as in every snapshot: self, then nodes by name, then physicals. It panics if it cannot read the text.
//
// In front of the name may stand "self", "physical" or "farm". Behind it may stand any of
//
//	addr=10.0.0.7:8080    default: 10.0.0.N:80, N being the number of the line's member
//	url=http://app1:8080  of a physical; default: http://10.0.0.N
//	farm=web,reports      default: web
//	state=draining        or leaving; default: up
//	down=why              the origin is down; of a physical and a farm: it was said to be
//	age=7s                since the beat came; default: 0
//	sample=200ms          how old the figures were then; default: 0
//	interval=1s           between two beats; default: 1s
//	load=0.2  idle=93%  cpus=4  speed=100  mem=45%  dispatched=20  tls=true
//	zone=a  label=gpu  label=rack=7  labels=gpu,rack=7    labels add up; of a physical, too
//	slots=4  mu=10  workers=150  busy=3  inflight=3  average=2.5  arrivals=30
//	served=100  serve=25ms
//	stat.queue=3          that programs push; of a physical, too
//	capacity=4  weight=2  of a physical; the weight of a node, too
//	off=why  out          of a physical; off, as down, of a farm, too. A reason may be left away
//	drain=why             of a physical
//	standing=3m           since when it stands so; default: not known
//	updated=5s            since statistics of a physical came; default: 0s if there are any, else never
//	forward_off=http://sorry/  forward_down=reports    of a physical and a farm: a URL, or the name of a farm
//	since=10s             how long it may be chosen; default: 1h
//	heard=7/4/10@2        just now it has said that 7 were under way on 4 slots of 10 a second each; then 2 of them were ours;
//	                      default of all but the first: slots, mu, 0
//	outstanding=2         requests that we have under way there
//	predicted=2           requests that were added to its figures since its beat
//	errors=2              requests that it failed just now
//	latency=20ms          how long it took lately
//	unreachable=true      a connect to it failed just now
//
// Whether a physical is out is said here, as in a snapshot: what is expected of it is another's business. A farm needs no
// line, unless there is something to say of it.
//
// The high-water mark is what the nodes' loads make it.
func Snapshot(text string) *node.Snapshot {
	p := node.Parts{Live: node.NewLiveSet()}
	var rows []*row
	members := 0
	for i, line := range strings.Split(text, "\n") {
		words := strings.Fields(line)
		if len(words) == 0 || strings.HasPrefix(words[0], "#") {
			continue
		}
		r := newRow(members + 1)
		if err := r.read(words); err != nil {
			panic(fmt.Sprintf("candidacytest: line %d, %q: %v", i+1, strings.TrimSpace(line), err))
		}
		rows = append(rows, r)
		if !r.farm {
			members++
		}
	}
	for _, since := range joined(rows) {
		p.Taken, p.Nodes, p.Physicals, p.Farms = Now().Add(-since), nil, nil, nil
		for _, r := range rows {
			if r.since >= since {
				r.addTo(&p)
			}
		}
		node.NewSnapshot(p)
	}
	p.Taken, p.Nodes, p.Physicals, p.Farms = Now(), nil, nil, nil
	for _, r := range rows {
		r.addTo(&p)
	}
	p.HighWater = new(node.HighWater).Update(p.Nodes, nil, p.Taken)
	s := node.NewSnapshot(p)
	for _, r := range rows {
		r.setLive(s)
	}
	return s
}

// joined returns how long ago rows joined, the first of them first.
func joined(rows []*row) []time.Duration {
	var all []time.Duration
	for _, r := range rows {
		all = append(all, r.since)
	}
	slices.SortFunc(all, func(a, b time.Duration) int { return cmp.Compare(b, a) })
	return slices.Compact(all)
}

// Names returns the members' names in their order, with a space between them: "www2 www1".
func Names(members []*node.Member) string {
	names := make([]string, len(members))
	for i, m := range members {
		if m == nil {
			names[i] = "<nil>"
			continue
		}
		names[i] = m.Name
	}
	return strings.Join(names, " ")
}

// Member returns the member of that name. It panics if there is none.
func Member(f *node.Farm, name string) *node.Member {
	for _, m := range f.Members {
		if m.Name == name {
			return m
		}
	}
	panic(fmt.Sprintf("candidacytest: farm %q has no member %q", f.Name, name))
}

// row is a line of the text.
type row struct {
	self, physical, farm bool

	farms   []string
	node    node.Node
	service node.Service
	url     *url.URL
	since   time.Duration
	said    said
	live    live
}

func newRow(n int) *row {
	addr := netip.AddrFrom4([4]byte{10, 0, byte(n >> 8), byte(n)})
	return &row{
		farms: []string{Farm},
		node: node.Node{
			ID: node.ID{14: byte(n >> 8), 15: byte(n)}, Boot: 1, Sequence: 1,
			Addr: netip.AddrPortFrom(addr, 80), From: addr,
			State: node.Up, VersionMin: 1, VersionMax: 1, Interval: time.Second, Heard: Now(),
			Stats: node.Stats{CPUs: 1, CPUIdle: 1},
		},
		service: node.Service{Ready: true, Slots: 1},
		url:     &url.URL{Scheme: "http", Host: addr.String()},
		since:   time.Hour,
	}
}

func (r *row) read(words []string) error {
	switch words[0] {
	case "self":
		r.self, words = true, words[1:]
	case "physical":
		r.physical, words = true, words[1:]
	case "farm":
		r.farm, words = true, words[1:]
	}
	if len(words) == 0 || strings.Contains(words[0], "=") {
		return fmt.Errorf("want a name")
	}
	r.node.Name = words[0]
	for _, w := range words[1:] {
		key, value, _ := strings.Cut(w, "=")
		if err := r.set(key, value); err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
	}
	return nil
}

func (r *row) set(key, value string) (err error) {
	if known, err := r.said.set(key, value, !r.physical && !r.farm); known {
		return err
	}
	n, st, sv := &r.node, &r.node.Stats, &r.service
	switch key {
	case "weight":
		sv.Weight, err = strconv.ParseFloat(value, 64)
	case "addr":
		n.Addr, err = netip.ParseAddrPort(value)
		n.From = n.Addr.Addr()
	case "url":
		r.url, err = url.Parse(value)
	case "farm":
		r.farms = strings.Split(value, ",")
	case "state":
		n.State, err = parseState(value)
	case "down":
		sv.Ready, sv.Why = false, value
	case "age":
		var d time.Duration
		d, err = time.ParseDuration(value)
		n.Heard = Now().Add(-d)
	case "sample":
		n.SampleAge, err = time.ParseDuration(value)
	case "interval":
		n.Interval, err = time.ParseDuration(value)
	case "zone":
		n.Zone = value
	case "tls":
		n.TLS, err = strconv.ParseBool(value)
	case "label", "labels":
		for label := range strings.SplitSeq(value, ",") {
			k, v, _ := strings.Cut(label, "=")
			n.Labels = append(n.Labels, node.Label{Key: k, Value: v})
		}
	case "since":
		r.since, err = time.ParseDuration(value)
	case "serve":
		sv.ServeTime, err = time.ParseDuration(value)
	case "idle":
		st.CPUIdle, err = parseShare(value)
	case "mem":
		var used float64
		used, err = parseShare(value)
		st.MemTotal, st.MemAvailable = memory, memory-uint64(used*memory)
	default:
		if known, err := r.live.set(key, value); known {
			return err
		}
		return r.setNumber(key, value)
	}
	return err
}

// memory is that of each host of which mem= says how much is in use.
const memory = 1000 << 20

func (r *row) setNumber(key, value string) (err error) {
	st, sv := &r.node.Stats, &r.service
	ints := map[string]*int{
		"cpus": &st.CPUs, "workers": &sv.Workers, "busy": &sv.Busy, "inflight": &sv.InFlight,
	}
	floats := map[string]*float64{
		"load": &st.Load1, "speed": &st.Speed, "dispatched": &st.Dispatched,
		"slots": &sv.Slots, "mu": &sv.Mu, "average": &sv.Average, "arrivals": &sv.Arrivals,
	}
	switch {
	case key == "served":
		sv.Served, err = strconv.ParseUint(value, 10, 64)
	case ints[key] != nil:
		*ints[key], err = strconv.Atoi(value)
	case floats[key] != nil:
		*floats[key], err = strconv.ParseFloat(value, 64)
	default:
		err = fmt.Errorf("nothing is called so, see the doc comment of Snapshot")
	}
	return err
}

func parseState(s string) (node.State, error) {
	for _, st := range []node.State{node.Up, node.Draining, node.Leaving} {
		if st.String() == s {
			return st, nil
		}
	}
	return 0, fmt.Errorf("%q, want up, draining or leaving", s)
}

// parseShare reads "93%" or "0.93".
func parseShare(s string) (float64, error) {
	n, percent := strings.CutSuffix(s, "%")
	v, err := strconv.ParseFloat(n, 64)
	if percent {
		v /= 100
	}
	return v, err
}

func (r *row) addTo(p *node.Parts) {
	switch {
	case r.farm:
		p.Farms = append(p.Farms, node.FarmInfo{Name: r.node.Name, Standing: r.said.standing, Forwards: r.said.forwards})
		return
	case r.physical:
		for _, f := range r.farms {
			p.Physicals = append(p.Physicals, r.said.of(f, &r.node, r.url))
		}
		return
	}
	if r.self {
		p.Self = r.node.ID
	}
	r.node.Services = nil
	for _, f := range r.farms {
		s := r.service
		s.Farm, s.Pushed = f, r.said.stats
		r.node.Services = append(r.node.Services, s)
	}
	p.Nodes = append(p.Nodes, &r.node)
}

// setLive brings what we know of the row's members to what it says.
func (r *row) setLive(s *node.Snapshot) {
	for _, f := range s.Farms {
		for _, m := range f.Members {
			if m.Node != &r.node && (m.Node != nil || m.URL != r.url) {
				continue // another row's
			}
			r.live.apply(m)
		}
	}
}

// live is what a line of a cluster's text says of a member's [node.Live].
type live struct {
	outstanding, predicted, errors int

	heard       string // n/c/mu@own; "": nothing
	latency     time.Duration
	unreachable bool
}

// set sets what the key stands for, and reports whether it stands for anything here.
func (l *live) set(key, value string) (known bool, err error) {
	ints := map[string]*int{"outstanding": &l.outstanding, "predicted": &l.predicted, "errors": &l.errors}
	switch {
	case ints[key] != nil:
		*ints[key], err = strconv.Atoi(value)
	case key == "heard":
		l.heard = value
		_, _, err = parseHeard(value, node.Load{})
	case key == "latency":
		l.latency, err = time.ParseDuration(value)
	case key == "unreachable":
		l.unreachable, err = strconv.ParseBool(value)
	default:
		return false, nil
	}
	return true, err
}

// parseHeard reads n/c/mu@own. Where c or mu is left away, it is def's.
func parseHeard(text string, def node.Load) (load node.Load, own int, err error) {
	said, under, found := strings.Cut(text, "@")
	if found {
		if own, err = strconv.Atoi(under); err != nil {
			return load, 0, err
		}
	}
	figures := []*float64{&def.InFlight, &def.Slots, &def.Mu}
	for i, w := range strings.SplitN(said, "/", len(figures)) {
		if *figures[i], err = strconv.ParseFloat(w, 64); err != nil {
			return load, 0, err
		}
	}
	return def, own, nil
}

// apply brings what this agent knows of the member to what the line says.
func (l *live) apply(m *node.Member) {
	for range l.predicted {
		if m.Node != nil {
			m.Live.Predict(m.Node.Sequence)
		}
	}
	for range l.errors {
		m.Live.Fail(Now())
	}
	if l.latency > 0 {
		m.Live.Answered(l.latency)
	}
	if l.unreachable {
		m.Live.ConnectFailed(Now())
	}
	l.applyHeard(m)
	for m.Live.Outstanding() < int64(l.outstanding) {
		m.Live.Start()
	}
	for m.Live.Outstanding() > int64(l.outstanding) {
		m.Live.End()
	}
}

func (l *live) applyHeard(m *node.Member) {
	if l.heard == "" {
		return
	}
	load, own, err := parseHeard(l.heard, node.Load{Slots: m.Slots(), Mu: m.Mu()})
	if err != nil {
		panic("candidacytest: heard: " + err.Error()) // set has read it
	}
	for range own {
		m.Live.Start()
	}
	m.Live.Heard(load, Now())
}

// said is what a line says beyond what a beat could tell: of a physical, of a farm, and what programs push.
type said struct {
	standing node.Standing
	forwards node.Forwards
	stats    []node.Stat
	capacity float64
	weight   float64
	updated  time.Time
}

// set sets what the key stands for, and reports whether it stands for anything here. agent says that the line is a node's,
// which only programs on its host say something of.
func (s *said) set(key, value string, agent bool) (known bool, err error) {
	if name, pushed := strings.CutPrefix(key, node.PushedPrefix); pushed {
		return true, s.push(name, value)
	}
	times := map[string]*time.Time{"standing": &s.standing.Since, "updated": &s.updated}
	floats := map[string]*float64{"capacity": &s.capacity, "weight": &s.weight}
	switch {
	case agent:
		return false, nil
	case key == "off":
		s.standing.Off, s.standing.Why = true, value
	case key == "drain":
		s.standing.Drain, s.standing.Why = true, value
	case key == "down":
		s.standing.Down, s.standing.Why = true, value
	case key == "out":
		s.standing.Out = true
	case key == "forward_off":
		s.forwards.Off, err = parseForward(value)
	case key == "forward_down":
		s.forwards.Down, err = parseForward(value)
	case times[key] != nil:
		var ago time.Duration
		ago, err = time.ParseDuration(value)
		*times[key] = Now().Add(-ago)
	case floats[key] != nil:
		*floats[key], err = strconv.ParseFloat(value, 64)
	default:
		return false, nil
	}
	return true, err
}

// push adds a statistic. They stay in the order of their names.
func (s *said) push(name, value string) error {
	v, err := strconv.ParseFloat(value, 64)
	i, twice := slices.BinarySearchFunc(s.stats, name, func(a node.Stat, b string) int { return strings.Compare(a.Name, b) })
	switch {
	case err != nil:
		return err
	case !node.ValidStatName(name) || math.IsNaN(v) || math.IsInf(v, 0) || v < 0:
		return fmt.Errorf("want a name as node.ValidStatName has them, and a number from 0")
	case twice:
		return fmt.Errorf("it is there twice")
	}
	s.stats = slices.Insert(s.stats, i, node.Stat{Name: name, Value: v, At: Now()})
	return nil
}

// parseForward reads a complete URL, or else the name of a farm.
func parseForward(value string) (node.Forward, error) {
	if !strings.Contains(value, "://") {
		return node.Forward{Farm: value}, nil
	}
	u, err := url.Parse(value)
	return node.Forward{URL: u}, err
}

// of returns the physical that the line is, in that farm.
func (s *said) of(farm string, n *node.Node, to *url.URL) node.Physical {
	p := node.Physical{
		Farm: farm, Name: n.Name, URL: to, Capacity: s.capacity, Weight: s.weight, Labels: n.Labels,
		Standing: s.standing, Forwards: s.forwards, Stats: s.stats, Updated: s.updated,
	}
	if len(s.stats) > 0 && p.Updated.IsZero() {
		p.Updated = Now()
	}
	return p
}
