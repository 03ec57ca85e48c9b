package status

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"
)

// Level says how much somebody should care.
type Level int

// The levels.
const (
	LevelUnknown Level = iota - 1 // in [View.History]: the agent stood still
	LevelWell
	LevelLook   // users are served, as far as is known, but something is wrong
	LevelErrors // users get errors
)

// Verdict answers whether the users are all right, and if not, who, since when and why.
type Verdict struct {
	Level  Level     `json:"level"`
	Text   string    `json:"text"`
	Since  time.Time `json:"since,omitzero"` // it is at that level
	Causes []Cause   `json:"causes"`         // the worst first; at most 32
}

// Cause is one reason for a verdict.
type Cause struct {
	Level   Level     `json:"level"`
	Text    string    `json:"text"` // as a verdict would have it
	Farm    string    `json:"farm,omitempty"`
	Members []string  `json:"members,omitempty"` // the first three
	More    int       `json:"members_omitted,omitempty"`
	What    string    `json:"what"`
	Since   time.Time `json:"since"`
	Until   time.Time `json:"until,omitzero"` // zero while it lasts
}

// From where on something is a cause.
const (
	errorsBad   = 0.01 // of a farm's requests
	errorsLook  = 0.001
	busyLook    = 0.85
	slowTimes   = 3   // the usual p99
	slowLeast   = 0.1 // seconds: below that nobody notices
	fewShare    = 1.0 / 3
	enoughRate  = 5 // requests a second, below which a percentile or a lull is chance
	noNewsAfter = 3 * time.Second

	verdictHolds = 30 * time.Second // after its cause is over, so that what comes and goes is seen
	maxCauses    = 32
	namedMembers = 3
)

// causeKind orders the causes of one level. From lostMembers on, users are known to be served.
type causeKind int

const (
	oldSnapshot causeKind = iota
	nobodyServes
	usersGetErrors
	hangs
	graveFinding
	lostFronts
	fewRequests
	lostMembers
	failingMembers
	nearlyFull
	slowFarm
)

type causeKey struct {
	kind  causeKind
	about string
}

// cause is a Cause as it is remembered.
type cause struct {
	Cause
	causeKey
	over string // its Text when it is over; "": it is not held then
}

func (c cause) naming(members []*memberNow) cause {
	for i, m := range members {
		if i < namedMembers {
			c.Members = append(c.Members, clean(m.member.Name))
		} else {
			c.More++
		}
		if c.kind >= lostFronts && (c.Since.IsZero() || m.since.Before(c.Since)) {
			c.Since = m.since
		}
	}
	return c
}

// causes returns all that is wrong, or was a moment ago, the worst first.
func (y *survey) causes() []cause {
	all := y.clusterCauses()
	for _, f := range y.farms {
		all = append(all, y.farmCauses(f)...)
	}
	for _, old := range y.past.causes {
		old.Until = cmp.Or(old.Until, y.now)
		if y.now.Sub(old.Until) >= verdictHolds {
			continue
		}
		i := slices.IndexFunc(all, func(c cause) bool { return c.causeKey == old.causeKey && c.Until.IsZero() })
		if i >= 0 {
			all[i].Since = cmp.Or(all[i].Since, old.Since)
		}
		if old.over != "" && (i < 0 || all[i].Level < old.Level) {
			old.Text = old.over
			all = append(all, old)
		}
	}
	for i := range all {
		all[i].Since = cmp.Or(all[i].Since, y.now)
	}
	slices.SortStableFunc(all, func(a, b cause) int {
		return cmp.Or(cmp.Compare(b.Level, a.Level), cmp.Compare(truth(b.Until.IsZero()), truth(a.Until.IsZero())), cmp.Compare(a.kind, b.kind))
	})
	return all[:min(len(all), maxCauses)]
}

// verdict puts causes into words.
func (y *survey) verdict(causes []cause) Verdict {
	v := Verdict{Text: "Healthy", Since: y.now, Causes: make([]Cause, 0, len(causes))}
	for _, c := range causes {
		c.Since, c.Until = onTheWall(c.Since, y.now), onTheWall(c.Until, y.now)
		v.Causes = append(v.Causes, c.Cause)
	}
	switch {
	case len(causes) > 0 && causes[0].kind >= lostMembers:
		v.Level, v.Text = causes[0].Level, "Serving requests, but "+causes[0].Text
	case len(causes) > 0:
		v.Level, v.Text = causes[0].Level, causes[0].Text
	case len(y.farms) == 0 && len(y.info.Routes) == 0:
		v.Level, v.Text = LevelLook, "No farms yet"
	case y.uncounted.n > 0:
		v.Text = "Healthy, but some traffic is not counted"
	}
	if v.Level == y.past.level {
		v.Since = cmp.Or(y.past.levelSince, y.now)
	}
	v.Since = onTheWall(v.Since, y.now)
	return v
}

