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

// Farm is the default farm name, which farm= overrides.
const Farm = "web"

// Now returns the fixed current time of all test clusters.
func Now() time.Time { return time.Date(2026, time.November, 21, 12, 0, 0, 0, time.UTC) }

// Cluster is like [Snapshot], but returns only the farm named [Farm], which may be empty.
func Cluster(text string) *node.Farm {
	if f := Snapshot(text).Farm(Farm); f != nil {
		return f
	}
	return &node.Farm{Name: Farm}
}

// Snapshot parses a cluster description with one member per line, ignoring blank lines and lines
// that start with #. Members are in the usual order: self, nodes by name, then physicals. It panics
// on invalid text.
//
// A line has an optional "self", "physical" or "farm", then a name, then any of these attributes:
//
//	addr=10.0.0.7:8080    default: 10.0.0.N:80 for the Nth member
//	url=http://app1:8080  physicals only; default: http://10.0.0.N
//	farm=web,reports      default: web
//	state=draining        or leaving; default: up
//	down=reason           the origin is down, or a physical or farm is marked down
//	age=7s                time since the beat arrived; default: 0
//	sample=200ms          age of the metrics in that beat; default: 0
//	interval=1s           beat interval; default: 1s
//	load=0.2  idle=93%  cpus=4  speed=100  mem=45%  dispatched=20  tls=true
//	zone=a  label=gpu  label=rack=7  labels=gpu,rack=7    labels accumulate; also for physicals
//	slots=4  mu=10  workers=150  busy=3  inflight=3  average=2.5  arrivals=30
//	served=100  serve=25ms
//	stat.queue=3          pushed statistic; also for physicals
//	capacity=4  weight=2  for physicals; weight also for nodes
//	off=reason  out       for physicals; off also for farms. The reason is optional
//	drain=reason          physicals only
//	standing=3m           time in that state; default: unknown
//	updated=5s            age of a physical's statistics; default: 0s if it has any, else never
//	forward_off=http://sorry/  forward_down=reports    fallback URL or farm; physicals and farms
//	since=10s             time since it became eligible; default: 1h
//	heard=7/4/10@2        load just reported: 7 in flight, 4 slots, 10 per second per slot,
//	                      2 from this host; the last three default to slots, mu and 0
//	outstanding=2         this host's in-flight requests to it
//	predicted=2           requests added to its load since its beat
//	errors=2              requests that just failed
//	latency=20ms          recent latency
//	unreachable=true      a connection to it just failed
//
// As in a real snapshot, "out" is an input and is not derived from the age of the statistics. A
// farm needs a line only to set attributes. The high-water mark is computed from the nodes' loads.
func Snapshot(text string) *node.Snapshot {
	p := node.Parts{Live: node.NewLiveSet()}
	var rows []*clusterLine
	members := 0
	for i, line := range strings.Split(text, "\n") {
		words := strings.Fields(line)
		if len(words) == 0 || strings.HasPrefix(words[0], "#") {
			continue
		}
		r := newClusterLine(members + 1)
		if err := r.parse(words); err != nil {
			panic(fmt.Sprintf("candidacytest: line %d, %q: %v", i+1, strings.TrimSpace(line), err))
		}
		rows = append(rows, r)
		if !r.isFarm {
			members++
		}
	}
	for _, since := range distinctJoinAges(rows) {
		p.Taken = Now().Add(-since)
		p.Nodes = nil
		p.Physicals = nil
		p.Farms = nil
		for _, r := range rows {
			if r.eligibleFor >= since {
				r.addTo(&p)
			}
		}
		node.NewSnapshot(p)
	}
	p.Taken = Now()
	p.Nodes = nil
	p.Physicals = nil
	p.Farms = nil
	for _, r := range rows {
		r.addTo(&p)
	}
	p.HighWater = new(node.HighWater).Update(p.Nodes, nil, p.Taken)
	s := node.NewSnapshot(p)
	for _, r := range rows {
		r.applyLiveState(s)
	}
	return s
}

// distinctJoinAges returns the distinct since= values, longest first.
func distinctJoinAges(rows []*clusterLine) []time.Duration {
	var all []time.Duration
	for _, r := range rows {
		all = append(all, r.eligibleFor)
	}
	slices.SortFunc(all, func(a, b time.Duration) int { return cmp.Compare(b, a) })
	return slices.Compact(all)
}

// Names returns the members' names, separated by spaces: "www2 www1".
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

