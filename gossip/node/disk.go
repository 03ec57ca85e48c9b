package node

// Disk describes the fullest of a host's local file systems. The zero value means that none is known.
type Disk struct {
	Path string  `json:"Path"` // its mount point; untrusted
	Used float64 `json:"Used"` // the share that ordinary users cannot use, from 0 to 1
}
