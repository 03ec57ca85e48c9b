package history

import (
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"backhand/gossip/node"
)

var epoch = time.Date(2026, 11, 1, 0, 0, 0, 0, time.UTC)

// newRecord returns a busy period of hosts with long names, which all serve each site.
func newRecord(start time.Time, length time.Duration, hosts, sites int) *Record {
	s := length.Seconds()
	r, pages := &Record{Start: start, Seconds: s}, uint64(100*s)
	var farms []string
	for i := range sites {
		farm := fmt.Sprint("customer", i)
		farms = append(farms, farm)
		r.AddSite(Site{farm, fmt.Sprintf("www.customer%d-shop.example.org", i)}, node.PageTally{
			Pages: pages, Failed: 1, Timed: pages - 1, Compared: pages - 1, Slow: 2, Levels: 550 * pages, SlowLevels: 1300, UsualLevels: 1100,
		})
		r.AddFarm(farm, Farm{Requests: 300 * s, Demand: Demand{Seconds: s, Requests: 300 * s, Work: 20 * s, Busy: s / 2, Least: s * 0.6, Most: s * 0.7}})
	}
	for i := range hosts {
		r.AddHost(fmt.Sprintf("www%d.fra1.internal.example.org", i), Host{
			Role: Member, Farms: strings.Join(farms, "\n"), Seconds: s, Requests: 300 * s, Sent: 300 * s, Busy: s / 2,
			Measured: s, CPU: s / 2, Load: 4 * s, Memory: s / 4, Other: s / 4, Work: Work{"cpu", "backup.service"}, Disk: 0.5, DiskPath: "/var/lib/mysql",
		})
	}
	return r
}

func newTestStore(dir string) *Store { return NewStore(func() string { return dir }) }

// addMinutes adds and saves the last step of so many minutes.
func addMinutes(s *Store, from time.Time, minutes int) {
	for i := range minutes {
		s.Add(newRecord(from.Add(time.Duration(i+1)*time.Minute-Step), Step, 1, 1))
		s.save()
	}
}

func countPages(records []*Record) (pages uint64) {
	for _, r := range records {
		for _, t := range r.Sites {
			pages += t.Pages
		}
	}
	return pages
}

const pagesPerStep = 1000

// withCosts adds so many kinds of pages to r, with long names that differ.
func withCosts(r *Record, kinds int) *Record {
	words := strings.Fields("account archive basket catalog checkout comments download gallery orders product reviews search")
	for i := range kinds {
		kind := Kind{fmt.Sprint("customer", i%10), fmt.Sprintf("customer%d-shop.example.org", i%10), "/" + words[i%12] + "/*/" + words[i*5%11]}
		c := Cost{Pages: 10 * r.Seconds, Millis: float64(1000+i) * r.Seconds, IsCommon: true}
		if i == 0 {
			c.SetSlowHost("www2", 2)
		}
		r.Costs.Add(kind, c)
	}
	return r
}

var equalRecords = cmp.Options{cmpopts.IgnoreUnexported(Host{}), cmpopts.EquateApprox(0, 0.01), cmpopts.EquateEmpty()}

func TestRecordSurvivesItsFrame(t *testing.T) {
	want := withCosts(newRecord(epoch, time.Minute, 3, 2), 2)
	if d := cmp.Diff([]*Record{want}, slices.Collect(parseFrames(appendFrame(nil, want), epoch, epoch.Add(day))), equalRecords); d != "" {
		t.Error(d)
	}
}

func TestOnlyTheCostliestCommonKindsAreStored(t *testing.T) {
	r := withCosts(newRecord(epoch, time.Minute, 1, 1), 40)
	private := Kind{Farm: "web", Name: "/reset/abcdefg"}
	r.Costs.Add(private, Cost{Pages: 3, Millis: 1e6})
	got := slices.Collect(parseFrames(appendFrame(nil, r), epoch, epoch.Add(day)))[0].Costs
	named := slices.DeleteFunc(got.Sorted(), func(k Kind) bool { return k.Name == "" })
	if want := r.Costs.Sorted()[1:][:maxStoredKinds]; !slices.Equal(named, want) || got.Total() != r.Costs.Total() {
		t.Errorf("stored %v with %+v, want %v with %+v", named, got.Total(), want, r.Costs.Total())
	}
}

// Every later release must read this file.
func TestFormatOneStaysReadable(t *testing.T) {
	got := slices.Collect(newTestStore("testdata").Minutes(epoch, epoch.Add(day)))
	if d := cmp.Diff([]*Record{newRecord(epoch, time.Minute, 2, 1)}, got, equalRecords); d != "" {
		t.Error(d)
	}
}