// Member returns the named member. It panics if there is none.
func Member(f *node.Farm, name string) *node.Member {
	for _, m := range f.Members {
		if m.Name == name {
			return m
		}
	}
	panic(fmt.Sprintf("candidacytest: farm %q has no member %q", f.Name, name))
}

// clusterLine is a parsed line of a cluster description.
type clusterLine struct {
	isSelf, isPhysical, isFarm bool

	farms       []string
	node        node.Node
	service     node.Service
	url         *url.URL
	eligibleFor time.Duration
	admin       adminState
	live        liveState
}

func newClusterLine(n int) *clusterLine {
	addr := netip.AddrFrom4([4]byte{10, 0, byte(n >> 8), byte(n)})
	return &clusterLine{
		farms: []string{Farm},
		node: node.Node{
			ID: node.ID{14: byte(n >> 8), 15: byte(n)}, Boot: 1, Sequence: 1,
			Addr: netip.AddrPortFrom(addr, 80), From: addr,
			State: node.Up, VersionMin: 1, VersionMax: 1, Interval: time.Second, Heard: Now(),
			Stats: node.Stats{CPUs: 1, CPUIdle: 1},
		},
		service:     node.Service{Ready: true, Slots: 1},
		url:         &url.URL{Scheme: "http", Host: addr.String()},
		eligibleFor: time.Hour,
	}
}

func (r *clusterLine) parse(words []string) error {
	switch words[0] {
	case "self":
		r.isSelf, words = true, words[1:]
	case "physical":
		r.isPhysical, words = true, words[1:]
	case "farm":
		r.isFarm, words = true, words[1:]
	}
	if len(words) == 0 || strings.Contains(words[0], "=") {
		return fmt.Errorf("want a name")
	}
	r.node.Name = words[0]
	for _, w := range words[1:] {
		key, value, _ := strings.Cut(w, "=")
		if err := r.setAttribute(key, value); err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
	}
	return nil
}

func (r *clusterLine) setAttribute(key, value string) (err error) {
	if known, err := r.admin.setAttribute(key, value, !r.isPhysical && !r.isFarm); known {
		return err
	}
	n := &r.node
	st := &r.node.Stats
	sv := &r.service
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
		r.eligibleFor, err = time.ParseDuration(value)
	case "serve":
		sv.ServeTime, err = time.ParseDuration(value)
	case "idle":
		st.CPUIdle, err = parseFraction(value)
	case "mem":
		var used float64
		used, err = parseFraction(value)
		st.MemTotal, st.MemAvailable = hostMemoryBytes, hostMemoryBytes-uint64(used*hostMemoryBytes)
	default:
		if known, err := r.live.setAttribute(key, value); known {
			return err
		}
		return r.setNumber(key, value)
	}
	return err
}

// hostMemoryBytes is the total memory of each host with a mem= attribute.
const hostMemoryBytes = 1000 << 20

