package pages

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/crypto/cryptobyte"

	"backhand/gossip"
	"backhand/gossip/node"
	"backhand/status"
)

// A note is a version 1 note of package farmstore with a single record, of a type that it skips.
// After a two-byte length, the record is a report in JSON.
var noteHeader = []byte{1, 80}

const (
	// A report is repeated every noteInterval, and counts for noteTimeout, which covers a restart.
	noteInterval, noteTimeout = 5 * time.Second, 30 * time.Second
	// alarmPause keeps members with a slow health check from waking each other forever.
	alarmPause = 15 * time.Second

	maxPeers   = 256 // with a report about one farm
	maxAwaited = 8   // in a report
)

// report is what one agent knows about the pages of a farm.
type report struct {
	Farm string    `json:"farm"`
	Now  time.Time `json:"now"` // by the clock of the other times
	// IsAlarm asks the members for a health check, because the sender's is about to fail.
	IsAlarm bool `json:"alarm,omitempty"`
	// Passed and Failed count the pages that the sender has requested from its origin.
	Passed     int                 `json:"passed,omitempty"`
	Failed     int                 `json:"failed,omitempty"`
	Problem    *status.PageProblem `json:"problem,omitempty"`
	HasExpired bool                `json:"expired,omitempty"`
	// Awaited has the failing pages that the sender's clients no longer request. Served has those
	// of other agents that have succeeded here.
	Awaited []key `json:"awaited,omitempty"`
	Served  []key `json:"served,omitempty"`
}

func (r report) showsTrouble() bool { return r.Problem != nil || r.Failed > 0 }

// differs reports whether the other agents should hear of the change at once.
func (r report) differs(from report) bool {
	return r.Passed != from.Passed || r.Failed != from.Failed || (r.Problem == nil) != (from.Problem == nil)
}

// IsNote reports whether a gossip note is for this package.
func IsNote(b []byte) bool { return bytes.HasPrefix(b, noteHeader) }

func (r report) marshal() []byte {
	text, _ := json.Marshal(r) // this type cannot fail
	if len(noteHeader)+2+len(text) > gossip.MaxNote && r.Problem != nil {
		short := *r.Problem
		short.Sites, short.Page, short.LaterPage = nil, "a page", ""
		r.Problem = &short
		text, _ = json.Marshal(r)
	}
	return append(binary.BigEndian.AppendUint16(slices.Clone(noteHeader), uint16(len(text))), text...)
}

// parseNote returns the report in a note, with its times moved to this agent's clock.
func parseNote(b []byte, now time.Time) (r report, _ error) {
	s := cryptobyte.String(b)
	var text cryptobyte.String
	if !s.Skip(len(noteHeader)) || !s.ReadUint16LengthPrefixed(&text) {
		return report{}, errors.New("truncated report of pages")
	}
	if err := json.Unmarshal(text, &r); err != nil {
		return report{}, fmt.Errorf("report of pages: %w", err)
	}
	if p := r.Problem; p != nil {
		for _, t := range []*time.Time{&p.Since, &p.ServedAt} {
			if !t.IsZero() {
				*t = now.Add(-max(r.Now.Sub(*t), 0))
			}
		}
	}
	r.Now = now
	return r, nil
}

// exchange is the state of the notes about one farm.
type exchange struct {
	own, sent  report
	peers      map[node.ID]report
	awaited    map[key]bool // by peers; true once it has succeeded here
	troubledAt time.Time
	alarmedAt  time.Time
}

