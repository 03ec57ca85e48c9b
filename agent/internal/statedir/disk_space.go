package statedir

import "syscall"

// minFreeBytes is the room below which applications soon fail to write sessions and logs.
const minFreeBytes = 4 << 20

// IsDiskFull reports whether the directory's file system has no room for the data or the files of
// ordinary users. It blocks while the disk does.
func (d *Dir) IsDiskFull() bool {
	var fs syscall.Statfs_t
	if syscall.Statfs(d.Path(), &fs) != nil {
		return false
	}
	// Some file systems report no totals, because they have no fixed size.
	return (fs.Blocks > 0 && fs.Bavail*uint64(fs.Bsize) < minFreeBytes) || (fs.Files > 0 && fs.Ffree == 0)
}
