package status

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
)

// deployReason matches the reason with which a deployment drains and undrains its host. Like the
// names of the steps below, it is part of the stored events.
var deployReason = regexp.MustCompile(`^(deploy(?: \S+)?): ` +
	`(?:draining|running the command|checking health|returning to service|failed|ended)$`)

// farmDrainReason matches the reason of a member that a deployment of its farm has drained.
var farmDrainReason = regexp.MustCompile(`^(?:deploying: |(?:drained|withdrawn) by backhand deploy$)`)

// verdictPrefix begins the event for a verdict, which keeps its own line.
const verdictPrefix = "release "

const (
	stepInPlace   = "finished in place"
	stepQueued    = "waiting for its turn"
	stepSkipped   = "ended without a turn"
	stepRetreated = "returned without running the command"
	stepFailed    = "failed"
	stepReturned  = "back in service"
)

// MergeDeploySteps replaces the events of each host's deployment with one that has its last step.
// The events must be in the order of their IDs.
func MergeDeploySteps(events []Event) (merged []Event) {
	type deployment struct{ host, farm string } // farm is "" for all
	current := map[deployment]int{}             // the index of its last turn
	queued := map[deployment]int{}              // the index of its wait for the next turn
	for _, e := range events {
		var title, step string
		key := deployment{host: e.Member}
		switch reason := deployReason.FindStringSubmatch(e.Why); {
		case e.State == "deploy" && !strings.HasPrefix(e.Why, verdictPrefix):
			step, key.farm = e.Why, e.Farm
		case e.State == string(Draining) && e.Who == "" && farmDrainReason.MatchString(e.Why):
			continue // the steps cover it
		case reason != nil && e.State == "undrained":
			title, step = reason[1], stepReturned
		case reason != nil && e.State == string(Draining):
			title = reason[1] // it is sampled, so it may follow later steps
		default:
			merged = append(merged, e)
			continue
		}
		// A line begins with the turn, or with giving up. The return from the previous turn is
		// sampled, so it may follow the start of the wait.
		if i, waits := queued[key]; waits && step != stepReturned {
			merged[i].State = ""
			delete(queued, key)
			delete(current, key)
		}
		if step == stepQueued {
			queued[key], merged = len(merged), append(merged, e)
			continue
		}
		i, exists := current[key]
		if exists && step == stepReturned && merged[i].Why == stepRetreated {
			continue
		}
		if !exists || beginsDeployment(merged[i].Why, step) {
			i = len(merged)
			current[key] = i
			merged = append(merged, Event{ID: e.ID, At: e.At, Until: e.At, Member: e.Member, Farm: key.farm, State: "deploy", Why: stepQueued})
		}
		d := &merged[i]
		d.State, d.Who = cmp.Or(title, d.State), cmp.Or(e.Who, d.Who)
		if step == "" && d.Why == stepQueued {
			step = e.State
		}
		if d.Why != stepFailed && (step == stepFailed || !d.Until.IsZero()) {
			d.Until, d.EndUnknown = e.Until, e.EndUnknown
		}
		d.Why = cmp.Or(step, d.Why)
	}
	return slices.DeleteFunc(merged, func(e Event) bool { return e.State == "" })
}

// beginsDeployment reports whether step belongs to another deployment than the previous step. A
// host returns to service once for each of its farms, and fails after that if its release is bad.
func beginsDeployment(previous, step string) bool {
	if step == stepFailed && (previous == stepReturned || previous == stepInPlace) {
		return false
	}
	return previous == stepSkipped || previous == stepInPlace || (previous == stepFailed && step != "") ||
		(previous == stepReturned && step != stepReturned)
}
