package wire

import (
	"encoding/binary"
	"math"
	"time"

	"backhand/gossip/node"
)

// Stats.Disk is at the end of the extension extHostUse, where release 1.10 skips it.
const (
	diskWarningSize = 1 + 1 + 2 + 8 + 4 // without the text of the mount point
	diskInodesBit   = 1 << 0
)

func cutMountPoint(path string) string { return path[:min(len(path), node.MaxMountPoint)] }

// diskWarnings returns the entries that are in use.
func diskWarnings(d *node.Disk) []node.DiskWarning {
	n := 0
	for n < len(d.Warnings) && d.Warnings[n].Path != "" {
		n++
	}
	return d.Warnings[:n]
}

func sizeOfDisk(d *node.Disk) int {
	size := 1 + len(cutMountPoint(d.Path)) + 2 + 1
	for _, w := range diskWarnings(d) {
		size += diskWarningSize + len(cutMountPoint(w.Path))
	}
	return size
}

func appendDisk(b []byte, d *node.Disk) []byte {
	warnings := diskWarnings(d)
	b = appendShare(appendString(b, d.Path, node.MaxMountPoint), d.Used)
	b = append(b, byte(len(warnings)))
	for _, w := range warnings {
		b = append(appendString(b, w.Path, node.MaxMountPoint), bitIf(w.Inodes, diskInodesBit))
		b = binary.BigEndian.AppendUint64(appendShare(b, w.Used), w.Free)
		b = binary.BigEndian.AppendUint32(b, uint32(min(max(w.FullIn/time.Second, 0), math.MaxUint32)))
	}
	return b
}

// readDisk returns the zero value if the disk is missing or malformed.
func (p *Parser) readDisk(r *reader) node.Disk {
	d := node.Disk{Path: cutMountPoint(p.readString(r)), Used: r.share()}
	kept := d.Warnings[:0]
	for range r.u8() {
		w := node.DiskWarning{
			Path: cutMountPoint(p.readString(r)), Inodes: r.u8()&diskInodesBit != 0, Used: r.share(), Free: r.u64(),
			FullIn: time.Duration(r.u32()) * time.Second,
		}
		if w.Path != "" && len(kept) < cap(kept) {
			kept = append(kept, w)
		}
	}
	if !r.ok() || d.Path == "" {
		return node.Disk{}
	}
	return d
}
