package sampler

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

const (
	// mountsInterval is how often the mounts are listed. That costs far more than measuring them.
	mountsInterval = 5 * time.Minute
	// diskTimeout is how long a measurement waits for one file system.
	diskTimeout = 2 * time.Second
)

// A DiskSampler is a [Sampler] that also knows the host's disks.
type DiskSampler interface {
	// Disks measures each local file system that can be written. It returns early if ctx is done.
	Disks(ctx context.Context) ([]Disk, error)
}

// Disk is the state of one file system.
type Disk struct {
	Path          string // its mount point
	Bytes, Inodes Space
	// IsDenied says that it has no values, because this process may not enter a directory above.
	IsDenied bool
}

// Space counts bytes or inodes. It is zero if the file system has no limit for them.
type Space struct {
	Size     uint64
	Free     uint64 // for ordinary users
	Reserved uint64 // free, but only for root
}

// Used returns the share of the bytes or of the inodes in use, whichever is larger. Like df, it
// leaves out root's reserve.
func (d Disk) Used() float64 { return max(d.Bytes.Used(), d.Inodes.Used()) }

// Used returns the share that is in use of what ordinary users may have.
func (s Space) Used() float64 {
	size := s.Size - s.Reserved
	return float64(size-s.Free) / float64(max(size, 1))
}

// Disks implements [DiskSampler]. A file system that hangs keeps its last values, and occupies one
// goroutine until it responds. After an error, the result covers the mounts that were listed before.
func (h *Host) Disks(ctx context.Context) ([]Disk, error) {
	return h.diskMeter.measure(ctx, h.proc.GetMounts, statMount)
}

type diskMeter struct {
	mu       sync.Mutex
	devices  []*device
	listedAt time.Time
}

// device is a file system, which may be mounted several times.
type device struct {
	mounts  []*procfs.MountInfo // the best name first
	last    Disk                // zero if no mount is left
	pending chan Disk           // not nil while a measurement runs
}

type statFunc func(*procfs.MountInfo) (_ Disk, ok bool)

func (m *diskMeter) measure(ctx context.Context, list func() ([]*procfs.MountInfo, error), stat statFunc) ([]Disk, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	var err error
	if time.Since(m.listedAt) >= mountsInterval {
		var mounts []*procfs.MountInfo
		mounts, err = list()
		if err == nil {
			m.setMounts(mounts)
		}
	}
	var distinct []*device
	for _, d := range m.devices {
		d.measure(ctx, stat)
		switch i := slices.IndexFunc(distinct, d.sharesSpaceWith); {
		case d.last.Bytes.Size == 0 && !d.last.IsDenied:
		case i < 0:
			distinct = append(distinct, d)
		case d.pool() != "" && (d.last.Used() > distinct[i].last.Used() || distinct[i].last.IsDenied):
			distinct[i] = d
		}
	}
	var disks []Disk
	for _, d := range distinct {
		disks = append(disks, d.last)
	}
	return disks, err
}

// setMounts groups the local mounts by device. It changes its argument.
func (m *diskMeter) setMounts(mounts []*procfs.MountInfo) {
	mounts = slices.DeleteFunc(mounts, func(mount *procfs.MountInfo) bool { return !isLocalDisk(mount) })
	// A mount of a whole file system has the shortest Root, and names it better than a bind mount.
	slices.SortStableFunc(mounts, func(a, b *procfs.MountInfo) int {
		return cmp.Or(len(a.Root)-len(b.Root), len(a.MountPoint)-len(b.MountPoint))
	})
	if i := slices.IndexFunc(mounts, isRoot); i > 0 { // in a container, it may be a bind mount itself
		mounts = slices.Concat(mounts[i:i+1], mounts[:i], mounts[i+1:])
	}
	before, byNumber := map[string]*device{}, map[string]*device{}
	for _, d := range m.devices {
		before[d.mounts[0].MajorMinorVer] = d
	}
	m.devices, m.listedAt = nil, time.Now()
	for _, mount := range mounts {
		d := byNumber[mount.MajorMinorVer]
		if d == nil {
			d = cmp.Or(before[mount.MajorMinorVer], new(device))
			d.mounts = nil
			byNumber[mount.MajorMinorVer] = d
			m.devices = append(m.devices, d)
		}
		d.mounts = append(d.mounts, mount)
	}
}

