package control

import "backhand/agent/internal/deploy/rollout"

// DeployAttachment begins a deployment, or reconnects its command.
type DeployAttachment struct {
	Request rollout.Request `json:"Request"`
	Resume  bool            `json:"Resume"`
}

// DeployPoll reports the state of the command.
type DeployPoll struct {
	ID      uint64 `json:"ID"`
	Ended   bool   `json:"Ended"`   // the program has ended
	Problem string `json:"Problem"` // why it failed
}

// DeployProgress is the response to a Poll.
type DeployProgress struct {
	Step    rollout.Step `json:"Step"`
	Reason  string       `json:"Reason"`  // what the step is waiting for
	Error   string       `json:"Error"`   // why the deployment did not succeed
	Retreat string       `json:"Retreat"` // why the host is returning without having run the program
	Drained bool         `json:"Drained"` // the host is out of service in the farms of the deployment

	Warnings []string `json:"Warnings,omitempty"`

	HasVerdicts bool            `json:"HasVerdicts,omitempty"` // always set, for the command of release 1.10
	Verdict     rollout.Verdict `json:"Verdict,omitempty"`
	Evidence    string          `json:"Evidence,omitempty"` // for Verdict
	IsSlow      bool            `json:"IsSlow,omitempty"`   // see rollout.Judgment

	Pages []string `json:"Pages,omitempty"` // the results of serve.check_pages so far
}

// StepJudging describes a deployment whose host is back in service, and has no verdict yet.
const StepJudging = "judging the release by its requests"

// IsGood reports whether requests have shown that the release works.
func (p DeployProgress) IsGood() bool { return p.Verdict == rollout.Good }

// IsThin reports whether too few pages were tried for a verdict.
func (p DeployProgress) IsThin() bool { return p.Verdict == rollout.Thin }
