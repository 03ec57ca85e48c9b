package doctor

import "slices"

// Trial is something on the way of requests that the agent of this host has tried: a hop to a node, a connection to a physical, a route.
type Trial struct {
	What     string // "www2 (10.58.4.2:80)"
	Problem  string // a whole sentence; "": it works
	Remedy   string
	Harmless bool // no route of this host leads there
}

// requests is about what beats are for: whether requests get through.
func (f *Facts) requests() finding {
	if f.TrialError != "" && f.Agent == nil {
		return note("", "not tested: this needs a running agent on this host")
	}
	if f.TrialError != "" {
		return note("use the same backhand version for doctor and the agent",
			"cannot test requests: %s", f.TrialError)
	}
	for _, harmless := range []bool{false, true} {
		failed := slices.DeleteFunc(slices.Clone(f.Trials), func(t Trial) bool { return t.Problem == "" || t.Harmless != harmless })
		if len(failed) == 0 {
			continue
		}
		text := failed[0].Problem
		if len(failed) > 1 {
			text += "; there are also problems with " + each(failed[1:], Trial.what)
		}
		return fail(failed[0].Remedy, "%s", text).orNote(harmless)
	}
	if len(f.Trials) == 0 {
		return finding{}
	}
	return ok("requests reach %s", each(f.Trials, Trial.what))
}

func (t Trial) what() string { return t.What }
