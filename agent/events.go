package agent

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/component"
	"backhand/agent/internal/eventlog"
	"backhand/agent/internal/redact"
	"backhand/agent/internal/upgrade"
	"backhand/gossip/finding"
	"backhand/status"
)

// eventRecorder is the component that logs and stores the events of the status page, and adds the
// agent's starts, reloads, upgrades and stops to them.
type eventRecorder struct {
	component.Base
	agent  *Agent
	store  *eventlog.Store
	logger *eventlog.Logger

	retired bool // a new process has taken over
}

func (a *Agent) newEventRecorder() *eventRecorder {
	return &eventRecorder{agent: a, store: eventlog.NewStore(a.state.Path(), a.state.IsAvailable), logger: eventlog.NewLogger(a.log)}
}

// addOwnEvent records an event about this agent.
func (a *Agent) addOwnEvent(state, why string) {
	why = strings.ReplaceAll(why, "\n", "; ")
	a.metrics.History().Add(status.Event{Member: a.config.Load().Node.Name, State: state, Why: why})
}

func (r *eventRecorder) Prepare(old, cfg *config.Config) (component.Change, error) {
	a := r.agent
	if old != nil {
		why := ""
		if old.Hash != cfg.Hash {
			why = "configuration file changed"
		}
		return component.Change{Commit: func(*component.Group) { a.addOwnEvent(stateReloaded, why) }}, nil
	}
	earlier := r.loadEarlierEvents()
	a.metrics.History().ResumeEvents(earlier.Events, r.record)
	var notes []string
	if a.opt.Version != "" {
		notes = append(notes, "version "+a.opt.Version)
	}
	unclean := a.handover == nil && earlier.EndedUncleanly()
	if a.handover != nil {
		notes = append(notes, "after an upgrade")
	} else if unclean {
		notes = append(notes, "after an unclean exit (crash, kill or power loss)")
	}
	a.addOwnEvent(eventlog.Started, strings.Join(notes, ", "))
	return component.Change{Commit: func(g *component.Group) {
		if unclean {
			a.log.Warn("the previous process exited uncleanly; backhand events shows its last events")
		}
		r.store.Flush() // from now on, the next start can detect a crash
		g.Go(r.store.Run)
	}}, nil
}

// oldEventsTimeout limits asking the old process of an upgrade for its events.
const oldEventsTimeout = 2 * time.Second

// loadEarlierEvents fills the store from the old process of an upgrade, or else from the file.
func (r *eventRecorder) loadEarlierEvents() eventlog.Contents {
	a := r.agent
	var handover eventlog.Handover
	if a.handover.Get("events", &handover) {
		return r.store.TakeOver(handover)
	}
	earlier := r.store.Load()
	if a.handover == nil || a.state.Path() == "" {
		return earlier
	}
	// Releases up to 1.2 hand over no events, but still answer commands.
	ctx, cancel := context.WithTimeout(context.Background(), oldEventsTimeout)
	defer cancel()
	v, _ := NewClient(a.state.Path()).View(ctx) // without an answer, the events are lost
	var lastID uint64
	if n := len(earlier.Events); n > 0 {
		lastID = earlier.Events[n-1].ID
	}
	for _, e := range slices.Backward(v.Events) {
		if e.ID += lastID; e.Until.IsZero() {
			e.Until, e.EndUnknown = v.Now, true
		}
		r.store.Put(withoutQueries(e))
		earlier.Events = append(earlier.Events, e)
	}
	return earlier
}

// record logs and stores a new or changed event.
func (r *eventRecorder) record(e status.Event) {
	cfg := r.agent.config.Load()
	e = withoutQueries(redact.Value(cfg, e))
	r.store.Put(e)
	r.logger.Record(e, hasOwnLogLine(e, cfg.Node.Name))
}

// queryPattern matches a URL's query, apart from the punctuation that may follow it in a sentence.
var queryPattern = regexp.MustCompile(`(/[^\s?]*)\?\S*[^\s:;,]`)

// withoutQueries removes queries, which may hold tokens, from the reason of an event. Events never
// quote a client's request, but a failed health check quotes its configured URL.
func withoutQueries(e status.Event) status.Event {
	e.Why = queryPattern.ReplaceAllString(e.Why, "$1")
	return e
}

const stateReloaded = "reloaded"

