package busyunit

import (
	"encoding/json"
	"io/fs"
	"path"
	"regexp"
	"strings"
)

// containerScope matches the unit of a container, and captures its runtime, its ID and the short ID
// that commands such as docker ps show.
var containerScope = regexp.MustCompile(`^([a-z-]+)-(([0-9a-f]{12})[0-9a-f]{52})\.scope$`)

// plainName matches the names that a beat can carry beside a container's ID.
var plainName = regexp.MustCompile(`^[\w.-]{1,80}$`)

// nameGroup returns the name of a cgroup's unit. For a container, that is "docker:NAME" if Docker's
// files are readable, or else the short ID after the name of its first program, if that is readable.
func (f *Finder) nameGroup(group string) string {
	match := containerScope.FindStringSubmatch(path.Base(group))
	if match == nil {
		return path.Base(group)
	}
	runtime, id, shortID := match[1], match[2], match[3]
	var config struct{ Name string }
	text, _ := fs.ReadFile(f.Root, path.Join("var/lib/docker/containers", id, "config.v2.json"))
	_ = json.Unmarshal(text, &config) // only root can read it
	if name := strings.TrimPrefix(config.Name, "/"); plainName.MatchString(name) {
		return runtime + ":" + name
	}
	processes, _ := fs.ReadFile(f.Cgroups, path.Join(group, "cgroup.procs"))
	pid, _, _ := strings.Cut(string(processes), "\n")
	text, _ = fs.ReadFile(f.Root, path.Join("proc", pid, "comm"))
	if program := strings.TrimSpace(string(text)); plainName.MatchString(program) {
		return program + "@" + runtime + ":" + shortID
	}
	return runtime + ":" + shortID
}