// clusterCauses are those of no single farm.
func (y *survey) clusterCauses() (all []cause) {
	self := clean(y.info.Name)
	add := func(key causeKey, text, what string, since time.Time) {
		if !slices.ContainsFunc(all, func(c cause) bool { return c.causeKey == key }) {
			all = append(all, cause{causeKey: key, Cause: Cause{Level: LevelLook, Text: text, What: what, Since: since}})
		}
	}
	if y.now.Sub(y.snapshot.Taken) > noNewsAfter {
		add(causeKey{kind: oldSnapshot}, self+" has stale data", "its view of the cluster is out of date", y.snapshot.Taken)
	}
	for _, f := range y.info.Findings {
		if text := findingHeadline(f.Kind); text != "" {
			add(causeKey{graveFinding, f.Kind}, self+" "+text, cut(newFinding(f).fault(), 90), f.Since)
		}
	}
	if lost := withCondition(y.farmless, Lost); len(lost) > 0 {
		all = append(all, y.lostCause(causeKey{kind: lostFronts}, lost, "load balancers"))
	}
	if usual := usual(y.past.total, func(p point) float32 { return p.requests }); usual >= enoughRate && y.requests < fewShare*usual {
		add(causeKey{kind: fewRequests}, "Traffic is unusually low",
			rate(y.requests)+"/s, usually "+rate(usual)+"/s", time.Time{})
	}
	return all
}

func (y *survey) farmCauses(f *farmNow) (all []cause) {
	name := clean(f.name)
	look := func(kind causeKind, text, over, what string) cause {
		return cause{Cause{Level: LevelLook, Text: text, Farm: name, What: what}, causeKey{kind, f.name}, over}
	}
	lost, failing := withCondition(f.members, Lost), withCondition(f.members, Failing)
	if f.canServe == 0 {
		all = y.nobodyCause(f, lost)
	} else if len(lost) > 0 {
		all = append(all, y.lostCause(causeKey{lostMembers, f.name}, lost, "members of "+name))
	}
	slices.SortStableFunc(failing, func(a, b *memberNow) int { return cmp.Compare(b.errors, a.errors) })
	if share := f.errorShare(); share >= errorsLook {
		c := look(usersGetErrors, failsInWords(share, name), "Requests to "+name+" failed recently", "").blaming(f, failing)
		if share >= errorsBad {
			c.Level = LevelErrors
		}
		all = append(all, c)
	} else if len(failing) > 0 {
		text := brief(clean(failing[0].member.Name)) + " is failing"
		if len(failing) > 1 {
			text = fmt.Sprintf("%d members of %s are failing", len(failing), name)
		}
		all = append(all, look(failingMembers, text, "", failing[0].failure()).naming(failing))
	}
	if y.hangs(f) {
		c := look(hangs, "Requests to "+name+" are hanging", "", "all slots are in use").
			naming(withCondition(f.members, Full))
		c.Level = LevelErrors
		all = append(all, c)
	} else if f.busy != nil && *f.busy > busyLook {
		all = append(all, look(nearlyFull, name+" is near capacity", name+" was recently near capacity",
			percent(*f.busy)+" busy"))
	}
	if p99 := f.traffic.Wait(0.99).Seconds(); p99 > slowLeast && f.traffic.Requests >= enoughRate {
		if usual := usual(y.past.farms[f.name], func(p point) float32 { return p.p99 }); usual > 0 && p99 > slowTimes*usual {
			all = append(all, look(slowFarm, name+" is slow", name+" was recently slow",
				"p99 is "+wait(p99)+", usually "+wait(usual)))
		}
	}
	return all
}

// hangs reports whether a farm that usually answers all the time is full and answers nobody. No error shows that until a timeout is over.
func (y *survey) hangs(f *farmNow) bool {
	return f.traffic.Requests == 0 && f.busy != nil && *f.busy > fullFrom && y.uncounted.n == 0 &&
		usual(y.past.farms[f.name], func(p point) float32 { return p.requests }) >= enoughRate
}

