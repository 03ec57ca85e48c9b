package kinds

import (
	"hash/maphash"
	"maps"
	"net/http"
	"slices"
	"time"

	"backhand/agent/internal/health/pages"
	"backhand/proxy"
	"backhand/status/history"
)

// maxSamples limits each list of a [Recording], and the URLs that a [Recorder] knows.
const maxSamples = 8192

// Recording holds the times of a deployment's farms before and after it.
type Recording struct {
	Self   string // the name of this host
	Before map[HostKind]Usual
	// Shown has the seconds before the release that the history shows, as far as they are known.
	Shown map[history.Kind]float64
	// Own has this host's successful pages since it returned to service, and Others the sums of the
	// other hosts. Both are in the order of time, and lose their oldest half when they are full.
	Own, Others []Sample
}

// HostKind identifies the pages of one kind on one host.
type HostKind struct {
	Host string
	history.Kind
}

// Usual describes the recent pages of a [HostKind].
type Usual struct {
	Times
	Rate float64 // per second, over about the last minute
}

// Sample describes pages that have ended at about the same time.
type Sample struct {
	HostKind
	Times
	At time.Time
	// IsRepeat says that the new release has served the URL before, or that no cache could have it.
	IsRepeat bool
}

// A Recorder makes a [Recording]. Its methods do nothing if it is nil.
type Recorder struct {
	c      *Component
	covers func(farm string) bool

	// The mutex of the meter guards these.
	recording Recording
	urls      map[uint64]bool
}

// NewRecorder notes the present times of the farms that covers selects. Call it before the host drains.
func (c *Component) NewRecorder(covers func(farm string) bool) *Recorder {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := &Recorder{c: c, covers: covers, urls: map[uint64]bool{}}
	r.recording = Recording{Self: c.opt.Config().Node.Name, Before: c.ledger.listUsual(covers, time.Now())}
	return r
}

// Start begins to record the new release, and returns the function that ends that. From now on, the
// usual times of this host are those of the new release.
func (r *Recorder) Start() (stop func()) {
	if r == nil {
		return func() {}
	}
	m := &r.c.meter
	r.c.mu.Lock()
	r.c.ledger.forget(r.recording.Self, r.covers)
	r.c.mu.Unlock()
	if r.c.opt.MeansBeforeRelease != nil {
		go r.readShown() // a slow disk must not delay the deployment
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.recorders = append(m.recorders, r)
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.recorders = slices.DeleteFunc(m.recorders, func(o *Recorder) bool { return o == r })
	}
}

func (r *Recorder) readShown() {
	shown, isRead := map[history.Kind]float64{}, map[string]bool{}
	for k := range r.recording.Before { // which no longer changes
		if !isRead[k.Farm] {
			isRead[k.Farm] = true
			maps.Copy(shown, r.c.opt.MeansBeforeRelease(k.Farm))
		}
	}
	r.c.meter.mu.Lock()
	defer r.c.meter.mu.Unlock()
	r.recording.Shown = shown
}

// Recording returns what has been recorded so far.
func (r *Recorder) Recording() Recording {
	if r == nil {
		return Recording{}
	}
	r.c.meter.mu.Lock()
	defer r.c.meter.mu.Unlock()
	return Recording{r.recording.Self, maps.Clone(r.recording.Before), r.recording.Shown, slices.Clone(r.recording.Own), slices.Clone(r.recording.Others)}
}

// addOwn adds a request that this agent has timed.
func (r *Recorder) addOwn(e entry, o *proxy.Outcome) {
	if !o.Self || !pages.IsSuccess(o) {
		return
	}
	url := maphash.Comparable(r.c.meter.namer.seed, [2]string{o.Host, o.Target})
	isRepeat := r.urls[url] || (o.Method != http.MethodGet && o.Method != http.MethodHead)
	if len(r.urls) < maxSamples {
		r.urls[url] = true
	}
	r.add(&r.recording.Own, Sample{HostKind{r.recording.Self, e.Kind}, e.Times, o.Start.Add(o.Took), isRepeat})
}

// add adds a sample to a list, if its times before are known.
func (r *Recorder) add(list *[]Sample, s Sample) {
	if r.recording.Before[s.HostKind].Count < MinCount {
		return
	}
	if len(*list) == maxSamples {
		*list = slices.Delete(*list, 0, maxSamples/2)
	}
	*list = append(*list, s)
}
