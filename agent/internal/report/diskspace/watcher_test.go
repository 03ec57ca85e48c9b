package diskspace

import (
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/sampler"
)

const gib = 1 << 30

// curve returns the GiB in use after a number of hours.
type curve func(hours float64) float64

// ramp rises from 0 to 1 within the given hours.
func ramp(h, start, hours float64) float64 { return min(max((h-start)/hours, 0), 1) }

// nightly is a file that is written at 2:00, and deleted an hour after it is complete.
func nightly(base, size, hours float64) curve {
	return func(h float64) float64 {
		h = math.Mod(h, 24)
		if h < 3+hours {
			return base + size*ramp(h, 2, hours)
		}
		return base
	}
}

type scenario struct {
	path     string  // default: "/"
	size     float64 // in GiB; default: 100
	used     curve
	hours    float64
	restarts bool // the agent restarts every five hours
}

// spell is a warning, with its times in hours.
type spell struct {
	from, until float64 // until is 0 while it lasts
	first       node.DiskWarning
}

func (s scenario) run(t *testing.T) (spells []spell) {
	if s.path == "" {
		s.path = "/"
	}
	if s.size == 0 {
		s.size = 100
	}
	synctest.Test(t, func(t *testing.T) {
		var w Watcher
		saved, isOpen := []byte("{}"), false
		for start := time.Now(); time.Since(start).Hours() < s.hours; time.Sleep(Interval) {
			h := time.Since(start).Hours()
			if s.restarts && time.Since(start)%(5*time.Hour) == 50*time.Minute {
				w = Watcher{}
				if err := json.Unmarshal(saved, &w); err != nil {
					t.Fatal(err)
				}
			}
			space := sampler.Space{Size: uint64(s.size * gib), Free: uint64(max(s.size-s.used(h), 0) * gib)}
			announced, mustSave := w.Observe([]sampler.Disk{{Path: s.path, Bytes: space}}, time.Now())
			if mustSave && s.restarts {
				saved, _ = json.Marshal(w)
			}
			warning := announced.Warnings[0]
			if warning.Path != "" && !isOpen {
				spells = append(spells, spell{from: h, first: warning})
			} else if warning.Path == "" && isOpen {
				spells[len(spells)-1].until = h
			}
			isOpen = warning.Path != ""
		}
	})
	return spells
}

func TestHarmlessDisksGetNoWarning(t *testing.T) {
	for name, s := range map[string]scenario{
		"an archive at 91%":      {size: 8000, used: func(h float64) float64 { return 7280 + h/24 }},
		"an archive at 98%":      {size: 8000, used: func(float64) float64 { return 7840 }},
		"a kernel update":        {path: "/boot", size: .25, used: func(h float64) float64 { return .13 + .11*ramp(h, 30, .1) }},
		"a quick backup":         {used: nightly(50, 30, .1)},
		"a backup of six hours":  {used: nightly(50, 30, 6)},
		"a backup on a fast day": {used: func(h float64) float64 { return nightly(40, 25, 1)(h) + h/24 }},
		"one large copy":         {used: func(h float64) float64 { return 20 + 70*ramp(h, 30, .02) }},
		"slow growth":            {used: func(h float64) float64 { return 60 + h/6 }},
		"a growing backup":       {used: func(h float64) float64 { return nightly(50, 32+math.Floor(h/24), 1)(h) }},
		"logs that are rotated":  {used: func(h float64) float64 { return 70 + 17*math.Mod(h+18, 24)/24*ramp(h, 0, 60) }},
	} {
		for _, s.restarts = range []bool{false, true} {
			s.hours = 6 * 24
			if got := s.run(t); got != nil {
				t.Errorf("%s (restarts: %v): got %+v", name, s.restarts, got)
			}
		}
	}
}

func TestGrowthGetsOneWarningInTime(t *testing.T) {
	for seed := range uint64(40) {
		random := rand.New(rand.NewPCG(seed, 0))
		base, start := 10+70*random.Float64(), 50*random.Float64()
		hours := 0.5 * math.Pow(300, random.Float64()) // until the disk is full
		noise := (100 - base) / 200
		s := scenario{hours: start + hours + 10, restarts: seed%2 == 0 && hours > 8, used: func(h float64) float64 {
			return base + (100-base)*ramp(h, start, hours) + noise*random.Float64()
		}}
		got := s.run(t)
		if len(got) != 1 || got[0].until != 0 {
			t.Fatalf("seed %d: got %+v, want one warning that lasts", seed, got)
		}
		left, want := start+hours-got[0].from, hours/4
		if hours > 16 {
			want = min(hours-14, 21)
		}
		estimate, isNearlyFull := got[0].first.FullIn.Hours(), got[0].first.Used >= .95
		if left < want || (left > 30 && !isNearlyFull) || estimate < left*.7 || estimate > left*1.4 {
			t.Errorf("seed %d: a disk that fills in %.1f h has %.1f h left, want %.1f h; the estimate is %.1f h", seed, hours, left, want, estimate)
		}
	}
}

