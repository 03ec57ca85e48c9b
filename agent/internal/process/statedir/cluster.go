package statedir

import (
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"
)

const (
	// clusterFile names the cluster that the files belong to. Without it, they belong to any.
	clusterFile = "cluster"
	// otherClusterPrefix begins the name of a directory with the files of another cluster.
	otherClusterPrefix = "cluster."
)

// SelectCluster sets the files of another cluster aside, and restores those of this one. If that
// fails, the directory is not used, so that they are neither applied nor overwritten. The files of
// a live upgrade are already in use in this cluster. It must be called before d is shared.
func (d *Dir) SelectCluster(cluster string, files []string, isUpgrade bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.dir == "" {
		return
	}
	name := url.QueryEscape(cluster)
	saved, _ := read(d, clusterFile, url.QueryUnescape)
	var err error
	switch {
	case saved == cluster:
	case saved == "" || isUpgrade:
		d.write(clusterFile, name)
	default:
		// After a crash between any two steps, the next start continues.
		err = moveFiles(files, d.dir, d.path(otherClusterPrefix+url.QueryEscape(saved)))
		if err == nil {
			d.write(clusterFile, name)
			if d.unsaved[clusterFile] != "" {
				err = d.lastErr
			}
		}
	}
	own := d.path(otherClusterPrefix + name)
	if err == nil && !isUpgrade {
		err = moveFiles(files, own, d.dir)
		_ = os.Remove(own) // only if it is empty
	}
	if err != nil {
		d.dir, d.lastErr = "", fmt.Errorf("cannot replace the state of cluster %q: %w", saved, err)
		return
	}
	entries, _ := os.ReadDir(d.dir) // other reads report an unreadable directory
	for _, e := range entries {
		if other, ok := strings.CutPrefix(e.Name(), otherClusterPrefix); ok && e.IsDir() {
			d.otherClusters = append(d.otherClusters, OtherCluster{other, d.path(e.Name())})
		}
	}
}

func moveFiles(names []string, from, to string) error {
	for _, name := range names {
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

// OtherCluster is a cluster whose files SelectCluster has set aside.
type OtherCluster struct {
	Name string // escaped as in a URL query
	Path string // of the directory with its files
}

// OtherClusters returns the other clusters that SelectCluster has found.
func (d *Dir) OtherClusters() []OtherCluster { return d.otherClusters }

// Has reports whether the named file is still set aside.
func (c OtherCluster) Has(name string) bool {
	_, err := os.Lstat(filepath.Join(c.Path, name))
	return !errors.Is(err, fs.ErrNotExist)
}
