package doctor

import "slices"

// Trial is the result of a connectivity test by the local agent: a hop to a node, a connection to a
// physical, or a route.
type Trial struct {
	What     string // the target, such as "www2 (10.58.4.2:80)"
	Problem  string // a complete sentence, or "" on success
	Remedy   string
	Harmless bool // no local route uses the target
}

// checkRequests checks that the local agent can forward requests to its members.
func (f *Facts) checkRequests() outcome {
	if f.TrialError != "" && f.Agent == nil {
		return notice("", "not tested: this needs a running agent on this host")
	}
	if f.TrialError != "" {
		return notice("use the same backhand version for doctor and the agent",
			"cannot test requests: %s", f.TrialError)
	}
	for _, harmless := range []bool{false, true} {
		failed := slices.DeleteFunc(slices.Clone(f.Trials), func(t Trial) bool { return t.Problem == "" || t.Harmless != harmless })
		if len(failed) == 0 {
			continue
		}
		text := failed[0].Problem
		if len(failed) > 1 {
			text += "; there are also problems with " + formatListFunc(failed[1:], Trial.target)
		}
		return fail(failed[0].Remedy, "%s", text).downgradeIf(harmless)
	}
	if len(f.Trials) == 0 {
		return outcome{}
	}
	return pass("requests reach %s", formatListFunc(f.Trials, Trial.target))
}

func (t Trial) target() string { return t.What }
