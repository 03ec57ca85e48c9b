package releases

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"time"

	"backhand/agent/control"
	"backhand/cmd/backhand/internal/records"
	"backhand/cmd/backhand/internal/remote"
	"backhand/gossip/text/human"
)

// The methods of a member.
const (
	reserveMethod = "release.reserve" // from a reservation to the history
	installMethod = "release.install" // from an order to an outcome
)

// maxOutput is how much of a failed command's output the operator sees.
const maxOutput = 2 << 10

type reservation struct {
	Farm     string `json:"farm"`
	Operator string `json:"operator"`
	Program  string `json:"program"` // that must exist, unless it is ""
}

type order struct {
	Job  Job    `json:"job"`
	Once string `json:"once"` // a shell command to run after the job's
	// ReturnTo, if set, selects a job from the host's record. Job then has only the settings that the
	// operator decides now.
	ReturnTo *id `json:"return_to"`
}

type outcome struct {
	HasRun      bool                   `json:"run"`       // the command has begun
	IsWithdrawn bool                   `json:"withdrawn"` // the operator has stopped it before that
	End         control.DeployProgress `json:"end"`
	Output      string                 `json:"output"` // its last lines, if the deployment has failed
}

// Host deploys on this host. All exported fields are required.
type Host struct {
	Agent   *control.Client
	Records records.Dir
	// Check returns an error if no deployment may begin.
	Check func() error
	// Run runs a command of a job. A nil output stands for the streams of this process.
	Run func(ctx context.Context, job Job, command []string, output *os.File) error

	server *remote.Server
	lock   *os.File
}

// Deploy deploys a job, and records it. After a failure, it reports how to go back, if that is possible.
func (h *Host) Deploy(ctx context.Context, job Job) error {
	job.Run = func(ctx context.Context) error { return h.Run(ctx, job, job.Command, nil) }
	hasRun, err := h.deployAndRecord(ctx, job)
	if err != nil && hasRun && ctx.Err() == nil {
		all, _ := records.Read[history](h.Records, recordName)
		if previous, ok := all.before(job.id(), func(e entry) bool { return e.HasWorked }); ok {
			err = fmt.Errorf("%w\n%s", err, describeRollback(previous.id()))
		}
	}
	return err
}

func describeRollback(to id) string {
	line := "To go back to " + human.Printable(to.label()) + ", run: backhand rollback"
	if to.Farm != "" {
		line += " --farm " + human.ShellWord(to.Farm)
	}
	return line
}

func (h *Host) deployAndRecord(ctx context.Context, job Job) (hasRun bool, _ error) {
	record := func(change func(history) history) {
		if err := updateHistory(h.Records, change); err != nil && os.Geteuid() == 0 {
			job.Report("warning: 'backhand rollback' will not know this release: " + err.Error())
		}
	}
	d, e := job.Deployment, entry{Job: job}
	e.Absent = nil
	d.Run = func(ctx context.Context) error {
		hasRun, e.At = true, time.Now()
		record(func(all history) history { return all.add(e) })
		return job.Run(ctx)
	}
	err := h.Agent.Deploy(ctx, d)
	if err == nil {
		record(func(all history) history { return all.returnTo(job.id()) })
	}
	return hasRun, err
}

// Register adds the methods of h to s. Call [Host.Close] after serving.
func (h *Host) Register(s *remote.Server) {
	h.server = s
	remote.Handle(s, reserveMethod, h.reserve)
	remote.Handle(s, installMethod, h.install)
}

// Close releases the reservation.
func (h *Host) Close() error {
	if h.lock == nil {
		return nil
	}
	return h.lock.Close()
}

func fileName(farm string) string { return strings.TrimSuffix("deploy."+url.PathEscape(farm), ".") }

func (h *Host) reserve(_ context.Context, r reservation) (_ history, err error) {
	h.lock, err = h.Records.Lock(fileName(r.Farm), r.Operator, false)
	if err != nil {
		return nil, err
	}
	if r.Program != "" {
		if _, err := exec.LookPath(r.Program); err != nil {
			return nil, err
		}
	}
	if err := h.Check(); err != nil {
		return nil, err
	}
	return records.Read[history](h.Records, recordName)
}

// install follows an order. If ctx ends before the command begins, the host returns to service. After
// that, the deployment goes on to its end.
func (h *Host) install(ctx context.Context, o order) (out outcome, err error) {
	job := o.Job
	if o.ReturnTo != nil {
		job, err = h.findJob(*o.ReturnTo, o.Job)
		if err != nil {
			return out, err
		}
	}
	// A file neither blocks the command nor breaks with the connection, also for the daemons that it starts.
	path, err := h.Records.Path(fileName(job.Farm) + ".log")
	if err != nil {
		return out, err
	}
	_ = os.Remove(path) // an earlier daemon keeps the old file
	log, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return out, err
	}
	defer log.Close()

	var isDecided atomic.Bool
	protected, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() {
		if !isDecided.Swap(true) {
			cancel()
		}
	})()
	job.Report, job.OnEnd = h.server.Progress, func(p control.DeployProgress) { out.End = p }
	job.BeforeRun = func() { isDecided.Store(true) }
	job.Run = func(ctx context.Context) error {
		out.HasRun = ctx.Err() == nil
		if err := h.Run(ctx, job, job.Command, log); err != nil || o.Once == "" {
			return err
		}
		h.server.Progress("running the command of --once")
		if err := h.Run(ctx, job, []string{"/bin/sh", "-c", o.Once}, log); err != nil {
			return fmt.Errorf("--once: %w", err)
		}
		return nil
	}
	if o.ReturnTo == nil {
		_, err = h.deployAndRecord(protected, job)
	} else {
		err = h.goBack(protected, job)
	}
	out.IsWithdrawn = protected.Err() != nil
	if err != nil && out.HasRun {
		out.Output = readTail(log)
	}
	return out, err
}

// goBack deploys a recorded job again, and then forgets the later ones.
func (h *Host) goBack(ctx context.Context, job Job) error {
	if err := h.Agent.Deploy(ctx, job.Deployment); err != nil {
		return err
	}
	return updateHistory(h.Records, func(all history) history { return all.returnTo(job.id()) })
}

// findJob returns the recorded job of a release, with the operator's present settings.
func (h *Host) findJob(r id, now Job) (Job, error) {
	all, err := records.Read[history](h.Records, recordName)
	e, ok := all.before(id{Farm: r.Farm}, func(e entry) bool { return e.id() == r })
	if err != nil || !ok {
		return Job{}, cmp.Or(err, errors.New("it has no record of "+r.label()))
	}
	e.User, e.Force, e.Absent, e.TurnTimeout = now.User, now.Force, now.Absent, now.TurnTimeout
	return e.Job, nil
}

func readTail(f *os.File) string {
	size, _ := f.Seek(0, io.SeekEnd)
	text, _ := io.ReadAll(io.NewSectionReader(f, max(0, size-maxOutput), maxOutput))
	if size > maxOutput {
		_, rest, _ := strings.Cut(string(text), "\n")
		return "(the start is in " + f.Name() + ")\n" + rest
	}
	return string(text)
}
