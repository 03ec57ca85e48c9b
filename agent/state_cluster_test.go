package agent

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"backhand/agent/internal/deploy"
	"backhand/agent/internal/process/component"
	"backhand/agent/internal/process/statedir"
)

var discardLogger = slog.New(slog.DiscardHandler)

func TestStateBelongsToItsCluster(t *testing.T) {
	dir, files := t.TempDir(), []string{"splits", "split_routes", "bans", "bans_local", "states.json", deploy.RosterFile}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	expect := func(cluster string, isApplied bool, problem string) {
		t.Helper()
		s, err := statedir.Open(dir, time.Now(), discardLogger)
		must(err)
		defer s.Close()
		s.SelectCluster(cluster, clusterFiles, false)
		for _, name := range files {
			if s.HasMarker(name) != isApplied {
				t.Errorf("cluster %s: %s is loaded: %v", cluster, name, !isApplied)
			}
		}
		var problems component.Problems
		stateSaver{state: s, notices: &problems}.reportOtherClusters()
		err = s.FlushUnsaved()
		for _, f := range problems.List(time.Now()) {
			err = errors.Join(err, errors.New(f.Text))
		}
		if (err == nil) != (problem == "") || !strings.Contains(fmt.Sprint(err), problem) {
			t.Errorf("cluster %s: the problem is %v, want %q", cluster, err, problem)
		}
	}
	for _, name := range files { // as from release 1.3
		must(os.WriteFile(filepath.Join(dir, name), nil, 0o600))
	}
	expect("staging", true, "")
	expect("../typo", false, `"staging" are not applied`)
	expect("staging", true, "")
	expect("web", false, "mv "+dir+"/cluster.staging/* "+dir)
	expect("web", false, "not applied")
	for _, name := range files {
		must(os.Rename(filepath.Join(dir, "cluster.staging", name), filepath.Join(dir, name)))
	}
	expect("web", true, "")
	must(os.WriteFile(filepath.Join(dir, "cluster.web"), nil, 0o600)) // blocks the directory
	expect("other", false, "cannot replace")
	expect("web", true, "")
}
