package eventlog

import (
	"context"
	"log/slog"
	"net/http"
	"regexp"
	"strings"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/process/component"
	"backhand/agent/internal/process/statedir"
	"backhand/agent/internal/process/upgrade"
	"backhand/agent/internal/report/redact"
	"backhand/gossip/finding"
	"backhand/status"
)

// Options holds what a [Recorder] needs from its agent.
type Options struct {
	Version string
	Dir     *statedir.Dir
	Log     *slog.Logger
	Config  func() *config.Config
	History *status.History
}

// Recorder is the component that logs and stores the events of the status page, and adds the
// agent's starts, reloads, upgrades and stops to them.
type Recorder struct {
	component.Base
	opt    Options
	store  *Store
	logger *Logger

	handover *upgrade.Handover // from the old process, until the first Prepare
	retired  bool              // a new process has taken over
}

// NewRecorder returns a recorder that stores its events in opt.Dir.
func NewRecorder(opt Options) *Recorder {
	return &Recorder{opt: opt, store: NewStore(opt.Dir.Path(), opt.Dir.IsAvailable), logger: NewLogger(opt.Log)}
}

// AddOwn records an event about this agent.
func (r *Recorder) AddOwn(state, why string) {
	why = strings.ReplaceAll(why, "\n", "; ")
	r.opt.History.Add(status.Event{Member: r.opt.Config().Node.Name, State: state, Why: why})
}

// TakeOver implements [component.Component].
func (r *Recorder) TakeOver(h *upgrade.Handover) { r.handover = h }

// Prepare implements [component.Component].
func (r *Recorder) Prepare(old, cfg *config.Config) (component.Change, error) {
	if old != nil {
		why := ""
		if old.Hash != cfg.Hash {
			why = "configuration file changed"
		}
		return component.Change{Commit: func(*component.Group) { r.AddOwn(stateReloaded, why) }}, nil
	}
	earlier := r.loadEarlierEvents()
	r.opt.History.ResumeEvents(earlier.Events, r.record)
	var notes []string
	if r.opt.Version != "" {
		notes = append(notes, "version "+r.opt.Version)
	}
	unclean := r.handover == nil && earlier.EndedUncleanly()
	if r.handover != nil {
		notes = append(notes, "after an upgrade")
	} else if unclean {
		notes = append(notes, "after an unclean exit (crash, kill or power loss)")
	}
	r.handover = nil
	r.AddOwn(Started, strings.Join(notes, ", "))
	return component.Change{Commit: func(g *component.Group) {
		if unclean {
			r.opt.Log.Warn("the previous process exited uncleanly; backhand events shows its last events")
		}
		r.store.Flush() // from now on, the next start can detect a crash
		g.Go(r.store.Run)
	}}, nil
}

// loadEarlierEvents fills the store from the old process of an upgrade, or else from the file.
func (r *Recorder) loadEarlierEvents() Contents {
	var handover Handover
	if r.handover.Get("events", &handover) {
		return r.store.TakeOver(handover)
	}
	return r.store.Load()
}

// record logs and stores a new or changed event.
func (r *Recorder) record(e status.Event) {
	cfg := r.opt.Config()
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
	case Started, Stopped, Upgrading, UpgradeFailed,
		stateReloaded, "split", "undrained", "cloned", "ban", "unban":
		return true
	case "deploy":
		return e.Member == self
	}
	switch status.State(e.State) {
	case status.Draining, status.Leaving, status.Left, status.Off, status.Down, status.Out,
		status.Unreachable, status.Stale, status.Unknown:
		// AvailabilityLog covers the members of farms, but not nodes that only balance.
		return e.Farm != "" || e.Member == self
	}
	isCommand := strings.HasPrefix(e.State, "set ") || (e.Who != "" && e.Until.Equal(e.At))
	return isCommand || finding.ByName(e.State).IsEvent
}

// Run records the end of the process, which comes after the last request.
func (r *Recorder) Run(ctx context.Context) {
	<-ctx.Done()
	r.logger.ReportSuppressed(true)
	if !r.retired {
		r.AddOwn(Stopped, "")
		r.store.Pause()
	}
}

// Repair implements [component.Component].
func (r *Recorder) Repair(*component.Group) {
	r.store.Check()
	r.logger.ReportSuppressed(false)
}

// AddStatus implements [component.Component].
func (r *Recorder) AddStatus(info *status.Info, now time.Time) {
	info.Findings = append(info.Findings, r.store.Findings(now)...)
	info.StoredEvents = r.store.ListSince
}

// HandOver leaves the file to the new process, so that only one process writes it at a time.
func (r *Recorder) HandOver(h *upgrade.Handover) (resume func()) {
	r.AddOwn(Upgrading, "")
	r.store.Pause()
	h.Put("events", r.store.Handover())
	return r.store.Resume
}

// Retire implements [component.Component].
func (r *Recorder) Retire(context.Context) (keepRunning bool) {
	r.retired = true
	return false
}

// ServeEvents responds with all stored events in the format of the file.
func (r *Recorder) ServeEvents(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/jsonl")
	_, _ = w.Write(r.store.Text()) // fails only if the client has gone
}
