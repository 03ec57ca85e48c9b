package statedir

import "syscall"

// minFreeBytes is the room below which applications soon fail to write sessions and logs.
const minFreeBytes = 4 << 20

// IsDiskFull reports whether the directory's file system has no room for the data or the files of
// ordinary users. It blocks while the disk does.
func (d *Dir) IsDiskFull() bool {
	var fs syscall.Statfs_t
	return syscall.Statfs(d.Path(), &fs) == nil && isFull(&fs)
}

func isFull(fs *syscall.Statfs_t) bool {
	// Some file systems report no totals, because they have no fixed size. A tmpfs for the state
	// alone may be smaller than minFreeBytes.
	size, free := fs.Blocks*uint64(fs.Bsize), fs.Bavail*uint64(fs.Bsize)
	return free < min(minFreeBytes, size/20) || (fs.Files > 0 && fs.Ffree == 0)
}
