package statedir

import (
	"fmt"
	"log/slog"
	"maps"

	"backhand/agent/internal/process/upgrade"
	"backhand/gossip/node"
)

// stateHandover passes the state to the new process without using the disk. The boot number stays,
// so peers see no restart. The JSON keys are part of the protocol.
type stateHandover struct {
	ID     string            `json:"ID"`
	Boot   uint64            `json:"Boot"`
	Locks  int               `json:"Locks"`
	Unkept map[string]string `json:"Unkept"`
}

// HandOver shares the locks, so that the directory is never unlocked.
func (d *Dir) HandOver(e *upgrade.Handover) (resume func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	e.Put("state", stateHandover{d.id.String(), d.BootNumber(), len(d.locks), d.unsaved})
	for i, f := range d.locks {
		e.PutFile(fmt.Sprint("lock ", i), f)
	}
	return d.writePID
}

// Inherit replaces Open in the new process of an upgrade.
func Inherit(dir string, e *upgrade.Handover, log *slog.Logger) (*Dir, error) {
	var saved stateHandover
	e.Get("state", &saved)
	id, err := node.ParseID(saved.ID)
	if err != nil {
		return nil, fmt.Errorf("invalid node id from the old process: %w", err)
	}
	d := newDir(dir, saved.Boot, log)
	d.id = id
	maps.Copy(d.unsaved, saved.Unkept)
	for i := range saved.Locks {
		d.locks = append(d.locks, e.TakeFile(fmt.Sprint("lock ", i)))
	}
	d.writePID()
	return d, nil
}
