package statedir

import (
	"errors"
	"os"
)

// maxFileSize is several times the size of the largest file, which has all bans.
const maxFileSize = 64 << 20

var errTooLarge = errors.New("the file has more than 64 MiB, which no agent writes")

// ReadFile is like [os.ReadFile] for a file in state_dir. It refuses an oversized one unread.
func ReadFile(path string) ([]byte, error) {
	if info, err := os.Stat(path); err == nil && info.Size() > maxFileSize {
		return nil, &os.PathError{Op: "read", Path: path, Err: errTooLarge}
	}
	return os.ReadFile(path)
}
