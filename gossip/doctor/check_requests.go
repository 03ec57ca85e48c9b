package doctor

import "slices"

// Trial is something on the way of requests that the agent of this host has tried: a hop to a node, a connection to a physical, a route.
type Trial struct {
	What     string // "www2 (10.58.4.2:80)"
	Problem  string // a whole sentence; "": it works
	Remedy   string
	Harmless bool // no route of this host leads there
}

// checkRequests is about what beats are for: whether checkRequests get through.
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
