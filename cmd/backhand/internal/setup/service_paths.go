package setup

import (
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"backhand/gossip/text/human"
)

// ConnectRemedy returns how to let the service connect to a Unix socket, or "" if it can. If the
// socket does not exist yet, only its directories count.
func (s *ServiceUser) ConnectRemedy(socket string) string {
	if s.isProvided(socket) {
		return ""
	}
	var settings []string
	switch dir := s.HiddenDir(socket); {
	case slices.Contains(homeDirs, dir) && !slices.Contains(s.inaccessible, dir):
		settings = append(settings, "ProtectHome=read-only")
	case dir != "":
		return fmt.Sprintf("the service cannot see %s, so move the socket to a directory in /run", dir)
	}
	groups, ok := s.groupsForWriting(resolveLinks(socket))
	if !ok {
		return "make its server create it with mode 0660 and a group other than root, let that group " +
			"enter the directories above it, and try again"
	}
	return formatDropIn("", append(settings, groups...))
}

// ListenRemedy returns how to let the service create a Unix socket, or "" if it can.
func (s *ServiceUser) ListenRemedy(socket string) string {
	const move = "use a path in /run/backhand"
	if _, err := os.Lstat(socket); err == nil || s.isProvided(socket) { // systemd may pass it
		return ""
	}
	settings, ok := s.settingsForWriting(resolveLinks(socket))
	if !ok || s.HiddenDir(socket) != "" {
		return move
	}
	return formatDropIn(move+", or ", settings)
}

// LogRemedy returns how to let the service write a log file, or "" if it can.
func (s *ServiceUser) LogRemedy(file string) string {
	const move = "use a file in /var/log/backhand"
	target := resolveLinks(file)
	if !filepath.IsAbs(file) || s.isProvided(file) || isBelow(file, "/dev", "/proc") || isBelow(target, "/dev") {
		return ""
	}
	if dir := s.HiddenDir(file); dir != "" {
		return fmt.Sprintf("the service cannot see %s, so %s", dir, move)
	}
	switch settings, ok := s.settingsForWriting(target); {
	case ok:
		return formatDropIn(move+", or ", settings)
	case s.Group == "" || s.isDenied(filepath.Dir(target), unix.X_OK):
		return move
	default:
		// The directory keeps its permissions, because other programs may use it.
		grant := fmt.Sprintf("%s, or run \"(umask 022; mkdir -p %s); touch %s; chgrp %s %[3]s; chmod 660 %[3]s\"",
			move, human.ShellWord(filepath.Dir(target)), human.ShellWord(target), s.Group)
		return grant + formatDropIn(", then ", settings)
	}
}

// settingsForWriting returns the unit settings that are missing to write or create file, and
// whether they are enough.
func (s *ServiceUser) settingsForWriting(file string) (settings []string, ok bool) {
	existing, dir := nearestExisting(file), filepath.Dir(file)
	settings, ok = s.groupsForWriting(existing)
	info, err := os.Stat(file)
	isPipe := err == nil && info.Mode().Type() == fs.ModeNamedPipe // works on a read-only mount
	if isBelow(file, s.readOnly...) && !isBelow(file, s.writable...) && !isPipe {
		// With the hyphen, the service still starts if the directory is missing.
		settings = append(settings, "ReadWritePaths="+human.ShellWord("-"+strings.ReplaceAll(dir, "%", "%%")))
		ok = ok && isBelow(existing, dir)
	}
	return settings, ok
}

// groupsForWriting returns settings for the further groups that give write access to file. ok is
// false if no group other than root does.
func (s *ServiceUser) groupsForWriting(file string) (settings []string, ok bool) {
	trial := &ServiceUser{uid: s.uid, groups: slices.Clone(s.groups)}
	path := "/"
	for name := range strings.SplitSeq(file, "/") {
		mode := uint32(unix.X_OK)
		path = filepath.Join(path, name)
		if path == file {
			mode = unix.W_OK
		}
		info, err := os.Stat(path)
		if err != nil || !trial.isDenied(path, mode) {
			continue
		}
		gid := int(info.Sys().(*syscall.Stat_t).Gid)
		trial.groups = append(trial.groups, gid)
		if gid == 0 || trial.isDenied(path, mode) {
			return nil, false
		}
		group := strconv.Itoa(gid)
		if g, err := user.LookupGroupId(group); err == nil {
			group = g.Name
		}
		settings = append(settings, "SupplementaryGroups="+group)
	}
	return settings, true
}

// isDenied reports whether the kernel denies the user access to file. It needs Linux 5.8.
func (s *ServiceUser) isDenied(file string, mode uint32) (denied bool) {
	s.runAsUser(func() { denied = unix.Faccessat2(unix.AT_FDCWD, file, mode, unix.AT_EACCESS) == unix.EACCES })
	return denied
}

func (s *ServiceUser) isProvided(file string) bool {
	return isBelow(file, s.provided...) || isBelow(resolveLinks(file), s.provided...)
}

// formatDropIn returns intro and the steps that add settings to the unit, or "" if there are none.
func formatDropIn(intro string, settings []string) string {
	if len(settings) == 0 {
		return ""
	}
	return intro + "add this drop-in with 'systemctl edit backhand', and run 'systemctl restart backhand':" +
		"\n  [Service]\n  " + strings.Join(settings, "\n  ")
}

// isBelow reports whether file is one of dirs or inside one.
func isBelow(file string, dirs ...string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool {
		return strings.HasPrefix(filepath.Clean(file)+"/", strings.TrimSuffix(dir, "/")+"/")
	})
}

// nearestExisting returns file or its nearest ancestor that exists.
func nearestExisting(file string) string {
	if _, err := os.Stat(file); err == nil || file == filepath.Dir(file) {
		return file
	}
	return nearestExisting(filepath.Dir(file))
}

// resolveLinks follows the symbolic links in the part of a path that exists.
func resolveLinks(file string) string {
	file = filepath.Clean(file)
	existing := nearestExisting(file)
	target, err := filepath.EvalSymlinks(existing)
	if err != nil {
		return file
	}
	return filepath.Join(target, strings.TrimPrefix(file, existing))
}
