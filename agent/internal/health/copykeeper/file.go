package copykeeper

import (
	"bufio"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// File is the name of the file in state_dir. It has a line with its mark, and then the copies.
const File = "copies"

// maxSaveTime limits the delay of a stop by a slow disk.
const maxSaveTime = 2 * time.Second

func (k *Keeper) path() string { return filepath.Join(k.Dir.Path(), File) }

// save writes the copies, as far as the time and the disk allow. It does not sync the file, whose
// records have checksums.
func (k *Keeper) save(mark string) {
	if !k.Dir.IsAvailable() || k.Handler().Copies().Held == 0 {
		return
	}
	if err := k.writeFile(mark); err != nil {
		k.Log.Warn("cannot save all copies of pages, so the next agent must fetch them again", "err", err)
	}
}

func (k *Keeper) writeFile(mark string) error {
	var disk unix.Statfs_t
	if err := unix.Statfs(k.Dir.Path(), &disk); err != nil {
		return err
	}
	f, err := os.OpenFile(k.path(), os.O_WRONLY|os.O_CREATE|os.O_TRUNC|unix.O_NONBLOCK, 0o600)
	if err != nil {
		return err
	}
	// A database on the same disk needs the rest.
	w := &limitedWriter{w: f, left: int64(disk.Bavail) * int64(disk.Bsize) / 2, deadline: time.Now().Add(maxSaveTime)}
	_, err = io.WriteString(w, mark+"\n")
	if err == nil {
		err = k.Handler().SaveCopies(w)
	}
	return errors.Join(err, f.Close())
}

type limitedWriter struct {
	w        io.Writer
	left     int64
	deadline time.Time
}

func (l *limitedWriter) Write(p []byte) (int, error) {
	l.left -= int64(len(p))
	if l.left < 0 {
		return 0, errors.New("the disk is nearly full")
	}
	if time.Now().After(l.deadline) {
		return 0, errors.New("the disk is too slow")
	}
	return l.w.Write(p)
}

func (k *Keeper) restore(mark string) {
	if !k.Dir.IsAvailable() {
		return
	}
	if err := k.readFile(mark); err != nil && !errors.Is(err, fs.ErrNotExist) {
		k.Log.Warn("cannot restore all copies of pages, so they must be fetched again", "file", k.path(), "err", err)
	}
}

// readFile deletes the file before it uses it, so that a crash brings back no withdrawn page. If a
// power loss undoes that, the mark no longer matches.
func (k *Keeper) readFile(mark string) error {
	f, err := os.OpenFile(k.path(), os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := os.Remove(k.path()); err != nil {
		return err
	}
	r := bufio.NewReader(f)
	line, _ := r.ReadSlice('\n')
	if len(line) == 0 { // the last agent has reported its full disk
		return nil
	}
	if string(line) != mark+"\n" {
		return errors.New("the file is damaged, or another agent has run since it was written")
	}
	return k.Handler().RestoreCopies(r, k.settings.Load().sitemaps)
}

func (k *Keeper) discardFile() {
	if k.Dir.IsAvailable() {
		_ = os.Remove(k.path()) // no later process knows its mark
	}
}
