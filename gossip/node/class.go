package node

import (
	"cmp"
	"fmt"
	"math"
	"strings"
	"sync/atomic"
	"time"

	"backhand/gossip/text/human"
)

// Class groups the requests that the same part of an application probably serves. Members are
// compared within a class, so that quick static files say nothing about pages.
type Class uint8

// Classes are hash buckets. Static files have their own, so they never share one with pages.
const (
	pageClasses = 24
	fileClasses = 7
	// allPages reveals a dead application before each of its many classes has failed repeatedly.
	allPages   Class = pageClasses + fileClasses
	numClasses       = allPages + 1
)

// ClassOf returns the class of a request, which depends on the method, the host, and the top
// directory and file extension of the path. A GET without host and path has the zero class.
func ClassOf(method, host, path string) Class {
	dir, ext := splitClassPath(path)
	var h uint32
	for _, s := range [...]string{strings.TrimPrefix(method, "GET"), host, dir, ext} {
		for i := range len(s) {
			h = (h ^ uint32(s[i])) * 16777619 // FNV-1a
		}
	}
	h ^= h >> 16
	if ext != "" && FileTypeOf(ext[1:]) >= FileScript {
		return Class(pageClasses + h%fileClasses)
	}
	return Class(h % pageClasses)
}

// IsFile reports whether the requests have the extension of a static file.
func (c Class) IsFile() bool { return c >= pageClasses && c < allPages }

// splitClassPath returns "/api/" and ".json" for "/api/items/7.json". Either may be empty.
func splitClassPath(path string) (dir, ext string) {
	if i := strings.LastIndexByte(path, '.'); i > strings.LastIndexByte(path, '/') {
		if len(path)-i <= len(".woff2") || FileTypeOf(path[i+1:]) != FileNone {
			ext = path[i:]
		}
	}
	if i := strings.IndexByte(path[min(1, len(path)):], '/'); i >= 0 {
		dir = path[:i+2]
	}
	return dir, ext
}

// classHistory holds this agent's results for one class at one member. Concurrent updates may be
// lost, which does no harm.
type classHistory struct {
	health    OutlierDetector
	rejection rejectionEvidence
	failures  failureScore
	quick     outlierTest
	quickTime atomic.Int64           // a response below this duration is implausibly quick
	fileTime  atomic.Int64           // see Live.FileTime
	badRun    atomic.Int64           // bad results since the last success
	lastBadAt atomic.Int64           // see Nanos
	label     atomic.Pointer[string] // describes the requests that made it an outlier

	// The logarithms of the response times. Requests add to newCount and newSums, and NewSnapshot
	// moves those into the decaying sums.
	newCount, newSums     atomic.Uint64
	count, sum, sumSquare float64

	newRoots atomic.Uint64 // the square roots of the same times; see relativeTime
}

// StartClass is like Start for a request of a known class.
func (l *Live) StartClass(c Class) {
	l.outstanding.Add(1)
	l.chosen.Add(1)
	if farm := l.farm.Load(); farm != nil {
		l.lastSent[c].Store(farm.sent[c].Add(1))
		if c < pageClasses {
			l.lastSent[allPages].Store(farm.sent[allPages].Add(1))
		}
	}
}

// Skipped returns how many requests of the class this agent has sent to the rest of the farm since
// it last sent one to this member.
func (l *Live) Skipped(c Class) uint32 {
	last, farm := l.lastSent[c].Load(), l.farm.Load() // last first, or it could exceed farm.sent
	if farm == nil {
		return 0
	}
	return farm.sent[c].Load() - last
}

// Sample describes a finished request to [Live.Record].
type Sample struct {
	Class              Class
	Method, Host, Path string // as passed to ClassOf; they are not retained
	Result             Result
	Took               time.Duration // until the response headers; 0 if that is not meaningful
	Pinned             bool          // the request could not have gone to another member
	Status             int           // of the response; 0 if unknown

	// For a failure, the history of its path on the whole farm:
	FailingFor  time.Duration // how long all of its requests have been failing
	NeverServed bool          // none is known to have succeeded
}

