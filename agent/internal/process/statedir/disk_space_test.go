package statedir

import (
	"syscall"
	"testing"
)

func TestFullDisk(t *testing.T) {
	for _, c := range []struct {
		name string
		fs   syscall.Statfs_t
		want bool
	}{
		{"a disk with 3 MiB left", syscall.Statfs_t{Bsize: 1 << 20, Blocks: 20000, Bavail: 3}, true},
		{"a disk with 2% left", syscall.Statfs_t{Bsize: 1 << 20, Blocks: 20000, Bavail: 400}, false},
		{"a disk without inodes", syscall.Statfs_t{Bsize: 1 << 20, Blocks: 20000, Bavail: 400, Files: 9}, true},
		{"a tmpfs of 2 MiB", syscall.Statfs_t{Bsize: 4096, Blocks: 512, Bavail: 400}, false},
		{"a full tmpfs", syscall.Statfs_t{Bsize: 4096, Blocks: 512}, true},
		{"no fixed size", syscall.Statfs_t{Bsize: 4096}, false},
	} {
		if got := isFull(&c.fs); got != c.want {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}
