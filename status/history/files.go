package history

import (
	"errors"
	"io"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"
)

const (
	// MinuteRetention and HourRetention are how long records are kept at least.
	MinuteRetention = 14 * day
	HourRetention   = 366 * day
	// MaxSize limits all files together. Beyond it, the oldest minutes go first.
	MaxSize = 512 << 20
	// maxFileSize is above a day of the largest cluster. A larger file is read only that far.
	maxFileSize = 128 << 20

	day = 24 * time.Hour
)

// series is the set of files for records of one length.
type series struct {
	layout string // of the names
	months int    // per file; 0 for a day
	keep   int    // files, including the current one
}

var (
	minuteFiles = series{"2006-01-02.minutes", 0, int(MinuteRetention/day) + 1}
	hourFiles   = series{"2006-01.hours", 1, 13}
)

// file is an existing file of a series.
type file struct {
	path       string
	start, end time.Time
	size       int64
}

// list returns the files in dir, oldest first. One that cannot be read is a gap, and so is the dir "".
func (s series) list(dir string) (all []file) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		start, err := time.Parse(s.layout, e.Name())
		if err != nil || !e.Type().IsRegular() {
			continue
		}
		if info, err := e.Info(); err == nil {
			all = append(all, file{filepath.Join(dir, e.Name()), start, start.AddDate(0, s.months, 1-s.months), info.Size()})
		}
	}
	return all
}

// read yields the records that begin from one time and before another, oldest first. It holds only one
// file in memory.
func (s series) read(dir string, from, until time.Time) iter.Seq[*Record] {
	return func(yield func(*Record) bool) {
		for _, f := range s.list(dir) {
			if !f.end.After(from) || !f.start.Before(until) {
				continue
			}
			for r := range parseFrames(f.readAll(), from, until) {
				if !yield(r) {
					return
				}
			}
		}
	}
}

// readAll returns the part of the file that is readable.
func (f file) readAll() []byte {
	r, err := os.Open(f.path)
	if err != nil {
		return nil
	}
	defer r.Close()
	text := make([]byte, min(f.size, maxFileSize))
	n, _ := io.ReadFull(r, text)
	return text[:n]
}

// write appends a record to its file, and syncs it.
func (s series) write(dir string, r *Record) error {
	if err := os.Mkdir(dir, 0o750); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	// Without O_NONBLOCK, a FIFO with this name would block forever.
	f, err := os.OpenFile(filepath.Join(dir, r.Start.UTC().Format(s.layout)), os.O_WRONLY|os.O_APPEND|os.O_CREATE|syscall.O_NONBLOCK, 0o640)
	if err != nil {
		return err
	}
	_, err = f.Write(appendFrame(nil, r))
	return errors.Join(err, f.Sync(), f.Close())
}

// prune removes the oldest files. It goes by their number and not by their age, so that a clock that
// jumps ahead costs one file. Those from such a future are not counted.
func prune(dir string, now time.Time) {
	var kept []file
	total := int64(0)
	for _, s := range []series{minuteFiles, hourFiles} {
		all := s.list(dir)
		past := slices.DeleteFunc(slices.Clone(all), func(f file) bool { return f.start.After(now) })
		for i, f := range all {
			if i < len(past)-s.keep {
				_ = os.Remove(f.path) // the next hour tries again
				continue
			}
			total += f.size
			if f.start.After(now) || !f.end.After(now) {
				kept = append(kept, f)
			}
		}
	}
	for _, f := range kept {
		if total > MaxSize && os.Remove(f.path) == nil {
			total -= f.size
		}
	}
}