// hasOwnLogLine reports whether the code that causes an event already logs it. self is the name of
// this node.
func hasOwnLogLine(e status.Event, self string) bool {
	switch e.State {
	case eventlog.Started, eventlog.Stopped, eventlog.Upgrading, eventlog.UpgradeFailed,
		stateReloaded, "split", "undrained", "ban", "unban":
		return true
	case "deploy":
		return e.Member == self
	}
	switch status.State(e.State) {
	case status.Draining, status.Leaving, status.Left, status.Off, status.Down, status.Out,
		status.Unreachable, status.Stale, status.Unknown:
		// availabilityLog covers the members of farms, but not nodes that only balance.
		return e.Farm != "" || e.Member == self
	}
	isCommand := strings.HasPrefix(e.State, "set ") || e.Who != "" && e.Until.Equal(e.At)
	return isCommand || finding.ByName(e.State).IsEvent
}

// Run records the end of the process, which comes after the last request.
func (r *eventRecorder) Run(ctx context.Context) {
	<-ctx.Done()
	r.logger.ReportSuppressed(true)
	if !r.retired {
		r.agent.addOwnEvent(eventlog.Stopped, "")
		r.store.Pause()
	}
}

func (r *eventRecorder) Repair(*component.Group) {
	r.store.Check()
	r.logger.ReportSuppressed(false)
}

func (r *eventRecorder) AddStatus(info *status.Info, now time.Time) {
	info.Findings = append(info.Findings, r.store.Findings(now)...)
}

// HandOver leaves the file to the new process, so that only one process writes it at a time.
func (r *eventRecorder) HandOver(h *upgrade.Handover) (resume func()) {
	r.agent.addOwnEvent(eventlog.Upgrading, "")
	r.store.Pause()
	h.Put("events", r.store.Handover())
	return r.store.Resume
}

func (r *eventRecorder) Retire(context.Context) (keepRunning bool) {
	r.retired = true
	return false
}

// serveEvents responds with all stored events in the format of the file.
func (r *eventRecorder) serveEvents(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/jsonl")
	_, _ = w.Write(r.store.Text()) // fails only if the client has gone
}

// Events returns the stored events that had not ended before since, in the order in which the agent
// learned of them. If the agent is not running and since is set, it reads them from state_dir. The
// warnings say why events may be missing.
func (c *Client) Events(ctx context.Context, since time.Time) (events []status.Event, warnings []string, err error) {
	stored, warnings, err := c.fetchEvents(ctx, !since.IsZero())
	if err != nil {
		return nil, nil, err
	}
	if !since.IsZero() && stored.DroppedUntil.After(since) {
		warnings = append(warnings, "some events before "+stored.DroppedUntil.Local().Format(time.DateTime)+
			" were dropped to save space")
	}
	return slices.DeleteFunc(append([]status.Event{}, stored.Events...), func(e status.Event) bool {
		return !e.Until.IsZero() && e.Until.Before(since)
	}), warnings, nil
}

func (c *Client) fetchEvents(ctx context.Context, mayReadFile bool) (stored eventlog.Contents, warnings []string, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://agent/events", nil)
	if err != nil {
		return stored, nil, err
	}
	res, err := c.http.Do(req)
	if err != nil {
		if mayReadFile && (errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ECONNREFUSED)) {
			return c.readEventFile(err)
		}
		return stored, nil, c.wrapDialError("/events", err)
	}
	defer res.Body.Close()
	switch res.StatusCode {
	case http.StatusOK:
		if stored, err = eventlog.Read(res.Body); err != nil {
			err = fmt.Errorf("cannot read the agent's list of events: %w", err)
		}
		return stored, nil, err
	case http.StatusNotFound:
		v, err := c.View(ctx)
		if err == nil && v.Events == nil {
			err = responseError(res)
		}
		slices.Reverse(v.Events)
		warnings = []string{"the running agent is older than this binary and keeps only 200 events since its start"}
		return eventlog.Contents{Events: v.Events}, warnings, err
	}
	return stored, nil, responseError(res)
}

// readEventFile reads the event file of an agent that is not running, as dialErr has shown.
func (c *Client) readEventFile(dialErr error) (stored eventlog.Contents, warnings []string, err error) {
	path := filepath.Join(filepath.Dir(c.socket), eventlog.FileName)
	stored, err = eventlog.ReadFile(path)
	warnings = []string{"no agent is listening on " + c.socket + "; showing the events in " + path}
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return stored, nil, c.wrapDialError("/events", dialErr)
	case err != nil && stored.Events == nil:
		return stored, nil, fmt.Errorf("no agent is running, and %s cannot be read: %w", path, err)
	case err != nil:
		warnings = append(warnings, fmt.Sprintf("part of %s cannot be read: %v", path, err))
	}
	stored.Interrupt()
	return stored, warnings, nil
}