// Record adds a finished request to the member's history. The time and a bad result of a pinned
// request may be particular to its client, and do not count in balancing.
func (l *Live) Record(now time.Time, s Sample) {
	l.health.Add(s.Result, s.Pinned)
	if n := l.failed.Load(); (s.Result == Completed || s.Result == Rejected) && l.failedAtLastSuccess.Load() != n {
		l.failedAtLastSuccess.Store(n)
	}
	if s.Result == GaveUp {
		l.givenUp.Add(1)
		return
	}
	all := l.histories()
	h, pages := &all[s.Class], &all[allPages]
	l.score(now, &s, false)
	l.addRejectionEvidence(h, s.Class, &s)
	if s.Class < pageClasses {
		l.addRejectionEvidence(pages, allPages, &s)
	}
	if s.Result != Completed && s.Pinned {
		return
	}
	h.add(now, &s, true)
	if s.Class < pageClasses { // a class that keeps failing counts once
		pages.add(now, &s, h.badRun.Load() <= 1)
	}
	if s.Took <= 0 || s.Pinned {
		return
	}
	h.quick.add(int64(s.Took) < h.quickTime.Load())
	if s.Result == Completed {
		t := math.Log((s.Took + timeResolution).Seconds())
		sum, sumSquare := unpackFloats(h.newSums.Load())
		h.newSums.Store(packFloats(sum+t, sumSquare+t*t))
		h.newRoots.Add(uint64(math.Sqrt(float64(s.Took + timeResolution))))
		h.newCount.Add(1)
		if s.Class.IsFile() {
			h.addFileTime(int64(s.Took))
		}
	}
}

// fileTimeMemory is the number of responses over which FileTime averages.
const fileTimeMemory = 32

func (h *classHistory) addFileTime(took int64) {
	mean := cmp.Or(h.fileTime.Load(), took)
	h.fileTime.Store(mean + (took-mean)/fileTimeMemory)
}

// FileTime returns the recent mean time until the response headers for a class of static files, as
// this agent has measured it. It returns 0 if that is unknown, and for pages.
func (l *Live) FileTime(c Class) time.Duration {
	all := l.classes.Load()
	if all == nil {
		return 0
	}
	return time.Duration(all[c].fileTime.Load())
}

// histories returns the history of each class, which it allocates on first use.
func (l *Live) histories() *[numClasses]classHistory {
	if l.classes.Load() == nil {
		l.classes.CompareAndSwap(nil, new([numClasses]classHistory))
	}
	return l.classes.Load()
}

// ForgetResults discards the history of all classes, because the member gets another release.
func (l *Live) ForgetResults(now time.Time) {
	l.releasedAt.Store(Nanos(now))
	l.pages.Store(nil)
	if l.classes.Load() != nil {
		l.classes.Store(new([numClasses]classHistory))
	}
}

// addRejectionEvidence passes a result to the rejectionEvidence in h, the history of class c.
func (l *Live) addRejectionEvidence(h *classHistory, c Class, s *Sample) {
	if s.Result == Completed {
		h.rejection.addSuccess()
	} else if farm := l.farm.Load(); farm != nil {
		bad := farm.bad[c].Add(1)
		if s.Result == Rejected && !s.Pinned {
			h.rejection.addRejection(s.Status, farm.sent[c].Load(), bad, h.health.rejected.IsOutlier())
		}
	}
}

// timeResolution is added to response times, because smaller differences are mostly noise.
const timeResolution = time.Millisecond

func (h *classHistory) add(now time.Time, s *Sample, isEvidence bool) {
	if isEvidence {
		h.health.Add(s.Result, false)
	}
	if s.Result == Completed {
		h.badRun.Store(0)
		return
	}
	h.badRun.Add(1)
	h.lastBadAt.Store(Nanos(now))
	if s.Method != "" && h.health.IsOutlier() {
		dir, ext := splitClassPath(s.Path)
		label := human.Printable(fmt.Sprintf("%.10s %.60s/%.30s*%s", s.Method, s.Host, strings.TrimPrefix(dir, "/"), ext))
		h.label.Store(&label)
	}
}
