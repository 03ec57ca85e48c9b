package setup

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// ServiceUser is the identity with which systemd runs the agent.
type ServiceUser struct {
	uid    int
	groups []int    // the first is the primary group
	hidden []string // directories that the service's sandbox hides

	// Group is a group through which the service can be given access to a file. It may be empty.
	Group string
}

// unassignedID stands for a dynamic user that is not running. It owns no files.
const unassignedID = 65519

// FindServiceUser returns the user of backhand.service, or nil if there is no such service or it
// runs as root. Without systemd, it assumes the packaged service if the packages' group exists.
func FindServiceUser(ctx context.Context) *ServiceUser {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	properties, err := runCommand(ctx, "systemctl", "show", "backhand.service",
		"--property=LoadState,User,Group,UID,GID,DynamicUser,SupplementaryGroups,ProtectHome,PrivateTmp")
	if err != nil {
		if _, err := user.LookupGroup(keyGroup); err != nil {
			return nil
		}
		properties = "LoadState=loaded\nDynamicUser=yes\nSupplementaryGroups=" + keyGroup
	}
	return parseServiceUser(properties)
}

// parseServiceUser parses the output of 'systemctl show'.
func parseServiceUser(properties string) *ServiceUser {
	unit := map[string]string{}
	for line := range strings.Lines(properties) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		unit[key] = value
	}
	if unit["LoadState"] != "loaded" || unit["User"] == "" && unit["DynamicUser"] != "yes" {
		return nil
	}
	account, err := user.Lookup(unit["User"])
	if err != nil {
		account = &user.User{Uid: unit["User"]}
	}
	s := &ServiceUser{uid: firstNumber(unit["UID"], account.Uid)}
	if s.uid == 0 {
		return nil
	}
	s.groups = []int{firstNumber(unit["GID"], groupID(unit["Group"]), account.Gid)}
	accountGroups, _ := account.GroupIds() // none for a dynamic user
	for _, group := range slices.Concat(accountGroups, strings.Fields(unit["SupplementaryGroups"])) {
		s.groups = append(s.groups, firstNumber(groupID(group)))
	}
	s.Group, _, _ = strings.Cut(cmp.Or(unit["SupplementaryGroups"], unit["Group"]), " ")
	if unit["ProtectHome"] == "yes" {
		s.hidden = append(s.hidden, "/home/", "/root/", "/run/user/")
	}
	if cmp.Or(unit["PrivateTmp"], "no") != "no" {
		s.hidden = append(s.hidden, "/tmp/", "/var/tmp/")
	}
	return s
}

func groupID(nameOrID string) string {
	if g, err := user.LookupGroup(nameOrID); err == nil {
		return g.Gid
	}
	return nameOrID
}

func firstNumber(texts ...string) int {
	for _, text := range texts {
		if n, err := strconv.Atoi(text); err == nil {
			return n
		}
	}
	return unassignedID
}

// HiddenDir returns the directory of file that the service's sandbox hides, or "".
func (s *ServiceUser) HiddenDir(file string) string {
	target, _ := filepath.EvalSymlinks(file)
	for _, dir := range s.hidden {
		if strings.HasPrefix(file, dir) || strings.HasPrefix(target, dir) {
			return dir
		}
	}
	return ""
}

// Unreadable returns the files that the user may not open. It asks the kernel, so that directories,
// symbolic links and ACLs count. It needs root, and otherwise returns nothing.
func (s *ServiceUser) Unreadable(files []string) []string {
	result := make(chan []string)
	go func() {
		// These credentials belong to the thread, which is never unlocked and so never reused.
		runtime.LockOSThread()
		if unix.Setgroups(s.groups) != nil || unix.Setfsgid(s.groups[0]) != nil || unix.Setfsuid(s.uid) != nil {
			result <- nil
			return
		}
		result <- slices.DeleteFunc(slices.Clone(files), func(file string) bool {
			f, err := os.OpenFile(file, os.O_RDONLY|unix.O_NONBLOCK, 0)
			if err == nil {
				f.Close()
			}
			return !errors.Is(err, fs.ErrPermission)
		})
	}()
	return <-result
}