// Receive handles a gossip note for which [IsNote] is true.
func (c *Component) Receive(from node.ID, note []byte, now time.Time) error {
	r, err := parseNote(note, now)
	f := c.findFarm(r.Farm)
	if f == nil || from == c.opt.Dir.ID() {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if r.IsAlarm {
		f.alarmedAt = now
		c.checkHealth(r.Farm)
		return nil
	}
	before, isKnown := f.peers[from]
	if isKnown || len(f.peers) < maxPeers {
		f.peers[from] = r
		f.isUrgent = f.isUrgent || r.Failed != before.Failed
	}
	for _, k := range r.Served {
		if slices.Contains(f.own.Awaited, k) {
			f.addSuccess(k, now)
			f.excuseOnlyPage(k)
		}
	}
	return nil
}

// Alarm asks the farm's other members for a health check, because this one's has just failed or
// hangs. If the fault is shared, sessions must not move to a member that has merely not checked
// yet.
func (c *Component) Alarm(farm string) {
	f, now := c.findFarm(farm), time.Now()
	if f == nil {
		return
	}
	c.mu.Lock()
	isDue := now.Sub(f.alarmedAt) >= alarmPause
	if isDue {
		f.alarmedAt = now
	}
	c.mu.Unlock()
	if isDue {
		_ = c.opt.SendNote(report{Farm: farm, IsAlarm: true}.marshal()) // gossip reports its own failures
	}
}

// readPeers drops old reports, and reports whether any agent sees pages fail.
func (f *farm) readPeers(now time.Time) (inTrouble bool) {
	maps.DeleteFunc(f.peers, func(_ node.ID, r report) bool { return now.Sub(r.Now) > noteTimeout })
	before := f.awaited
	f.awaited = nil
	if len(f.peers) > 0 {
		f.awaited = map[key]bool{}
	}
	for _, r := range f.peers {
		inTrouble = inTrouble || r.showsTrouble()
		for _, k := range r.Awaited {
			f.awaited[k] = before[k]
		}
	}
	return inTrouble || f.own.showsTrouble()
}

// takeDueNote returns the note to send now, or nil.
func (f *farm) takeDueNote(now time.Time, inTrouble bool) []byte {
	if inTrouble || f.own.HasExpired {
		f.troubledAt = now
	}
	if now.Sub(f.troubledAt) > noteTimeout {
		return nil
	}
	// While a page keeps failing here, its success at another front proves nothing.
	for _, k := range slices.Sorted(maps.Keys(f.Failing)) {
		switch p := f.Failing[k]; {
		case p.isOnlyPage:
			f.own.Awaited = append(f.own.Awaited, anyPageKey(p.Site))
		case p.Kind != checkedPage && p.isConfirmed() && now.Sub(p.At) > freshTime:
			f.own.Awaited = append(f.own.Awaited, k)
		}
	}
	slices.SortStableFunc(f.own.Awaited, func(a, b key) int { return f.Failing[b].Count - f.Failing[a].Count })
	f.own.Awaited = f.own.Awaited[:min(len(f.own.Awaited), maxAwaited)]
	for k, isServed := range f.awaited {
		if isServed && len(f.own.Served) < maxAwaited {
			f.own.Served = append(f.own.Served, k)
		}
	}
	if !f.own.differs(f.sent) && now.Sub(f.sent.Now) < noteInterval {
		return nil
	}
	f.sent = f.own
	return f.own.marshal()
}

// combineReports returns the worst problem that any agent sees, with the sites of all, or nil.
func (f *farm) combineReports() (worst *status.PageProblem, hasExpired bool) {
	var all []status.PageProblem
	for _, r := range append(slices.Collect(maps.Values(f.peers)), f.own) {
		hasExpired = hasExpired || r.HasExpired
		if r.Problem != nil {
			all = append(all, *r.Problem)
		}
	}
	if len(all) == 0 {
		return nil, hasExpired
	}
	slices.SortFunc(all, func(a, b status.PageProblem) int {
		return cmp.Or(a.Since, f.own.Now).Compare(cmp.Or(b.Since, f.own.Now))
	})
	i := slices.IndexFunc(all, func(p status.PageProblem) bool { return p.IsOutage && !p.IsRefusal })
	if i < 0 {
		i = slices.IndexFunc(all, func(p status.PageProblem) bool { return p.IsOutage })
	}
	worst = new(all[max(i, 0)])
	worst.Sites = nil
	for _, p := range all {
		worst.Sites, worst.LaterPage = appendSites(worst.Sites, p.Sites...), max(worst.LaterPage, p.LaterPage)
		worst.HitsClients = worst.HitsClients || p.HitsClients
		if p.ServedAt.After(worst.ServedAt) {
			worst.ServedAt = p.ServedAt
		}
	}
	return worst, hasExpired
}