// blaming names who causes the errors of a farm: those that are seen to fail, or else those that fronts blame.
func (c cause) blaming(f *farmNow, failing []*memberNow) cause {
	if len(failing) > 0 {
		c.What = failing[0].failure()
		return c.naming(failing)
	}
	c.What = cmp.Or(f.blamed[""], "its members are failing")
	for _, name := range slices.Sorted(maps.Keys(f.blamed)) {
		switch {
		case name == "":
		case len(c.Members) == namedMembers:
			c.More++
		default:
			c.Members, c.What = append(c.Members, clean(name)), f.blamed[name]
		}
	}
	return c
}

// nobodyCause is that of a farm of which no member can serve; none if that is meant so, and nobody asks for it.
func (y *survey) nobodyCause(f *farmNow, lost []*memberNow) []cause {
	name := clean(f.name)
	text := "No member of " + name + " is available"
	c := cause{Cause{Level: LevelErrors, Text: text, Farm: name}, causeKey{nobodyServes, f.name}, ""}
	switch wanted := f.routed || f.traffic.Requests > 0; {
	case !f.routed && f.size() == 0: // its physicals stand in another front's file, which says how they fare
		return nil
	case !wanted && len(lost) == 0:
		return nil
	case !wanted && len(y.info.Routes) > 0: // without routes of our own, we cannot tell that none leads there
		c.Level = LevelLook
	}
	if len(lost) == 0 {
		lost = f.members
	}
	c.What = cmp.Or(y.troubles(lost), "the farm has no members")
	if to := f.forward(); to != "" {
		c.Level, c.Text = LevelLook, "Requests to "+name+" go to "+to
	}
	return []cause{c.naming(lost)}
}

// forward returns where the requests of a farm go that nobody serves; "" if nowhere.
func (f *farmNow) forward() string {
	switch {
	case f.of == nil:
		return ""
	case f.of.Standing.Off:
		return forwardText(f.of.Forwards.Off)
	case len(f.members) > 0 && !slices.ContainsFunc(f.members, func(m *memberNow) bool { return m.state() != Off }):
		return cmp.Or(forwardText(f.of.Forwards.Off), forwardText(f.of.Forwards.Down))
	}
	return forwardText(f.of.Forwards.Down)
}

func (y *survey) lostCause(key causeKey, lost []*memberNow, several string) cause {
	c := cause{Cause: Cause{Level: LevelLook, Farm: clean(key.about), What: y.troubles(lost)}, causeKey: key}.naming(lost)
	if len(lost) > 1 {
		c.Text = fmt.Sprintf("%d %s are unavailable", len(lost), several)
		c.over = fmt.Sprintf("%d %s were recently unavailable", len(lost), several)
		return c
	}
	is := map[State]string{
		Down: "is down", Stale: "is silent", Out: "sends no statistics", Unreachable: "is unreachable",
	}
	name := brief(c.Members[0])
	c.Text, c.over = name+" "+cmp.Or(is[lost[0].state()], "is unavailable"), name+" was recently unavailable"
	return c
}

// troubles says why members are out: the reason if they have the same, else how many are in each state.
func (y *survey) troubles(members []*memberNow) string {
	why, same, n := "", true, map[State]int{}
	for i, m := range members {
		its := m.trouble(y.clock)
		why, same = its, same && (i == 0 || its == why)
		n[m.state()]++
	}
	if same {
		return why
	}
	var words []string
	for _, s := range states() {
		if n[s] > 0 {
			words = append(words, fmt.Sprintf("%d %s", n[s], s))
		}
	}
	return strings.Join(words, ", ")
}

// failsInWords says which share of a farm's requests fails, so roughly that the words stand still.
func failsInWords(share float64, farm string) string {
	switch {
	case share > 0.98:
		return "All requests to " + farm + " are failing"
	case share > 0.65:
		return "Most requests to " + farm + " are failing"
	}
	off := func(n float64) float64 { return math.Abs(math.Log(n * share)) }
	n := slices.MinFunc([]float64{2, 3, 5, 10, 20, 50, 100, 200, 500, 1000}, func(a, b float64) int { return cmp.Compare(off(a), off(b)) })
	return "1 in " + number(uint64(n)) + " requests to " + farm + " is failing"
}

// brief cuts a name that would take the room of all others.
func brief(name string) string { return cut(name, 48) }

// who names the members of a cause, or else its farm.
func (c Cause) who() string {
	var names []string
	for _, name := range c.Members {
		names = append(names, brief(name))
	}
	text := strings.Join(names, ", ")
	if c.More > 0 {
		text += fmt.Sprintf(" and %d more", c.More)
	}
	return cmp.Or(text, c.Farm)
}
