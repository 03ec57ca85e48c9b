package setup

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"os/user"
	"regexp"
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

	inaccessible       []string // further hidden directories, whatever ProtectHome says
	readOnly, writable []string // directories that the sandbox protects, and the exceptions
	provided           []string // paths that systemd creates or mounts, which look different from outside

	// Group is a group through which the service can be given access to a file. It may be empty.
	Group string
}

// homeDirs are the directories that ProtectHome covers.
var homeDirs = []string{"/home/", "/root/", "/run/user/"}

// unassignedID stands for a dynamic user that is not running. It owns no files.
const unassignedID = 65519

// FindServiceUser returns the user of backhand.service, or nil if there is no such service or it
// runs as root. Without systemd, it assumes the packaged service if the packages' group exists.
func FindServiceUser(ctx context.Context) *ServiceUser {
	if s, err := queryServiceUser(ctx); err == nil {
		return s
	}
	if _, err := user.LookupGroup(keyGroup); err != nil {
		return nil
	}
	return parseServiceUser("LoadState=loaded\nDynamicUser=yes\nSupplementaryGroups=" + keyGroup +
		"\nStateDirectory=backhand\nLogsDirectory=backhand\nRuntimeDirectory=backhand")
}

// queryServiceUser is like FindServiceUser, but fails without systemd.
func queryServiceUser(ctx context.Context) (*ServiceUser, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	properties, err := runCommand(ctx, "systemctl", "show", "backhand.service",
		"--property=LoadState,User,Group,UID,GID,DynamicUser,SupplementaryGroups,ProtectHome,PrivateTmp,"+
			"InaccessiblePaths,ProtectSystem,ReadWritePaths,BindPaths,BindReadOnlyPaths,StateDirectory,LogsDirectory,RuntimeDirectory,CacheDirectory")
	return parseServiceUser(properties), err
}

// parseServiceUser parses the output of 'systemctl show'.
func parseServiceUser(properties string) *ServiceUser {
	unit := map[string]string{}
	for line := range strings.Lines(properties) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		if strings.HasPrefix(key, "Bind") { // may have a line for each mount
			value += " " + unit[key]
		}
		unit[key] = value
	}
	if unit["LoadState"] != "loaded" || (unit["User"] == "" && unit["DynamicUser"] != "yes") {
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
	s.readSandbox(unit)
	return s
}

// listEntry matches an entry of a list, which systemctl quotes if it has spaces.
var listEntry = regexp.MustCompile(`"[^"]+"|\S+`)

func listPaths(value string) (paths []string) {
	for _, path := range listEntry.FindAllString(value, -1) {
		paths = append(paths, resolveLinks(strings.TrimLeft(strings.Trim(path, `"`), "-+")))
	}
	return paths
}

func (s *ServiceUser) readSandbox(unit map[string]string) {
	switch unit["ProtectSystem"] {
	case "strict":
		s.readOnly = []string{"/"}
	case "full":
		s.readOnly = []string{"/usr", "/boot", "/etc"}
	case "yes":
		s.readOnly = []string{"/usr", "/boot"}
	}
	switch unit["ProtectHome"] {
	case "yes", "tmpfs":
		s.hidden = append(s.hidden, homeDirs...)
	case "read-only":
		s.readOnly = append(s.readOnly, homeDirs...)
	}
	for _, path := range listPaths(unit["InaccessiblePaths"]) {
		s.inaccessible = append(s.inaccessible, strings.TrimSuffix(path, "/")+"/")
	}
	if cmp.Or(unit["PrivateTmp"], "no") != "no" {
		s.hidden = append(s.hidden, "/tmp/", "/var/tmp/")
	}
	s.writable = listPaths(unit["ReadWritePaths"])
	for mount := range strings.FieldsSeq(unit["BindPaths"] + " " + unit["BindReadOnlyPaths"]) {
		if parts := strings.Split(mount, ":"); len(parts) > 1 { // source:destination:options
			s.provided = append(s.provided, parts[1])
		}
	}
	for kind, parent := range map[string]string{"State": "/var/lib/", "Logs": "/var/log/", "Runtime": "/run/", "Cache": "/var/cache/"} {
		for name := range strings.FieldsSeq(unit[kind+"Directory"]) {
			s.provided = append(s.provided, parent+name, parent+"private/"+name)
		}
	}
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
	if s.isProvided(file) {
		return ""
	}
	target := resolveLinks(file)
	for _, dir := range slices.Concat(s.inaccessible, s.hidden) {
		if strings.HasPrefix(file, dir) || strings.HasPrefix(target, dir) {
			return dir
		}
	}
	return ""
}

// Unreadable returns the files that the user may not open. It asks the kernel, so that directories,
// symbolic links and ACLs count. It needs root, and otherwise returns nothing.
func (s *ServiceUser) Unreadable(files []string) (denied []string) {
	s.runAsUser(func() {
		for _, file := range files {
			if f, err := os.OpenFile(file, os.O_RDONLY|unix.O_NONBLOCK, 0); err == nil {
				f.Close()
			} else if errors.Is(err, fs.ErrPermission) {
				denied = append(denied, file)
			}
		}
	})
	return denied
}

// runAsUser calls f with the user's file permissions. Without root, it does nothing.
func (s *ServiceUser) runAsUser(f func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		// These credentials belong to the thread, which is never unlocked and so never reused.
		runtime.LockOSThread()
		if unix.Setgroups(s.groups) == nil && unix.Setfsgid(s.groups[0]) == nil && unix.Setfsuid(s.uid) == nil {
			f()
		}
	}()
	<-done
}
