package diskspace

import (
	"fmt"
	"math"
	"time"

	"backhand/agent/internal/cluster"
	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

// nearlyFull is the share from which a disk may have a warning without growing.
const nearlyFull = 0.925

// Findings reports the disks for which live nodes announce a warning.
func Findings(s *node.Snapshot, now time.Time) (out []finding.Finding) {
	for _, n := range s.Nodes {
		if !cluster.IsAlive(s, n, now) {
			continue
		}
		hasFullDisk := false
		for _, w := range n.Stats.Disk.Warnings {
			if w.Path != "" {
				out = append(out, describe(n.Name, w))
				hasFullDisk = hasFullDisk || w.Used >= nearlyFull
			}
		}
		// Release 1.10 announces only this. A state_dir may also be on a tmpfs, which is no disk.
		if n.DiskFull && !hasFullDisk {
			f := finding.New(finding.Disk, "the disk of "+n.Name+" is full", "free disk space there", time.Time{})
			out = append(out, f.About(n.Name))
		}
	}
	return out
}

func describe(host string, w node.DiskWarning) finding.Finding {
	path, percent := human.Printable(w.Path), math.Ceil(100*w.Used-1e-6) // df rounds up too
	problem := fmt.Sprintf("the disk %s of %s is %.0f%% full, with %s free", path, host, percent, human.RoundSize(w.Free))
	remedy := "free space there, or enlarge the disk"
	if w.Inodes {
		problem = fmt.Sprintf("the disk %s of %s has used %.0f%% of its inodes, with %s free", path, host, percent, human.Count(w.Free))
		remedy = "delete files there, such as old sessions; du --inodes finds them"
	}
	switch {
	case w.FullIn > 0:
		problem += ", and will be full in about " + roundDuration(w.FullIn) + " at its recent rate"
	case w.Used < nearlyFull:
		problem += ", and was recently about to fill"
	}
	return finding.New(finding.Disk, problem, remedy, time.Time{}).About(host + " " + path)
}

func roundDuration(d time.Duration) string {
	switch {
	case d >= 2*day:
		return human.Plural(int(d.Round(day)/day), "day")
	case d >= 90*time.Minute:
		return human.Plural(int(d.Round(time.Hour)/time.Hour), "hour")
	}
	return human.Plural(max(int(d.Round(time.Minute)/time.Minute), 1), "minute")
}
