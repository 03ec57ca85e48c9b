package lab

import (
	"os"
	"syscall"
)

// maxTempDirLen is the longest temporary directory that leaves room for a Unix socket. Its path is
// limited to 107 bytes, of which t.TempDir adds up to 79 and "/state/control.sock" 19.
const maxTempDirLen = 107 - 79 - 19

// init replaces a long temporary directory with /tmp, for every test that imports this package and
// for the processes that it starts.
func init() {
	const writable = 2 // W_OK
	for _, name := range []string{"TMPDIR", "GOTMPDIR"} {
		if len(os.Getenv(name)) > maxTempDirLen && syscall.Access("/tmp", writable) == nil {
			os.Setenv(name, "/tmp")
		}
	}
}
