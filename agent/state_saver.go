package agent

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"backhand/agent/internal/cluster/bans"
	"backhand/agent/internal/cluster/configdrift"
	"backhand/agent/internal/cluster/maintenance"
	"backhand/agent/internal/cluster/splits"
	"backhand/agent/internal/cluster/transports"
	"backhand/agent/internal/deploy"
	"backhand/agent/internal/interop/farmstore"
	"backhand/agent/internal/process/component"
	"backhand/agent/internal/process/statedir"
	"backhand/agent/internal/process/upgrade"
	"backhand/agent/internal/report/archive"
	"backhand/agent/internal/report/notify"
	"backhand/gossip/finding"
)

// The files in state_dir that apply to one cluster. The others describe the host.
var (
	decisionFiles = []string{splits.TableFile, bans.SharedFile, bans.LocalFile, maintenance.File, farmstore.FileName}
	clusterFiles  = append([]string{
		splits.RoutesFile, deploy.RosterFile, notify.File, archive.SpellsFile, transports.PeersFile, configdrift.OutdatedFile,
	}, decisionFiles...)
)

// stateSaver is the component that retries failed writes to state_dir.
type stateSaver struct {
	component.Base
	state   *statedir.Dir
	store   *farmstore.Store
	certs   *acmeComponent
	notices *component.Problems
}

// Repair retries failed writes, and reports a finding if a restart would lose state.
func (d stateSaver) Repair(*component.Group) {
	d.reportOtherClusters()
	recreated, err := d.state.Recreate()
	if err != nil {
		d.notices.Report(finding.State, "", "state_dir was removed and cannot be recreated, so commands cannot "+
			"reach this agent: "+err.Error(), "create it for the agent's user, or restart the agent", time.Now())
		return
	}
	if recreated {
		d.store.FileLost()
		d.certs.manager.SaveAll()
	}
	err = cmp.Or(d.state.FlushUnsaved(), d.store.Keep())
	if err == nil {
		d.state.RefillReserve()
		d.notices.Resolve(finding.State, "")
		return
	}
	remedy := "check that the disk is not full or read-only and that the agent's user can write there"
	if d.state.Path() == "" {
		remedy += ", then restart the agent so that commands can reach it"
	}
	d.notices.Report(finding.State, "", "cannot use state_dir, so a restart may lose this node's id, its drain "+
		"state and the states of physicals: "+err.Error(), remedy, time.Now())
}

// Drain makes a last attempt to write the state.
func (d stateSaver) Drain(context.Context) {
	if d.state.IsLocked() { // otherwise the new process owns the directory
		_ = d.state.FlushUnsaved() // already reported
	}
}

// Retire releases the locks, since the new process may be restarted while this one still runs.
func (d stateSaver) Retire(context.Context) (keepRunning bool) {
	d.state.Close()
	return false
}

func (d stateSaver) HandOver(e *upgrade.Handover) (resume func()) { return d.state.HandOver(e) }

// reportOtherClusters reports the decisions that were set aside, until they are moved or removed.
func (d stateSaver) reportOtherClusters() {
	for _, c := range d.state.OtherClusters() {
		if !slices.ContainsFunc(decisionFiles, c.Has) {
			d.notices.Resolve(finding.State, c.Path)
			continue
		}
		d.notices.Report(finding.State, c.Path,
			fmt.Sprintf("the splits, bans and states of static servers that were saved in cluster %q "+
				"are not applied", c.Name),
			fmt.Sprintf("remove %s or, to adopt them after renaming the cluster, stop the agent, "+
				"run mv %[1]s/* %s, and start it", c.Path, d.state.Path()), time.Now())
	}
}
