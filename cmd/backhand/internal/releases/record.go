package releases

import (
	"slices"
	"time"

	"backhand/agent/control"
	"backhand/cmd/backhand/internal/records"
	"backhand/gossip/text/human"
)

const (
	recordName = "releases.json"
	maxEntries = 20 // for each farm
)

// Job is a deployment of one host. Its JSON keys are stored, and are a protocol between versions.
type Job struct {
	control.Deployment
	Command []string
	Dir     string // in which Command runs
}

// id identifies a release on all hosts.
type id struct {
	Farm, Version string
	Command       string // for a shell
}

func (j Job) id() id { return id{j.Farm, j.Version, human.ShellWords(j.Command)} }

// label returns the version, or else the command.
func (r id) label() string {
	if r.Version != "" {
		return r.Version
	}
	return "the release of " + r.Command
}

// entry is a job whose command has begun on a host.
type entry struct {
	Job
	At        time.Time
	HasWorked bool // the deployment has ended without an error
}

// history holds the entries of a host, oldest first.
type history []entry

// of returns the entries of a farm, or those of the whole host for "".
func (h history) of(farm string) history {
	return slices.DeleteFunc(slices.Clone(h), func(e entry) bool { return e.Farm != farm })
}

// last returns the latest entry of a farm, or the zero value.
func (h history) last(farm string) entry {
	if own := h.of(farm); len(own) > 0 {
		return own[len(own)-1]
	}
	return entry{}
}

// before returns the latest entry of another release than r, among those that isUsable accepts.
func (h history) before(r id, isUsable func(entry) bool) (entry, bool) {
	for _, e := range slices.Backward(h.of(r.Farm)) {
		if e.id() != r && isUsable(e) {
			return e, true
		}
	}
	return entry{}, false
}

// add appends an entry, and drops the oldest of its farm if there are too many.
func (h history) add(e entry) history {
	if len(h.of(e.Farm)) >= maxEntries {
		i := slices.IndexFunc(h, func(old entry) bool { return old.Farm == e.Farm })
		h = slices.Delete(h, i, i+1)
	}
	return append(h, e)
}

// returnTo removes the entries of r's farm that follow the latest of r.
func (h history) returnTo(r id) history {
	for i, e := range slices.Backward(h) {
		if e.id() == r {
			h[i].HasWorked = true
			return append(h[:i+1], slices.DeleteFunc(h[i+1:], func(later entry) bool { return later.Farm == r.Farm })...)
		}
	}
	return h
}

// updateHistory changes the stored history. Deployments of several farms may do so at once.
func updateHistory(dir records.Dir, change func(history) history) error {
	lock, err := dir.Lock("releases", "", true)
	if err != nil {
		return err
	}
	defer lock.Close()
	h, err := records.Read[history](dir, recordName)
	if err != nil {
		return err
	}
	return records.Write(dir, recordName, change(h))
}
