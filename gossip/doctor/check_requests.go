package doctor

import "slices"

// Trial is the result of a connectivity test by the local agent: a hop to a node, a connection to a
// physical, or a route.
type Trial struct {
	What     string // the target, such as "www2 (10.58.4.2:80)"
	Problem  string // a complete sentence, or "" on success
	Remedy   string
	Harmless bool // no local route uses the target
	Code     Code `json:",omitempty"`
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
		text, code := failed[0].Problem, failed[0].Code
		if len(failed) > 1 {
			text += "; there are also problems with " + formatListFunc(failed[1:], Trial.target)
			code = ""
		}
		result := fail(failed[0].Remedy, "%s", text)
		result.code = code
		return result.downgradeIf(harmless)
	}
	if len(f.Trials) == 0 {
		return outcome{}
	}
	return pass("requests reach %s", formatListFunc(f.Trials, Trial.target))
}

func (t Trial) target() string { return t.What }
