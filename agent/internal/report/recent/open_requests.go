package recent

import (
	"cmp"
	"context"
	"slices"
	"time"

	"backhand/agent/control"
	"backhand/agent/internal/report/redact"
	"backhand/gossip/pagekey"
	"backhand/gossip/text/human"
	"backhand/proxy"
)

const (
	openMessage = "open"
	// maxOpenRequests limits the list of one agent, and of the cluster.
	maxOpenRequests = 500
)

// openAnswer is one agent's answer to a control.OpenQuery.
type openAnswer struct {
	Requests []control.OpenRequest `json:"requests"`
	Total    int                   `json:"total"`
}

func (c *Component) answerOpen(control.OpenQuery) (openAnswer, error) {
	cfg, now := c.opt.Config(), time.Now()
	if c.recorder.Load() == nil {
		return openAnswer{}, errOff
	}
	open, total := c.opt.OpenRequests(maxOpenRequests)
	answer := openAnswer{Total: total}
	for _, r := range open {
		answer.Requests = append(answer.Requests, describeOpen(r, now))
	}
	return redact.Value(cfg, answer), nil
}

func describeOpen(r proxy.OpenRequest, now time.Time) control.OpenRequest {
	host, path := splitTarget(r.Host, r.Target)
	escape := func(text string) string { return string(appendEscaped(make([]byte, 0, maxKeyBytes), text)) }
	out := control.OpenRequest{
		Age: now.Sub(r.Start).Seconds(), Method: cleanMethod(r.Method), URL: escape(host + path), Client: r.Client.String(),
		UserAgent: escape(r.UserAgent), WaitsFor: string(r.WaitsFor),
	}
	if parameter := pagekey.NameOf(r.Target).Parameter; parameter != "" {
		out.URL += "?" + escape(parameter)
	}
	if r.Member != nil {
		out.Member = cleanURL(r.Member.Name)
	}
	return out
}

// CollectOpen returns the open requests of all fronts that can be reached.
func (c *Component) CollectOpen(ctx context.Context, q control.OpenQuery) (control.OpenReport, error) {
	report := control.OpenReport{Requests: []control.OpenRequest{}}
	for _, reply := range collectReplies(ctx, &c.opt, openMessage, q, c.answerOpen) {
		report.Hosts = append(report.Hosts, reply.QueriedHost)
		report.Total += reply.Answer.Total
		for _, r := range reply.Answer.Requests {
			r.Front = reply.Name
			report.Requests = append(report.Requests, r)
		}
	}
	slices.SortStableFunc(report.Requests, func(a, b control.OpenRequest) int { return cmp.Compare(b.Age, a.Age) })
	report.Requests = report.Requests[:min(len(report.Requests), max(q.Limit, 1), maxOpenRequests)]
	return redact.Strings(report, human.Printable), nil
}