func TestTwoProcessesAddUp(t *testing.T) {
	dir := t.TempDir()
	old, successor := newTestStore(dir), newTestStore(dir)
	addMinutes(old, epoch, 59)
	old.Add(newRecord(epoch.Add(59*time.Minute), Step, 1, 1))
	addMinutes(successor, epoch.Add(59*time.Minute), 1)
	old.Flush()
	addMinutes(successor, epoch.Add(time.Hour), 2)
	addMinutes(old, epoch.Add(time.Hour+2*time.Minute), 1) // it writes the hour again
	s := newTestStore(dir)
	minutes, hours := slices.Collect(s.Minutes(epoch, epoch.Add(day))), slices.Collect(s.Hours(epoch, epoch.Add(day)))
	if len(minutes) != 63 || len(hours) != 2 || countPages(minutes) != 64*pagesPerStep || countPages(hours) != 64*pagesPerStep {
		t.Errorf("got %d minutes with %d pages, and %d hours with %d", len(minutes), countPages(minutes), len(hours), countPages(hours))
	}
}

func TestDamageCostsOnlyItsRecords(t *testing.T) {
	var file []byte
	for i := range 10 {
		file = appendFrame(file, newRecord(epoch.Add(time.Duration(i)*time.Minute), time.Minute, 1, 1))
	}
	size := len(file) / 10
	for name, damage := range map[string]func(b []byte) []byte{
		"a flipped bit":             func(b []byte) []byte { b[3*size+40] ^= 1; return b },
		"a wrong length":            func(b []byte) []byte { b[3*size+6]++; return b },
		"zeros after a power cut":   func(b []byte) []byte { clear(b[3*size+9 : 4*size]); return b },
		"an append that was cut":    func(b []byte) []byte { return slices.Delete(b, 3*size+20, 4*size) },
		"a last frame that was cut": func(b []byte) []byte { return b[:len(b)-1] },
	} {
		if got := slices.Collect(parseFrames(damage(slices.Clone(file)), epoch, epoch.Add(day))); len(got) != 9 {
			t.Errorf("%s leaves %d of 10 records, want 9", name, len(got))
		}
	}
}

func TestMinutesWaitForAFullDisk(t *testing.T) {
	dir := t.TempDir()
	s, file := newTestStore(dir), filepath.Join(dir, epoch.Format(minuteFiles.layout))
	if err := os.Symlink("/dev/full", file); err != nil {
		t.Fatal(err)
	}
	addMinutes(s, epoch, maxUnsaved+5)
	if since, err := s.Err(); err == nil || !since.Equal(epoch) || len(slices.Collect(s.Minutes(epoch, epoch.Add(day)))) != maxUnsaved {
		t.Errorf("the error is %v since %v, and %d minutes are readable", err, since, len(slices.Collect(s.Minutes(epoch, epoch.Add(day)))))
	}
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	s.Flush()
	_, err := s.Err()
	if saved := slices.Collect(newTestStore(dir).Minutes(epoch, epoch.Add(day))); err != nil || len(saved) != maxUnsaved {
		t.Errorf("with room on the disk, %d minutes are saved: %v", len(saved), err)
	}
}

func TestClockThatJumpsLosesNoHistory(t *testing.T) {
	dir := t.TempDir()
	s := newTestStore(dir)
	for i := range 10 {
		addMinutes(s, epoch.AddDate(0, 0, i), 1)
	}
	for _, wrong := range []time.Time{time.Unix(0, 0), epoch.AddDate(20, 0, 0), epoch.Add(-time.Hour)} {
		addMinutes(s, wrong, 2)
	}
	addMinutes(s, epoch.AddDate(0, 0, 10), 1)
	end := epoch.AddDate(0, 0, 11)
	if minutes, hours := slices.Collect(s.Minutes(epoch, end)), slices.Collect(s.Hours(epoch, end)); len(minutes) != 11 || len(hours) != 11 {
		t.Errorf("%d minutes and %d hours are left of 11", len(minutes), len(hours))
	}
	if steps := s.Steps(); len(steps) != 1 {
		t.Errorf("%d steps are in memory, want only the last", len(steps))
	}
}

func TestRetention(t *testing.T) {
	s, now := newTestStore(t.TempDir()), epoch
	for i := range 400 / 4 {
		now = epoch.AddDate(0, 0, 4*i)
		addMinutes(s, now, 1)
	}
	for range 20 {
		now = now.Add(day)
		addMinutes(s, now, 1)
	}
	minutes, hours := slices.Collect(s.Minutes(epoch, now.Add(day))), slices.Collect(s.Hours(epoch, now.Add(day)))
	if age := now.Sub(minutes[0].Start); age != MinuteRetention {
		t.Errorf("the oldest minute is %v old", age)
	}
	if age := now.Sub(hours[0].Start); age < 362*day || age > 397*day {
		t.Errorf("the oldest hour is %v old", age)
	}
}

