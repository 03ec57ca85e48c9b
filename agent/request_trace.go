package agent

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"

	"backhand/agent/control"
	"backhand/agent/internal/report/redact"
	"backhand/gossip/pace"
	"backhand/proxy"
)

const (
	tracedAgentPrefix   = "backhand-doctor/"
	maxTracedAgentBytes = 64
	maxTraces           = 64
	// traceWait allows for an outcome being recorded after the client has the response.
	traceWait = time.Second
)

// requestTraces remembers the outcomes of the last requests of 'backhand doctor URL'. They are
// read through the control socket, so responses to clients reveal nothing about members.
type requestTraces struct {
	mu   sync.Mutex
	ring [maxTraces]requestTrace
	next int
}

type requestTrace struct {
	userAgent string
	trial     control.CheckResult
}

// record stores o if it is a traced request.
func (r *requestTraces) record(o *proxy.Outcome) {
	if !strings.HasPrefix(o.UserAgent, tracedAgentPrefix) || len(o.UserAgent) > maxTracedAgentBytes {
		return
	}
	trace := requestTrace{strings.Clone(o.UserAgent), describeOutcome(o)}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ring[r.next], r.next = trace, (r.next+1)%maxTraces
}

// find returns the trace for a User-Agent header, or zero.
func (r *requestTraces) find(userAgent string) control.CheckResult {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, trace := range r.ring {
		if trace.userAgent == userAgent {
			return trace.trial
		}
	}
	return control.CheckResult{}
}

func (a *Agent) serveTrace(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), traceWait)
	defer cancel()
	userAgent := r.URL.Query().Get("agent")
	for a.traces.find(userAgent).What == "" && pace.Sleep(ctx, 10*time.Millisecond) {
	}
	writeJSON(w, redact.Value(a.config.Load(), a.traces.find(userAgent)))
}

// describeOutcome names the route and member of a request, and the agent's error if there is one.
func describeOutcome(o *proxy.Outcome) control.CheckResult {
	parts := []string{"no route"}
	if o.Hop {
		parts[0] = "forwarded by another front"
	} else if o.Route != "" {
		parts[0] = "route " + o.Route
	}
	if o.Farm != "" {
		parts = append(parts, "farm "+o.Farm)
	}
	switch {
	case o.Member != nil:
		addr := cmp.Or(o.Member.Replica().Addr, o.Member.HostPort())
		parts = append(parts, fmt.Sprintf("member %s (%s)", trimURLQuery(o.Member.Name), addr))
	case o.Self:
		parts = append(parts, "this host's web server")
	default:
		parts = append(parts, "answered by the agent")
	}
	t := control.CheckResult{What: strings.Join(parts, ", ")}
	switch tries := o.Attempts + o.Refusals; {
	case o.Reason != "" && o.Status >= http.StatusBadRequest && o.Status != proxy.StatusClientGone:
		t.Problem = "reason: " + o.Reason
		if o.Err != nil {
			t.Problem = "reason: " + o.Err.Error()
		}
		t.Remedy = cmp.Or(remedyByReason[o.Reason],
			fmt.Sprintf("look up the reason %q in reference/reasons.md", o.Reason))
	case o.Forward != "":
		t.Problem, t.Harmless = "the route's farm has no available member, so its fallback was used", true
		t.Remedy = remedyByReason["empty"]
	case tries > 1:
		t.Problem, t.Harmless = fmt.Sprintf("%d members were tried", tries), true
		t.Remedy = "run backhand status to find the failing member"
	}
	return t
}

// remedyByReason has the fixes for the most common values of proxy.Outcome.Reason.
var remedyByReason = map[string]string{
	"answer":          "the route sets answer: remove that route if the status is not intended",
	"maintenance":     "run backhand maintenance off when the work is done",
	"route":           "add a [[route]] that matches this host and path",
	"empty":           "run backhand status to see why, then start, enable or undrain a member",
	"refused":         "run backhand status to see why the members are down, draining or full",
	"origin":          "start this host's web server, or fix [[serve]]",
	"connect":         "start the server, or check its address, its certificate and the firewall",
	"connect_timeout": "check that the server is running and that no firewall drops the packets",
	"closed":          "check the server's log for crashes and worker timeouts",
	"timeout":         "check the server's log, or raise response_head",
	"disbelieved":     "compare gossip.accept and gossip.keys on both hosts",
	"loop":            "point origin or url at the web server, not at an agent",
	"service":         "start the authentication service, or check its log",
	"users":           "add credentials to the URL, as in https://USER:PASSWORD@host/",
}
