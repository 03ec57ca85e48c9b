package node

import "time"

// MaxMountPoint is the length in bytes to which a beat cuts a mount point.
const MaxMountPoint = 64

// Disk describes the fullest of a host's local file systems. The zero value means that none is known.
type Disk struct {
	Path string  `json:"Path"` // its mount point; untrusted
	Used float64 `json:"Used"` // as df shows it, from 0 to 1

	// Warnings has the file systems that are running out of room, which need not include the fullest.
	// Unused entries are zero, and come last.
	Warnings [3]DiskWarning `json:"Warnings,omitzero"`
}

// DiskWarning describes a file system that is nearly full, or will be full soon.
type DiskWarning struct {
	Path   string        `json:"Path"`   // its mount point; untrusted
	Inodes bool          `json:"Inodes"` // the other fields are about inodes instead of bytes
	Used   float64       `json:"Used"`   // the share in use as df shows it, from 0 to 1
	Free   uint64        `json:"Free"`   // what ordinary users can still use
	FullIn time.Duration `json:"FullIn"` // at its recent rate of growth; 0 if it does not grow steadily
}