func TestLargestFilesAreLimited(t *testing.T) {
	dir := t.TempDir()
	for i := range 10 {
		name := filepath.Join(dir, epoch.AddDate(0, 0, i).Format(minuteFiles.layout))
		if err := os.WriteFile(name, nil, 0o600); err != nil || os.Truncate(name, MaxSize/4) != nil {
			t.Fatal("cannot create a sparse file: ", err)
		}
	}
	prune(dir, epoch.AddDate(0, 0, 9))
	if left := minuteFiles.list(dir); len(left) != 4 || !left[0].start.Equal(epoch.AddDate(0, 0, 6)) {
		t.Errorf("these files are left: %v", left)
	}
}

// vary changes all numbers by chance, as real ones do, so that they do not compress.
func vary(r *Record) *Record {
	random := rand.New(rand.NewPCG(1, 2))
	scale := func(numbers []*float64) {
		for _, n := range numbers {
			*n *= 0.5 + random.Float64()
		}
	}
	for site, pages := range r.Sites {
		for _, n := range pages.Fields() {
			*n += random.Uint64N(*n)
		}
		r.Sites[site] = pages
	}
	for name, f := range r.Farms {
		scale(f.numbers())
		r.Farms[name] = f
	}
	for name, h := range r.Hosts {
		scale(h.numbers())
		r.Hosts[name] = h
	}
	for kind, c := range r.Costs {
		scale(c.numbers())
		r.Costs[kind] = c
	}
	return r
}

func TestSize(t *testing.T) {
	for hosts, limit := range map[int]int{10: 50 << 20, MaxHosts: MaxSize} {
		size := func(length time.Duration) int {
			return len(appendFrame(nil, vary(withCosts(newRecord(epoch, length, hosts, 10), 60))))
		}
		total := minuteFiles.keep*24*60*size(time.Minute) + hourFiles.keep*31*24*size(time.Hour)
		t.Logf("%d hosts take %.1f MiB", hosts, float64(total)/(1<<20))
		if total > limit {
			t.Errorf("that is more than %d MiB", limit>>20)
		}
	}
}

func TestHourKeepsAPeakAcrossItsStart(t *testing.T) {
	s := newTestStore(t.TempDir())
	for i := range 130 {
		r := newRecord(epoch.Add(time.Duration(i+1)*time.Minute-Step), time.Minute, 1, 1)
		if i >= 55 && i < 65 {
			r.AddFarm("customer0", Farm{Demand: Demand{Work: 60 * 30}})
		}
		s.Add(r)
		s.save()
	}
	peaks := new(PeakFinder)
	for r := range s.Hours(epoch, epoch.Add(day)) {
		peaks.AddHour(r)
	}
	if p := peaks.Peaks["customer0"]; !p.Start.Equal(epoch.Add(55*time.Minute)) || math.Round(p.Work/p.Seconds) != 50 {
		t.Errorf("the peak is %+v", p)
	}
}

func TestLongestJobNamesAPeriod(t *testing.T) {
	var h Host
	for _, part := range []struct {
		unit    string
		seconds int
	}{{"logrotate.service", 5}, {"", 3}, {"backup.service", 30}, {"", 3}, {"apt.service", 10}} {
		for range part.seconds {
			h.add(Host{Other: 1, Work: Work{"cpu", part.unit}})
		}
	}
	h.add(Host{})
	if h.Work.Unit != "backup.service" {
		t.Errorf("the work is %+v", h.Work)
	}
}

func FuzzRecord(f *testing.F) {
	f.Add(appendFrame(nil, newRecord(epoch, time.Minute, 2, 2)))
	f.Add([]byte("\x01\x03web\x01\x01\x00\x01\x07\x01\x01\x00\x00\x01\x01\x00\x01\x64")) // the lists of a record
	f.Fuzz(func(t *testing.T, b []byte) {
		_ = slices.Collect(parseFrames(b, epoch, epoch.Add(day)))
		d, r := decoder{b: b}, &Record{Start: epoch, Seconds: 60}
		d.readEntries(r, map[string]string{})
		again := slices.Collect(parseFrames(appendFrame(nil, r), epoch, epoch.Add(day)))
		if len(r.Hosts) > MaxHosts || len(r.Sites) > MaxSites || len(again) != 1 || len(again[0].Hosts) != len(r.Hosts) {
			t.Errorf("%+v is read again as %+v", r, again)
		}
	})
}

func TestHostsThatRunNowDisplaceThoseThatLeft(t *testing.T) {
	var sum Record
	for generation := range 4 {
		later := new(Record)
		for i := range MaxHosts / 2 {
			later.AddHost(fmt.Sprint(generation, "-", i), Host{Seconds: 1})
		}
		sum.Add(later)
		for name := range later.Hosts {
			if sum.Hosts[name].Seconds != 1 || len(sum.Hosts) > MaxHosts {
				t.Fatalf("%s has %+v among %d hosts", name, sum.Hosts[name], len(sum.Hosts))
			}
		}
	}
}
