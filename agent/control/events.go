package control

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"backhand/agent/internal/report/eventlog"
	"backhand/status"
)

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
	if res.StatusCode != http.StatusOK {
		return stored, nil, ResponseError(res)
	}
	stored, err = eventlog.Read(res.Body)
	if err != nil {
		err = fmt.Errorf("cannot read the agent's list of events: %w", err)
	}
	return stored, nil, err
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

// History returns a part of the agent's history.
func (c *Client) History(ctx context.Context, q status.TimelineQuery) (t status.Timeline, err error) {
	err = c.Call(ctx, http.MethodPost, "/history", q, &t)
	return t, err
}
