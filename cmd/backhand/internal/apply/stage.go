package apply

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
)

// stage is a second configuration directory beside the real one, with which it can change places.
type stage struct {
	dir         string // the real one, without symbolic links
	isExchanged bool
}

func (s *stage) sibling(suffix string) string {
	return filepath.Join(filepath.Dir(s.dir), "."+filepath.Base(s.dir)+suffix)
}

func (s *stage) path() string { return s.sibling(".new") }

// build makes the stage a copy of the real directory, in which next replaces old.
func (s *stage) build(old, next tree) error {
	if err := os.RemoveAll(s.path()); err != nil {
		return err
	}
	if err := os.Mkdir(s.dir, 0o755); err == nil {
		_ = os.Chmod(s.dir, 0o755) // regardless of the umask
	}
	if err := linkTree(s.dir, s.path()); err != nil {
		return err
	}
	root, err := os.OpenRoot(s.path())
	if err != nil {
		return err
	}
	defer root.Close()
	changes := listChanges(old, next)
	for _, name := range slices.Backward(changes) {
		if f, existed := old[name]; existed && !(f.Mode.IsDir() && next[name].Mode.IsDir()) {
			if err := root.Remove(name); err != nil && !errors.Is(err, syscall.ENOTEMPTY) { // it has this host's files
				return err
			}
		}
	}
	for _, name := range changes {
		if f, exists := next[name]; exists {
			if err := create(root, name, f); err != nil {
				return err
			}
		}
	}
	return syncTree(s.path())
}

// linkTree copies a directory with hard links, which keep all attributes of the files.
func linkTree(from, to string) error {
	return filepath.WalkDir(from, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name, _ := filepath.Rel(from, path)
		copied := filepath.Join(to, name)
		if !d.IsDir() {
			return os.Link(path, copied)
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		stat := info.Sys().(*syscall.Stat_t)
		return errors.Join(os.Mkdir(copied, 0o700), os.Chown(copied, int(stat.Uid), int(stat.Gid)), os.Chmod(copied, info.Mode()))
	})
}

func create(root *os.Root, name string, f file) (err error) {
	switch f.Mode.Type() {
	case fs.ModeSymlink:
		return root.Symlink(string(f.Data), name)
	case fs.ModeDir:
		err = root.MkdirAll(name, 0o700)
	default:
		err = root.WriteFile(name, f.Data, 0o600)
	}
	uid, gid := f.ids()
	if err == nil && os.Geteuid() == 0 {
		err = root.Chown(name, uid, gid)
	}
	if err != nil {
		return err
	}
	return root.Chmod(name, f.Mode.Perm())
}

// syncTree writes a directory's files to the disk, so that they are whole after a loss of power.
func syncTree(dir string) error {
	return filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !(d.IsDir() || d.Type().IsRegular()) {
			return err
		}
		return syncFile(path)
	})
}

func syncFile(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// exchange swaps the stage and the real directory in one step.
func (s *stage) exchange() error {
	if err := unix.Renameat2(unix.AT_FDCWD, s.path(), unix.AT_FDCWD, s.dir, unix.RENAME_EXCHANGE); err != nil {
		return fmt.Errorf("cannot replace %s in one step (%w): it must be on a local file system, and no mount point", s.dir, err)
	}
	s.isExchanged = !s.isExchanged
	_ = syncFile(filepath.Dir(s.dir)) // either directory is whole
	return nil
}

// finish removes the stage. If it has the earlier files, they remain as a backup.
func (s *stage) finish() error {
	if !s.isExchanged {
		return os.RemoveAll(s.path())
	}
	s.isExchanged = false
	return errors.Join(os.RemoveAll(s.sibling(".old")), os.Rename(s.path(), s.sibling(".old")))
}
