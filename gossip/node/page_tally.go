package node

import (
	"math"
	"time"
)

// A Level is the approximate logarithm of a time. The mean of levels is a geometric mean, which a
// few long requests do not dominate.
type Level uint32

// LevelsPerDoubling is the difference between the levels of two times, one twice the other.
const LevelsPerDoubling = 32

// A float32 has its exponent above its fraction, so its leading bits are a logarithm.
const levelShift, levelOfOne = 18, 127 * LevelsPerDoubling

// MaxLevel stands for 71 minutes or more. Level 0 is a microsecond or less.
const MaxLevel Level = 32*LevelsPerDoubling - 1

// LevelOf returns the level of d.
func LevelOf(d time.Duration) Level {
	return min(Level(math.Float32bits(float32(max(d.Microseconds(), 1)))>>levelShift-levelOfOne), MaxLevel)
}

// Duration returns the time for which l stands.
func (l Level) Duration() time.Duration {
	bits := uint32(min(l, MaxLevel)+levelOfOne)<<levelShift | 1<<(levelShift-1)
	return time.Duration(math.Float32frombits(bits)) * time.Microsecond
}

// PageTally counts pages and the times that the servers took for them. Tallies can be summed.
type PageTally struct {
	Pages    uint64 `json:"Pages"`    // that have succeeded or failed
	Failed   uint64 `json:"Failed"`   // of Pages
	Timed    uint64 `json:"Timed"`    // of Pages: successes, apart from streams, uploads and monitors
	Compared uint64 `json:"Compared"` // of Timed: those whose usual time is known
	Slow     uint64 `json:"Slow"`     // of Compared: those that took far longer

	// The sums of the levels of the timed pages, of the slow ones, and of their usual times.
	Levels      uint64 `json:"Levels"`
	SlowLevels  uint64 `json:"SlowLevels"`
	UsualLevels uint64 `json:"UsualLevels"`
}

// Fields returns the fields in the order in which beats and the history hold them.
func (t *PageTally) Fields() [8]*uint64 {
	return [...]*uint64{&t.Pages, &t.Failed, &t.Timed, &t.Compared, &t.Slow, &t.Levels, &t.SlowLevels, &t.UsualLevels}
}

// Add adds o to t.
func (t *PageTally) Add(o PageTally) {
	from := o.Fields()
	for i, n := range t.Fields() {
		*n += *from[i]
	}
}

// Since returns what has been added to an earlier value of t, or false if that cannot be one.
func (t PageTally) Since(earlier PageTally) (added PageTally, ok bool) {
	from := earlier.Fields()
	for i, n := range t.Fields() {
		if *n < *from[i] {
			return PageTally{}, false
		}
		*n -= *from[i]
	}
	return t, t.Failed <= t.Pages && t.Timed <= t.Pages && t.Compared <= t.Timed && t.Slow <= t.Compared
}

// Time returns the geometric mean of the timed pages, or 0.
func (t PageTally) Time() time.Duration { return meanTime(t.Levels, t.Timed) }

// SlowTime returns the geometric means of the slow pages and of their usual times, or zeros.
func (t PageTally) SlowTime() (took, usual time.Duration) {
	return meanTime(t.SlowLevels, t.Slow), meanTime(t.UsualLevels, t.Slow)
}

func meanTime(levels, n uint64) time.Duration {
	if n == 0 {
		return 0
	}
	return Level(min(math.Round(float64(levels)/float64(n)), float64(MaxLevel))).Duration()
}

// PageSource says which pages of a farm a tally counts. Its strings are untrusted.
type PageSource struct {
	Farm string `json:"Farm"`
	// IsMember means that Name is the member that served the pages, or "" for the announcing node.
	// Otherwise they are those of the node's clients, and Name is their site, or "" if it has none.
	IsMember bool   `json:"IsMember"`
	Name     string `json:"Name"` // at most MaxPageSource bytes are announced
	// IsQuick selects the pages that usually take next to no time, or came from a cache. They are
	// counted apart, because they stay quick while the pages that need the database are slow.
	IsQuick bool `json:"IsQuick"`
}

// MaxPageSource limits [PageSource.Name].
const MaxPageSource = 128

// PageCount is a running total, so that a lost beat loses no page. A node announces it until it has
// stopped growing, and the next page then begins another series.
type PageCount struct {
	PageSource
	Series uint32 `json:"Series"` // changes whenever the total starts again
	IsNew  bool   `json:"IsNew"`  // the series has begun within the last few beats
	// IsOfFew means that the farm's recent slow pages at this node are those of one or two clients.
	IsOfFew bool `json:"IsOfFew"`
	PageTally
}
