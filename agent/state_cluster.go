package agent

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"backhand/agent/farm"
	"backhand/agent/internal/component"
)

const (
	// clusterFile names the cluster of the clusterFiles. Without it, they belong to any cluster.
	clusterFile = "cluster"
	// otherClusterPrefix begins the name of a directory with the clusterFiles of another cluster.
	otherClusterPrefix = "cluster."
)

// The files in state_dir that apply to one cluster. The others describe the host.
var (
	decisionFiles = []string{splitsFile, bansFile, localBansFile, farm.FileName}
	clusterFiles  = append([]string{splitRoutesFile, rosterFile}, decisionFiles...)
)

// selectCluster sets the files of another cluster aside, and restores those of this one. If that
// fails, the directory is not used, so that they are neither applied nor overwritten. The files of
// a live upgrade are already in use in this cluster.
func (s *persistentState) selectCluster(cluster string, isUpgrade bool, log *slog.Logger) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dir == "" {
		return
	}
	name := url.QueryEscape(cluster)
	saved, _ := readState(s, clusterFile, url.QueryUnescape, log)
	var err error
	switch {
	case saved == cluster:
	case saved == "" || isUpgrade:
		s.write(clusterFile, name)
	default:
		// After a crash between any two steps, the next start continues.
		if err = moveClusterFiles(s.dir, s.path(otherClusterPrefix+url.QueryEscape(saved))); err == nil {
			if s.write(clusterFile, name); s.unsaved[clusterFile] != "" {
				err = s.lastErr
			}
		}
	}
	if own := s.path(otherClusterPrefix + name); err == nil && !isUpgrade {
		err = moveClusterFiles(own, s.dir)
		_ = os.Remove(own) // only if it is empty
	}
	if err != nil {
		s.dir, s.lastErr = "", fmt.Errorf("cannot replace the state of cluster %q: %w", saved, err)
		return
	}
	entries, _ := os.ReadDir(s.dir) // other reads report an unreadable directory
	for _, e := range entries {
		if e.IsDir() && strings.HasPrefix(e.Name(), otherClusterPrefix) {
			s.otherClusters = append(s.otherClusters, e.Name())
		}
	}
}

func moveClusterFiles(from, to string) error {
	for _, name := range clusterFiles {
		if _, err := os.Lstat(filepath.Join(from, name)); err != nil {
			continue
		}
		if err := os.MkdirAll(to, 0o750); err != nil {
			return err
		}
		if err := os.Rename(filepath.Join(from, name), filepath.Join(to, name)); err != nil {
			return err
		}
	}
	return nil
}

// reportOtherClusters reports the decisions that were set aside, until they are moved or removed.
func (s *persistentState) reportOtherClusters(problems *component.Problems) {
	for _, name := range s.otherClusters {
		dir := s.path(name)
		exists := func(file string) bool {
			_, err := os.Lstat(filepath.Join(dir, file))
			return !errors.Is(err, fs.ErrNotExist)
		}
		if !slices.ContainsFunc(decisionFiles, exists) {
			problems.Resolve(findingState, name)
			continue
		}
		problems.Report(findingState, name,
			fmt.Sprintf("the splits, bans and states of static servers that were saved in cluster %q "+
				"are not applied", strings.TrimPrefix(name, otherClusterPrefix)),
			fmt.Sprintf("remove %s or, to adopt them after renaming the cluster, stop the agent, "+
				"run mv %[1]s/* %s, and start it", dir, s.dir), time.Now())
	}
}
