package spool

import (
	"bytes"
	"io"
	"math/rand/v2"
	"os"
	"testing"
	"testing/synctest"
)

const mib = 1 << 20

// useDisk simulates a disk of the given size that holds only the files of the stores.
func useDisk(t *testing.T, size int64, stores ...*Store) (free func() int64) {
	free = func() int64 {
		left := size
		for _, s := range stores {
			left -= s.used - s.unwritten
		}
		return left
	}
	measure := freeSpace
	t.Cleanup(func() { freeSpace = measure })
	freeSpace = func(*os.File) int64 { return free() }
	return free
}

// fill appends to a new file until that fails, and returns the file's size and the error.
func fill(t *testing.T, s *Store, cfg Config) (int64, error) {
	cfg.Dir = t.TempDir()
	f := s.NewFile(cfg)
	t.Cleanup(f.Close)
	block := make([]byte, blockSize)
	for range 1000 {
		if err := f.Append(block); err != nil {
			return f.Size(), err
		}
	}
	t.Fatal("the file has no limit")
	return 0, nil
}

func TestFreeSpaceOfRealFiles(t *testing.T) {
	for name, isLimited := range map[string]bool{t.TempDir(): true, "/proc/self/stat": false} {
		f, err := os.Open(name)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if free := freeSpace(f); free < mib || (free < 1<<60) != isLimited {
			t.Errorf("the disk of %s has %d free bytes", name, free)
		}
	}
}

func TestFilesLeaveHalfOfTheFreeSpace(t *testing.T) {
	var old, upgraded Store
	free := useDisk(t, 16*mib, &old, &upgraded)
	for _, process := range []struct {
		store  *Store
		margin int64
	}{{&old, 8 * mib}, {&upgraded, 4 * mib}, {&old, 4 * mib}} {
		for client := range uint64(10) {
			if _, err := fill(t, process.store, Config{MaxBody: 1 << 30, MaxTotal: 4 << 30, Client: client}); err != ErrDiskLimit {
				t.Fatal(err)
			}
		}
		if got := free(); got < process.margin || got > process.margin+mib/4 {
			t.Errorf("%d bytes are free, want %d", got, process.margin)
		}
	}
}

func TestClientLeavesSpaceForOthers(t *testing.T) {
	for name, tc := range map[string]struct {
		disk, maxBody, maxTotal int64
		want                    [5]int64 // four files of one client, and one of another
	}{
		"proportions of the defaults": {100 * mib, mib, 4 * mib, [5]int64{mib, mib, mib, 0, mib * 3 / 4}},
		"small disk":                  {8 * mib, 1 << 30, 4 << 30, [5]int64{3 * mib, 0, 0, 0, mib * 3 / 4}},
		"one body may take all":       {100 * mib, 4 * mib, 4 * mib, [5]int64{4 * mib, 0, 0, 0, 0}},
	} {
		t.Run(name, func(t *testing.T) {
			s := new(Store)
			useDisk(t, tc.disk, s)
			t.Cleanup(func() {
				if s.used != 0 || s.unwritten != 0 || len(s.byClient) != 0 {
					t.Errorf("after the files are closed, the store is %+v", s)
				}
			})
			var got [5]int64
			for i := range got {
				got[i], _ = fill(t, s, Config{MaxBody: tc.maxBody, MaxTotal: tc.maxTotal, Client: uint64(i / 4)})
			}
			if got != tc.want {
				t.Errorf("the files have %v bytes, want %v", got, tc.want)
			}
		})
	}
}

func TestPipeOnAFullDiskLosesNothing(t *testing.T) {
	for _, disk := range []int64{0, mib} {
		s, dir := new(Store), t.TempDir()
		useDisk(t, disk, s)
		synctest.Test(t, func(t *testing.T) {
			p := s.NewPipe(Config{Dir: dir, MaxBody: 1 << 30, MaxTotal: 4 << 30})
			defer p.CloseRead()
			want := make([]byte, 3*mib)
			_, _ = rand.NewChaCha8([32]byte{}).Read(want)
			go func() {
				_ = p.Write(want)
				p.CloseWrite()
			}()
			var got []byte
			for range len(want) {
				synctest.Wait()
				if s.Used() > disk/2 {
					t.Fatalf("the pipe uses %d of %d bytes", s.Used(), disk)
				}
				block, err := p.Next()
				if err == io.EOF {
					break
				} else if err != nil {
					t.Fatal(err)
				}
				got = append(got, block.Data()...)
				block.Release()
			}
			if !bytes.Equal(got, want) {
				t.Errorf("with %d free bytes, the %d bytes that arrived differ", disk, len(got))
			}
		})
	}
}