func isRoot(m *procfs.MountInfo) bool { return m.MountPoint == "/" }

func isOverlay(m *procfs.MountInfo) bool {
	return m.FSType == "overlay" || m.FSType == "fuse.fuse-overlayfs"
}

// isLocalDisk reports whether a mount is of a writable file system on this host's disks. A sandbox
// makes mounts read-only, so only the options of the superblock tell an image such as squashfs.
func isLocalDisk(m *procfs.MountInfo) bool {
	if _, isReadOnly := m.SuperOptions["ro"]; isReadOnly {
		return false
	}
	switch m.FSType {
	case "btrfs", "zfs", "bcachefs", "ubifs": // they have no single block device
		return true
	}
	hasBlockDevice := !strings.HasPrefix(m.MajorMinorVer, "0:")
	return hasBlockDevice || (isRoot(m) && isOverlay(m))
}

// measure updates d.last, unless the file system hangs.
func (d *device) measure(ctx context.Context, stat statFunc) {
	if d.pending != nil && len(d.pending) == 0 {
		return
	}
	result, mounts := make(chan Disk, 1), d.mounts
	d.pending = result
	go func() { // a system call cannot be interrupted, so nothing waits for this goroutine
		var denied Disk
		for _, m := range mounts {
			disk, ok := stat(m)
			if ok {
				result <- disk
				return
			}
			if disk.IsDenied {
				denied = cmp.Or(denied, disk)
			}
		}
		result <- denied
	}()
	select {
	case d.last = <-result:
		d.pending = nil
	case <-time.After(diskTimeout):
	case <-ctx.Done():
	}
}

// pool returns the name of a ZFS dataset's pool, or "".
func (d *device) pool() string {
	if d.mounts[0].FSType != "zfs" {
		return ""
	}
	pool, _, _ := strings.Cut(d.mounts[0].Source, "/")
	return pool
}

// sharesSpaceWith reports whether d fills together with an earlier device. The datasets of a pool
// do, and so does a container's root with the volumes from the same disk.
func (d *device) sharesSpaceWith(earlier *device) bool {
	if isOverlay(earlier.mounts[0]) {
		return d.last.Bytes.Size == earlier.last.Bytes.Size
	}
	return d.pool() != "" && d.pool() == earlier.pool()
}

// statMount measures a mounted directory. It fails if the mount is gone, covered by another one, or
// behind a directory that this process may not enter, and then sets IsDenied.
func statMount(m *procfs.MountInfo) (_ Disk, ok bool) {
	path := unescapeMountPoint(m.MountPoint)
	var file unix.Stat_t
	var fs unix.Statfs_t
	if err := unix.Stat(path, &file); err != nil || file.Mode&unix.S_IFMT != unix.S_IFDIR || unix.Statfs(path, &fs) != nil {
		return Disk{Path: path, IsDenied: errors.Is(err, unix.EACCES)}, false
	}
	isSubvolume := m.FSType == "btrfs" && uint32(fs.Type) == unix.BTRFS_SUPER_MAGIC // it has its own number
	if !isSubvolume && !isRoot(m) && fmt.Sprint(unix.Major(file.Dev), ":", unix.Minor(file.Dev)) != m.MajorMinorVer {
		return Disk{}, false
	}
	block, available := uint64(cmp.Or(fs.Frsize, fs.Bsize)), min(fs.Bavail, fs.Blocks)
	reserved := max(min(fs.Bfree, fs.Blocks), available) - available
	return Disk{
		Path:   path,
		Bytes:  Space{Size: fs.Blocks * block, Free: available * block, Reserved: reserved * block},
		Inodes: Space{Size: fs.Files, Free: min(fs.Ffree, fs.Files)},
	}, true
}

var octalEscape = regexp.MustCompile(`\\[0-3][0-7][0-7]`)

// unescapeMountPoint restores the spaces, tabs, newlines and backslashes of a path in mountinfo.
func unescapeMountPoint(path string) string {
	return octalEscape.ReplaceAllStringFunc(path, func(escape string) string {
		c, _ := strconv.ParseUint(escape[1:], 8, 8) // the pattern allows only valid numbers
		return string([]byte{byte(c)})
	})
}