func TestWarningsBeginAndEnd(t *testing.T) {
	runaway := func(h float64) float64 { return 40 + 50*ramp(h, 10, 5) }
	for name, c := range map[string]struct {
		scenario
		want string // the whole hours of the warnings
	}{
		"nearly full":  {scenario{used: func(float64) float64 { return 96 }}, "0-"},
		"a full /boot": {scenario{path: "/boot", size: .25, used: func(float64) float64 { return .249 }}, "0-"},
		"around the limit": {scenario{used: func(h float64) float64 {
			return 94.5 + math.Cos(h/15)
		}}, "0-"},
		"backups that are never deleted": {scenario{size: 1000, used: func(h float64) float64 {
			return 420 + 100*(math.Floor(h/24)+ramp(math.Mod(h, 24), 2, .5))
		}}, "98-"}, // the next one does not fit
		"growth only by day": {scenario{size: 1000, used: func(h float64) float64 {
			return 460 + 100*(math.Floor(h/24)+ramp(math.Mod(h, 24), 8, 10))
		}}, "89-"},
		"growth that stops": {scenario{used: runaway}, "14-43"},
		"space is freed": {scenario{used: func(h float64) float64 {
			return runaway(h) - 50*ramp(h, 15, .01)
		}}, "14-15"},
		"a backup that nearly fills the disk": {scenario{used: nightly(50, 47, 1)}, "2-4 26-"},
		"a disk that was full yesterday": {scenario{used: func(h float64) float64 {
			return nightly(50, 50, 5)(min(h, 47))
		}}, "5-8 29-57"},
	} {
		for _, c.restarts = range []bool{false, true} {
			c.hours = 6 * 24
			var got []string
			for _, s := range c.run(t) {
				got = append(got, strings.Replace(fmt.Sprintf("%d-%d", int(s.from), int(s.until)), "-0", "-", 1))
			}
			if strings.Join(got, " ") != c.want {
				t.Errorf("%s (restarts: %v): got %q, want %q", name, c.restarts, got, c.want)
			}
		}
	}
}

func TestFullestDiskAndOldestWarningsAreAnnounced(t *testing.T) {
	var w Watcher
	disks := []sampler.Disk{{Path: "/srv", Bytes: sampler.Space{Size: 8000 * gib, Free: 80 * gib}}}
	for _, path := range []string{"/a", "/b", "/c", "/d"} {
		disks = append(disks, sampler.Disk{Path: path, Bytes: sampler.Space{Size: 100, Free: 50}, Inodes: sampler.Space{Size: 100, Free: 50}})
	}
	var got node.Disk
	for i := range 4 {
		disks[4-i].Inodes.Free = 2
		got, _ = w.Observe(disks, time.Unix(1e9, 0).Add(time.Duration(i)*Interval))
	}
	want := node.Disk{Path: "/srv", Used: .99}
	for i, path := range []string{"/d", "/c", "/b"} {
		want.Warnings[i] = node.DiskWarning{Path: path, Inodes: true, Used: .98, Free: 2}
	}
	if got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestClockThatJumpsNeitherBeginsNorKeepsAWarning(t *testing.T) {
	for _, jump := range []time.Duration{-1000 * day, -time.Hour, time.Hour, 1000 * day} {
		var w Watcher
		var got node.Disk
		now := time.Unix(1e9, 0)
		for i := range uint64(1000) {
			if i == 500 {
				now = now.Add(jump)
			}
			now = now.Add(Interval)
			got, _ = w.Observe([]sampler.Disk{
				{Path: "/", Bytes: sampler.Space{Size: 100 * gib, Free: 10*gib - i<<20}},
				{Path: "/var", Bytes: sampler.Space{Size: 100, Free: 1 + i/500*50}},
			}, now)
		}
		if got.Warnings[0].Path != "" {
			t.Errorf("after a jump by %v: %+v", jump, got)
		}
	}
}

func FuzzSavedWatcher(f *testing.F) {
	f.Add(`{"disks":{"/":null}}`)
	f.Add(`{"disks":{"/":{"bytes":{"lows":[{"at":999999000,"free":18446744073709551615},{"at":-5}],"since":"2001-01-01T00:00:00Z"}}}}`)
	f.Fuzz(func(t *testing.T, text string) {
		var w Watcher
		if json.Unmarshal([]byte(text), &w) != nil {
			return
		}
		got, _ := w.Observe([]sampler.Disk{{Path: "/", Bytes: sampler.Space{Size: 100, Free: 1}}}, time.Unix(1e9, 0))
		if warning := got.Warnings[0]; warning.Path != "/" || warning.FullIn < 0 {
			t.Errorf("got %+v", got)
		}
	})
}

func TestFindings(t *testing.T) {
	now := time.Unix(1e9, 0)
	for _, c := range []struct {
		warning  node.DiskWarning
		diskFull bool
		want     string
	}{
		{want: ""},
		{diskFull: true, want: "www1: the disk of www1 is full"},
		{node.DiskWarning{Path: "/", Used: 1}, true, "www1 /: the disk / of www1 is 100% full, with 0 B free"},
		{
			node.DiskWarning{Path: "/var", Used: .8, Free: 20 * gib, FullIn: 7*time.Hour + time.Minute},
			false,
			"www1 /var: the disk /var of www1 is 80% full, with 20 GiB free, and will be full in about 7 hours at its recent rate",
		},
		{
			node.DiskWarning{Path: "/", Inodes: true, Used: .7, Free: 1200},
			false,
			"www1 /: the disk / of www1 has used 70% of its inodes, with 1,200 free, and was recently about to fill",
		},
	} {
		n := &node.Node{ID: node.ID{1}, Name: "www1", State: node.Up, Interval: time.Second, Heard: now, DiskFull: c.diskFull}
		n.Stats.Disk.Warnings[0] = c.warning
		s := node.NewSnapshot(node.Parts{Nodes: []*node.Node{n}, Taken: now, Live: node.NewLiveSet()})
		got := ""
		for _, f := range Findings(s, now) {
			got += f.Subject + ": " + f.ProblemText()
		}
		if got != c.want || Findings(s, now.Add(time.Hour)) != nil {
			t.Errorf("got %q, want %q until the host is silent", got, c.want)
		}
	}
}
