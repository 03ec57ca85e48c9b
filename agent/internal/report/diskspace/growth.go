package diskspace

import (
	"cmp"
	"math"
	"slices"
	"time"
)

const (
	day = 24 * time.Hour

	// Growth is examined over spans from minSpan to maxSpan. The longest shows a disk that grows only
	// once a day.
	minSpan, maxSpan = 5 * time.Minute, 3 * day
	// longSpan is the shortest span in which steady growth is unlikely to be a single job.
	longSpan = 12 * time.Hour

	recentSpan = 3 * time.Hour    // for which each measurement is kept
	lowPeriod  = 15 * time.Minute // after that, only the lowest of each such period is
)

// point is the free space at a time.
type point struct {
	At   int64  `json:"at"` // Unix time in seconds
	Free uint64 `json:"free"`
}

// history is the free space of the last days, in bytes or inodes. Its lists are sorted by time.
type history struct {
	Lows   []point `json:"lows"` // at the start of their periods
	recent []point
}

func (h *history) add(free uint64, now time.Time) {
	h.recent = append(keepBetween(h.recent, now.Add(-recentSpan), now), point{now.Unix(), free})
	h.Lows = keepBetween(h.Lows, now.Add(-maxSpan-lowPeriod), now)
	start := now.Truncate(lowPeriod).Unix()
	if last := len(h.Lows) - 1; last >= 0 && h.Lows[last].At == start {
		h.Lows[last].Free = min(h.Lows[last].Free, free)
	} else {
		h.Lows = append(h.Lows, point{start, free})
	}
}

// keepBetween returns the points after from, and up to end. There are later ones if the clock has
// been set back.
func keepBetween(points []point, from, end time.Time) []point {
	points = points[:countUpTo(points, end)]
	return points[countUpTo(points, from):]
}

func countUpTo(points []point, t time.Time) int {
	n, _ := slices.BinarySearchFunc(points, t.Unix()+1, func(p point, at int64) int { return cmp.Compare(p.At, at) })
	return n
}

// freeAt returns the free space at t, or NaN if it was not measured then.
func (h *history) freeAt(t time.Time) float64 {
	for _, points := range [...][]point{h.recent, h.Lows} {
		if n := countUpTo(points, t); n > 0 && t.Unix()-points[n-1].At < int64(lowPeriod.Seconds()) {
			return float64(points[n-1].Free)
		}
	}
	return math.NaN()
}

// steadyGrowth returns how much the free space has shrunk in the span before now. It returns 0
// unless each third of the span has at least half of its share, which a single write does not.
func (h *history) steadyGrowth(span time.Duration, free float64, now time.Time) float64 {
	start := h.freeAt(now.Add(-span))
	if !(start > free) {
		return 0
	}
	second, third := h.freeAt(now.Add(-span*2/3)), h.freeAt(now.Add(-span/3))
	if growth := start - free; min(start-second, second-third, third-free) >= growth/6 {
		return growth
	}
	return 0
}

// forecast returns when the free space will run out, or 0 if it does not shrink steadily or lasts
// for more than a month. isSoon reports whether that deserves a warning.
func (h *history) forecast(free uint64, now time.Time) (fullIn time.Duration, isSoon bool) {
	for span := maxSpan; span >= minSpan; span = span * 4 / 5 {
		growth := h.steadyGrowth(span, float64(free), now)
		if growth == 0 {
			continue
		}
		seconds := span.Seconds() * float64(free) / growth
		if seconds > (30 * day).Seconds() {
			continue
		}
		left, horizon := time.Duration(seconds)*time.Second, span/2
		if span >= longSpan {
			horizon = day
		}
		if left <= horizon || fullIn == 0 {
			fullIn = left // of the shortest span that is alarming, or else of the longest
		}
		isSoon = isSoon || left <= horizon
	}
	return fullIn, isSoon
}

// lowYesterday returns the least free space within an hour of this time yesterday, or 0 if unknown.
func (h *history) lowYesterday(now time.Time) uint64 {
	points := keepBetween(h.Lows, now.Add(-day-time.Hour), now.Add(-day+time.Hour))
	if len(points) == 0 {
		return 0
	}
	return slices.MinFunc(points, func(a, b point) int { return cmp.Compare(a.Free, b.Free) }).Free
}
