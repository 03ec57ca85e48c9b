package agent

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"backhand/agent/internal/part"
	"backhand/gossip/node"
	"backhand/status"
)

// findingFile is the kind of finding that a host runs by another file than most of those that serve the same.
const findingFile = "file"

const (
	// fileQuiet is for how long no host may have changed its file before they are compared: a change goes from host to host.
	fileQuiet = 5 * time.Minute
	// fileHosts is how many hosts there must be that serve the same, so that most of them mean something.
	fileHosts = 4
)

// fileWatch knows when a host last had another file than before.
type fileWatch struct {
	mu    sync.Mutex
	files map[node.ID]uint64
	quiet time.Time // since then
}

// look takes note of the files that the nodes run by now.
func (w *fileWatch) look(s *node.Snapshot, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.files == nil {
		w.files = map[node.ID]uint64{}
		w.quiet = now
	}
	for _, n := range s.Nodes {
		if before, known := w.files[n.ID]; !known || before != n.ConfigHash {
			w.files[n.ID], w.quiet = n.ConfigHash, now
		}
	}
	if len(w.files) > 2*len(s.Nodes)+fileHosts { // most of them are gone for good
		w.files = nil
	}
}

// findings tells of hosts that run by another file than most, once that has lasted.
func (w *fileWatch) findings(s *node.Snapshot, now time.Time) []status.Finding {
	w.mu.Lock()
	quiet := w.quiet
	w.mu.Unlock()
	if quiet.IsZero() || now.Sub(quiet) < fileQuiet {
		return nil
	}
	return otherFiles(s, s.Clock(now), quiet)
}

// otherFiles compares the files of nodes that serve the same farms: a balancer has another one than a member on purpose. Where no file
// is that of most of them, each host has its own, and nothing is wrong with that.
func otherFiles(s *node.Snapshot, now, since time.Time) (out []status.Finding) {
	alike := map[string][]*node.Node{}
	for _, n := range s.Nodes {
		if isThere(s, n, now) && n.ConfigHash != 0 && !n.Untrusted {
			role := roleOf(n)
			alike[role] = append(alike[role], n)
		}
	}
	for role, nodes := range alike {
		count := map[uint64]int{}
		for _, n := range nodes {
			count[n.ConfigHash]++
		}
		var others []string
		for _, n := range nodes {
			if 2*count[n.ConfigHash] <= len(nodes) {
				others = append(others, fmt.Sprintf("%s (%v)", n.Name, n.Addr))
			}
		}
		if len(nodes) < fileHosts || len(others) == 0 || 2*len(others) >= len(nodes) {
			continue
		}
		slices.Sort(others)
		problem := fmt.Sprintf("%d of %d hosts that %s use a different configuration file than the rest: %s",
			len(others), len(nodes), role, strings.Join(others[:min(len(others), 8)], ", "))
		const remedy = "if this is not intended, copy the file to them and reload"
		out = append(out, part.NewFinding(findingFile, problem, remedy, since))
	}
	slices.SortFunc(out, func(a, b status.Finding) int { return strings.Compare(a.Text, b.Text) })
	return out
}

// roleOf says what a node does, in words.
func roleOf(n *node.Node) string {
	var farms []string
	for i := range n.Services {
		farms = append(farms, n.Services[i].Farm)
	}
	slices.Sort(farms)
	role := "serve " + strings.Join(farms, " and ")
	if farms == nil {
		role = "serve no farm"
	}
	if n.Direct {
		role = "only announce and " + role
	}
	return role
}
