package apply

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"backhand/gossip/text/human"
)

// maxTreeSize limits the files of a front together. It is four times the limit of the TOML files.
const maxTreeSize = 64 << 20

// file is a regular file, a directory or a symbolic link.
type file struct {
	Mode  fs.FileMode `json:"mode"`
	Owner string      `json:"owner"` // by name, because the numbers differ between hosts
	Group string      `json:"group"`
	Data  []byte      `json:"data"` // the target of a link
}

// tree holds the contents of a configuration directory, by relative path.
type tree map[string]file

// staysLocal reports whether a file or directory belongs to its host as a whole.
func staysLocal(name string) bool {
	base := filepath.Base(name)
	return strings.HasPrefix(base, ".") || base == "local.toml" || strings.HasSuffix(base, ".local.toml")
}

// readTree reads a directory, except for what stays local. A missing one is empty.
func readTree(dir string) (tree, error) {
	t, size := tree{}, int64(0)
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		name, _ := filepath.Rel(dir, path)
		switch {
		case name == "." && errors.Is(err, fs.ErrNotExist):
			return nil
		case err != nil, name == ".":
			return err
		case staysLocal(name) && d.IsDir():
			return fs.SkipDir
		case staysLocal(name):
			return nil
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		size += info.Size()
		if size > maxTreeSize {
			return fmt.Errorf("with %s, the files in %s have more than %s: move the large ones elsewhere",
				name, dir, human.FormatSize(maxTreeSize))
		}
		f := describeFile(info)
		switch {
		case info.Mode().IsRegular():
			f.Data, err = os.ReadFile(path)
		case info.Mode().Type() == fs.ModeSymlink:
			var target string
			target, err = os.Readlink(path)
			f.Data = []byte(target)
		case !info.IsDir():
			return nil
		}
		t[name] = f
		return err
	})
	return t, err
}

func describeFile(info fs.FileInfo) file {
	f, stat := file{Mode: info.Mode() & (fs.ModeType | fs.ModePerm)}, info.Sys().(*syscall.Stat_t)
	if u, err := user.LookupId(strconv.Itoa(int(stat.Uid))); err == nil {
		f.Owner = u.Username
	}
	if g, err := user.LookupGroupId(strconv.Itoa(int(stat.Gid))); err == nil {
		f.Group = g.Name
	}
	return f
}

// ids returns the numbers of the owner and the group on this host. Those of this process stand in for
// a name that is unknown here.
func (f file) ids() (uid, gid int) {
	uid, gid = os.Geteuid(), os.Getegid()
	if u, err := user.Lookup(f.Owner); err == nil {
		uid, _ = strconv.Atoi(u.Uid)
	}
	if g, err := user.LookupGroup(f.Group); err == nil {
		gid, _ = strconv.Atoi(g.Gid)
	}
	return uid, gid
}

// equal reports whether two files would be the same on this host.
func (f file) equal(other file) bool {
	if f.Mode != other.Mode || string(f.Data) != string(other.Data) {
		return false
	}
	if f.Owner == other.Owner && f.Group == other.Group {
		return true
	}
	uid, gid := f.ids()
	otherUID, otherGID := other.ids()
	return uid == otherUID && gid == otherGID
}
