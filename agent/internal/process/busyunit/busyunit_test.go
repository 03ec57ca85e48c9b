package busyunit

import (
	"fmt"
	"io/fs"
	"path"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"backhand/gossip/node"
)

var start = time.Date(2027, 1, 4, 0, 0, 0, 0, time.UTC)

// nameLab runs a Finder on a host with two CPUs.
type nameLab struct {
	hierarchy
	Finder
	files fstest.MapFS
	used  map[string]float64
	now   time.Time
}

func newNameLab(h hierarchy) *nameLab {
	files := fstest.MapFS{}
	return &nameLab{h, Finder{Cgroups: files, Root: files}, files, map[string]float64{}, start}
}

// run returns the name after some seconds in which the groups use so many CPUs. used and other are
// shares of the host: all of its use, and the part that is certainly other work.
func (l *nameLab) run(seconds int, cpus map[string]float64, used, other float64) (name string) {
	for range seconds {
		for group, n := range cpus {
			l.used[group] += n * float64(time.Second/l.unit)
			l.files[path.Join(l.mount, group, l.file)] = &fstest.MapFile{Data: fmt.Appendf(nil, "%s%.0f\n", l.prefix, l.used[group])}
		}
		l.now = l.now.Add(time.Second)
		stats := node.Stats{CPUIdle: 1 - used, Use: node.HostUse{Cores: 2}}
		name = l.Name(node.OtherWork{Share: max(other, .3), Kind: "cpu"}, other, &stats, l.now)
	}
	return name
}

const backup, php = "system.slice/backup.service", "system.slice/php-fpm.service"

var unified = hierarchy{".", "cpu.stat", "usage_usec ", time.Microsecond}

func TestName(t *testing.T) {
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
		{"a niced service beside a job", map[string]float64{"system.slice": 1.2, backup: 1.2}, 1, .4, ""},
		{"a job as large as a niced one", map[string]float64{backup: 1, "system.slice/a.service": 1}, 1, .5, ""},
		{"no systemd", map[string]float64{"docker": 2}, 1, 1, ""},
	} {
		for _, h := range []hierarchy{
			unified,
			{"unified", "cpu.stat", "usage_usec ", time.Microsecond},
			{"cpuacct", "cpuacct.usage", "", time.Nanosecond},
		} {
			if got := newNameLab(h).run(2, c.cpus, c.used, c.other); got != c.want {
				t.Errorf("%s in %s: got %q, want %q", c.name, h.mount, got, c.want)
			}
		}
	}
}

func TestNameLastsAsLongAsItsJob(t *testing.T) {
	l := newNameLab(unified)
	l.run(2, map[string]float64{backup: 1, php: 0}, .5, .5)
	if got := l.run(20, map[string]float64{backup: 1, php: 1}, 1, 0); got != "backup.service" {
		t.Errorf("while requests hide the job, the name is %q", got)
	}
	if got := l.run(10, map[string]float64{backup: 0, php: 1}, .5, 0); got != "" {
		t.Errorf("after the job, the name is %q", got)
	}
}

func TestNameOfAContainer(t *testing.T) {
	id := strings.Repeat("0123456789abcdef", 4)
	group, config := "system.slice/docker-"+id+".scope", "var/lib/docker/containers/"+id+"/config.v2.json"
	for want, files := range map[string]map[string]string{
		"docker:shop-worker-1":        {config: `{"Name": "/shop-worker-1"}`, "proc/7/comm": "sidekiq\n"},
		"sidekiq@docker:0123456789ab": {"proc/7/comm": "sidekiq\n"},
		"docker:0123456789ab":         {config: `{"Name": "/<b>"}`, "proc/7/comm": "a b\n"},
	} {
		l := newNameLab(unified)
		files[group+"/cgroup.procs"] = "7\n8\n"
		for name, text := range files {
			l.files[name] = &fstest.MapFile{Data: []byte(text)}
		}
		if got := l.run(2, map[string]float64{group: 2}, 1, 1); got != want {
			t.Errorf("got %q, want %q", got, want)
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
		name := f.Name(node.OtherWork{Share: 1, Kind: kind}, 1, &node.Stats{Use: node.HostUse{Cores: 2}}, start)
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
			if name := finder.Name(node.OtherWork{Share: 1, Kind: "cpu"}, 1, &node.Stats{Use: node.HostUse{Cores: 1}}, now); name != "" {
				t.Errorf("a frozen file names %q", name)
			}
		}
	})
}
