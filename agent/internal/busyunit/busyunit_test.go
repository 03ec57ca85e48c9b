package busyunit

import (
	"fmt"
	"io/fs"
	"path"
	"testing"
	"testing/fstest"
	"time"

	"backhand/gossip/node"
)

var start = time.Date(2027, 1, 4, 0, 0, 0, 0, time.UTC)

// findName returns the name after a second in which the groups have used so many of two CPUs.
func findName(h hierarchy, cpus map[string]float64, used, other float64) (name string) {
	files := fstest.MapFS{}
	f := Finder{Cgroups: files}
	for second := range 2 {
		for group, n := range cpus {
			count := int64(n * float64(second) * float64(time.Second/h.unit))
			files[path.Join(h.mount, group, h.file)] = &fstest.MapFile{Data: fmt.Appendf(nil, "%s%d\n", h.prefix, 5000+count)}
		}
		now := start.Add(time.Duration(second) * time.Second)
		name = f.Name(node.OtherWork{Share: other, Kind: "cpu"}, node.HostUse{Cores: 2, CPU: used}, now)
	}
	return name
}

func TestName(t *testing.T) {
	const backup, php = "system.slice/backup.service", "system.slice/php-fpm.service"
	for _, c := range []struct {
		name        string
		cpus        map[string]float64
		used, other float64
		want        string
	}{
		{"a service", map[string]float64{"system.slice": 2, backup: 1.8, backup + "/x.scope": 1.8, php: .2}, 1, 1, "backup.service"},
		{"a login", map[string]float64{"user.slice": 1, "user.slice/session-3.scope": 1}, .5, .5, "session-3.scope"},
		{"two logins", map[string]float64{"user.slice": 2, "user.slice/a.scope": 1, "user.slice/b.scope": 1}, 1, 1, "user.slice"},
		{"two services", map[string]float64{"system.slice": 2, backup: 1, php: 1}, 1, 1, ""},
		{"a web server that uses more than the job", map[string]float64{"system.slice": 1.9, backup: .7, php: 1.2}, .95, .35, ""},
		{"a niced service beside a job", map[string]float64{"system.slice": 1.2, backup: 1.2}, .4, .4, ""},
		{"no systemd", map[string]float64{"docker": 2}, 1, 1, ""},
	} {
		for _, h := range []hierarchy{
			{".", "cpu.stat", "usage_usec ", time.Microsecond},
			{"unified", "cpu.stat", "usage_usec ", time.Microsecond},
			{"cpuacct", "cpuacct.usage", "", time.Nanosecond},
		} {
			if got := findName(h, c.cpus, c.used, c.other); got != c.want {
				t.Errorf("%s in %s: got %q, want %q", c.name, h.mount, got, c.want)
			}
		}
	}
}

type countingFS struct{ opened int }

func (c *countingFS) Open(string) (fs.File, error) {
	c.opened++
	return nil, fs.ErrPermission
}

func TestFilesAreReadOnlyWhileProgramsTakeTheCPUs(t *testing.T) {
	for _, kind := range []string{"", "steal", "disk", "cpu"} {
		files := new(countingFS)
		f := Finder{Cgroups: files}
		name := f.Name(node.OtherWork{Share: 1, Kind: kind}, node.HostUse{Cores: 2, CPU: 1}, start)
		if name != "" || (files.opened > 0) != (kind == "cpu") {
			t.Errorf("%q: opened %d files, and found %q", kind, files.opened, name)
		}
	}
}

func FuzzReadGroups(f *testing.F) {
	f.Add("usage_usec 5\nuser_usec 1\n")
	f.Add("usage_usec 99999999999999999999")
	f.Fuzz(func(t *testing.T, text string) {
		finder := Finder{Cgroups: fstest.MapFS{"a.service/cpu.stat": {Data: []byte(text)}}}
		for _, now := range []time.Time{start, start.Add(time.Second)} {
			if name := finder.Name(node.OtherWork{Share: 1, Kind: "cpu"}, node.HostUse{Cores: 1, CPU: 1}, now); name != "" {
				t.Errorf("a frozen file names %q", name)
			}
		}
	})
}