func (r *clusterLine) setNumber(key, value string) (err error) {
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
		err = fmt.Errorf("unknown attribute, see the doc comment of Snapshot")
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

// parseFraction parses "93%" or "0.93".
func parseFraction(s string) (float64, error) {
	n, percent := strings.CutSuffix(s, "%")
	v, err := strconv.ParseFloat(n, 64)
	if percent {
		v /= 100
	}
	return v, err
}

func (r *clusterLine) addTo(p *node.Parts) {
	switch {
	case r.isFarm:
		p.Farms = append(p.Farms, node.FarmInfo{Name: r.node.Name, Standing: r.admin.standing, Forwards: r.admin.forwards})
		return
	case r.isPhysical:
		for _, f := range r.farms {
			p.Physicals = append(p.Physicals, r.admin.buildPhysical(f, &r.node, r.url))
		}
		return
	}
	if r.isSelf {
		p.Self = r.node.ID
	}
	r.node.Services = nil
	for _, f := range r.farms {
		s := r.service
		s.Farm, s.Pushed = f, r.admin.stats
		r.node.Services = append(r.node.Services, s)
	}
	p.Nodes = append(p.Nodes, &r.node)
}

// applyLiveState applies r.live to the line's member in each farm.
func (r *clusterLine) applyLiveState(s *node.Snapshot) {
	for _, f := range s.Farms {
		for _, m := range f.Members {
			if m.Node != &r.node && (m.Node != nil || m.URL != r.url) {
				continue // belongs to another line
			}
			r.live.apply(m)
		}
	}
}

// liveState holds the attributes of a line that describe a member's [node.Live].
type liveState struct {
	outstanding, predicted, errors int

	reportedLoad string // n/c/mu@own, or ""
	latency      time.Duration
	unreachable  bool
}

// setAttribute sets an attribute and reports whether key belongs to liveState.
func (l *liveState) setAttribute(key, value string) (known bool, err error) {
	ints := map[string]*int{"outstanding": &l.outstanding, "predicted": &l.predicted, "errors": &l.errors}
	switch {
	case ints[key] != nil:
		*ints[key], err = strconv.Atoi(value)
	case key == "heard":
		l.reportedLoad = value
		_, _, err = parseReportedLoad(value, node.Load{})
	case key == "latency":
		l.latency, err = time.ParseDuration(value)
	case key == "unreachable":
		l.unreachable, err = strconv.ParseBool(value)
	default:
		return false, nil
	}
	return true, err
}

// parseReportedLoad parses n/c/mu@own. If c or mu is omitted, it is taken from def.
func parseReportedLoad(text string, def node.Load) (load node.Load, own int, err error) {
	reported, ownText, found := strings.Cut(text, "@")
	if found {
		own, err = strconv.Atoi(ownText)
		if err != nil {
			return load, 0, err
		}
	}
	fields := []*float64{&def.InFlight, &def.Slots, &def.Mu}
	for i, w := range strings.SplitN(reported, "/", len(fields)) {
		*fields[i], err = strconv.ParseFloat(w, 64)
		if err != nil {
			return load, 0, err
		}
	}
	return def, own, nil
}

// apply updates m.Live to match l.
func (l *liveState) apply(m *node.Member) {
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
	l.applyReportedLoad(m)
	for m.Live.Outstanding() < int64(l.outstanding) {
		m.Live.Start()
	}
	for m.Live.Outstanding() > int64(l.outstanding) {
		m.Live.End()
	}
}

func (l *liveState) applyReportedLoad(m *node.Member) {
	if l.reportedLoad == "" {
		return
	}
	load, own, err := parseReportedLoad(l.reportedLoad, node.Load{Slots: m.Slots(), Mu: m.Mu()})
	if err != nil {
		panic("candidacytest: heard: " + err.Error()) // setAttribute already validated it
	}
	for range own {
		m.Live.Start()
	}
	m.Live.Heard(load, Now())
}

// adminState holds the attributes set by operators or pushed by programs rather than measured.
type adminState struct {
	standing node.Standing
	forwards node.Forwards
	stats    []node.Stat
	capacity float64
	weight   float64
	updated  time.Time
}

// setAttribute sets an attribute and reports whether key belongs to adminState. For nodes, only
// pushed statistics do.
func (s *adminState) setAttribute(key, value string, isNode bool) (known bool, err error) {
	if name, pushed := strings.CutPrefix(key, node.PushedPrefix); pushed {
		return true, s.addStat(name, value)
	}
	times := map[string]*time.Time{"standing": &s.standing.Since, "updated": &s.updated}
	floats := map[string]*float64{"capacity": &s.capacity, "weight": &s.weight}
	switch {
	case isNode:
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

// addStat adds a statistic, keeping the list sorted by name.
func (s *adminState) addStat(name, value string) error {
	v, err := strconv.ParseFloat(value, 64)
	i, duplicate := slices.BinarySearchFunc(s.stats, name, func(a node.Stat, b string) int { return strings.Compare(a.Name, b) })
	switch {
	case err != nil:
		return err
	case !node.ValidStatName(name) || math.IsNaN(v) || math.IsInf(v, 0) || v < 0:
		return fmt.Errorf("want a name accepted by node.ValidStatName and a non-negative number")
	case duplicate:
		return fmt.Errorf("duplicate statistic")
	}
	s.stats = slices.Insert(s.stats, i, node.Stat{Name: name, Value: v, At: Now()})
	return nil
}

// parseForward parses an absolute URL or a farm name.
func parseForward(value string) (node.Forward, error) {
	if !strings.Contains(value, "://") {
		return node.Forward{Farm: value}, nil
	}
	u, err := url.Parse(value)
	return node.Forward{URL: u}, err
}

// buildPhysical returns the line's physical in the given farm.
func (s *adminState) buildPhysical(farm string, n *node.Node, to *url.URL) node.Physical {
	p := node.Physical{
		Farm: farm, Name: n.Name, URL: to, Capacity: s.capacity, Weight: s.weight, Labels: n.Labels,
		Standing: s.standing, Forwards: s.forwards, Stats: s.stats, Updated: s.updated,
	}
	if len(s.stats) > 0 && p.Updated.IsZero() {
		p.Updated = Now()
	}
	return p
}
