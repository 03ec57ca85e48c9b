package diskspace

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/sampler"
)

const (
	// Interval is how often a [Watcher] should get measurements.
	Interval = 30 * time.Second
	// File is the name of the file in state_dir that holds a [Watcher].
	File = "disks.json"

	// A disk is nearly full with less than a twentieth free, but not with more than these amounts.
	maxMargin, maxBootMargin = 50 << 30, 4 << 20

	// A warning ends when its reason has been absent for longHold, which outlasts the pause between
	// two runs of a daily job. If space was freed, shortHold is enough, but not twice in repeatWindow.
	shortHold, longHold = 2 * time.Minute, day + 2*time.Hour
	repeatWindow        = 2 * day

	saveInterval = time.Hour
)

// Watcher judges the disks of one host. The zero value is ready to use. It is saved as JSON, so that
// a restart neither ends a warning nor delays one.
type Watcher struct {
	Disks   map[string]*disk `json:"disks"` // by mount point
	savedAt time.Time
}

type disk struct {
	Bytes  resource `json:"bytes"`
	Inodes resource `json:"inodes"`
}

// resource is the state of a disk's bytes or inodes.
type resource struct {
	history
	Since    time.Time `json:"since,omitzero"`     // of the warning; zero without one
	DangerAt time.Time `json:"danger_at,omitzero"` // when there last was a reason for a warning
	Lowest   uint64    `json:"lowest,omitzero"`    // the least free space during the warning
	Repeated bool      `json:"repeated,omitzero"`  // the warning began soon after another one
}

// Observe adds a measurement of all disks, and returns what the host announces. mustSave reports
// whether it is time to save w.
func (w *Watcher) Observe(measured []sampler.Disk, now time.Time) (announced node.Disk, mustSave bool) {
	type warning struct {
		node.DiskWarning
		since time.Time
	}
	var warnings []warning
	now = now.Round(0) // like the saved times
	known := make(map[string]*disk, len(measured))
	for _, m := range measured {
		if announced.Path == "" || m.Used() > announced.Used {
			announced.Path, announced.Used = m.Path, m.Used()
		}
		d := cmp.Or(w.Disks[m.Path], new(disk))
		known[m.Path] = d
		before := d.since()
		bytes, inodes := d.Bytes.judge(m.Path, m.Bytes, now), d.Inodes.judge(m.Path, m.Inodes, now)
		inodes.Inodes = true
		switch {
		case d.Inodes.isWorseThan(&d.Bytes):
			warnings = append(warnings, warning{inodes, d.since()})
		case !d.Bytes.Since.IsZero():
			warnings = append(warnings, warning{bytes, d.since()})
		}
		mustSave = mustSave || !d.since().Equal(before)
	}
	w.Disks = known
	// The oldest warnings keep their places, so that those beyond the limit do not come and go.
	slices.SortStableFunc(warnings, func(a, b warning) int { return a.since.Compare(b.since) })
	for i := range min(len(warnings), len(announced.Warnings)) {
		announced.Warnings[i] = warnings[i].DiskWarning
	}
	w.savedAt = cmp.Or(w.savedAt, now)
	mustSave = mustSave || now.Sub(w.savedAt).Abs() >= saveInterval
	if mustSave {
		w.savedAt = now
	}
	return announced, mustSave
}

// since returns the start of the disk's warning, or zero.
func (d *disk) since() time.Time { return cmp.Or(d.Bytes.Since, d.Inodes.Since) }

// isWorseThan reports whether r has a warning, and other has none or one with an older reason.
func (r *resource) isWorseThan(other *resource) bool {
	return !r.Since.IsZero() && (other.Since.IsZero() || r.DangerAt.After(other.DangerAt))
}

// judge begins or ends the warning of r, and returns the values for one.
func (r *resource) judge(path string, s sampler.Space, now time.Time) node.DiskWarning {
	if s.Size == 0 { // no limit
		*r = resource{}
		return node.DiskWarning{}
	}
	r.add(s.Free, now)
	margin := min((s.Size-s.Reserved)/20, maxMargin)
	fullIn, isSoon := r.forecast(s.Free, now)
	if low := r.lowYesterday(now); low > margin && low < s.Free+s.Free/2 {
		isSoon = false
	}
	if isBootPartition(path) {
		margin, isSoon = min(margin, maxBootMargin), false
	}
	if !r.Since.IsZero() {
		margin += margin / 2
	}
	r.updateWarning(isSoon || s.Free < margin, s.Free, now)
	return node.DiskWarning{Path: path, Used: s.Used(), Free: s.Free, FullIn: fullIn}
}

func isBootPartition(path string) bool {
	return path == "/boot" || path == "/efi" || strings.HasPrefix(path, "/boot/")
}

func (r *resource) updateWarning(isInDanger bool, free uint64, now time.Time) {
	if isInDanger && r.Since.IsZero() {
		r.Since, r.Lowest = now, free
		r.Repeated = now.Sub(r.DangerAt) < repeatWindow
	}
	if r.Since.IsZero() {
		return
	}
	if isInDanger || r.DangerAt.After(now) { // the clock may have been set back
		r.DangerAt = now
	}
	r.Lowest = min(r.Lowest, free)
	hold := longHold
	if !r.Repeated && free > r.Lowest+r.Lowest/2 {
		hold = shortHold
	}
	if now.Sub(r.DangerAt) >= hold {
		r.Since = time.Time{}
	}
}
