package main

import (
	"maps"
	"slices"
	"strings"
	"testing"
)

func TestParseCpuacct(t *testing.T) {
	const mounts = "tmpfs /sys/fs/cgroup tmpfs rw 0 0\ncgroup /sys/fs/cgroup/cpu,cpuacct cgroup rw,cpu,cpuacct 0 0\n" +
		"cgroup2 /sys/fs/cgroup/unified cgroup2 rw 0 0\n"
	for _, row := range []struct {
		name, mounts, own string
		want              []string
	}{
		{
			"own cgroup, then the root", mounts, "4:cpu,cpuacct:/a/b\n0::/\n",
			[]string{"/sys/fs/cgroup/cpu,cpuacct/a/b", "/sys/fs/cgroup/cpu,cpuacct"},
		},
		{"in the root", mounts, "4:cpu,cpuacct:/\n", []string{"/sys/fs/cgroup/cpu,cpuacct"}},
		{"cgroup v2 only", "cgroup2 /sys/fs/cgroup cgroup2 rw 0 0\n", "0::/x\n", nil},
		{"nothing", "", "", nil},
	} {
		if got := parseCpuacct(row.mounts, row.own); !slices.Equal(got, row.want) {
			t.Errorf("%s: got %q, want %q", row.name, got, row.want)
		}
	}
}

func TestParseCalls(t *testing.T) {
	got := parseCalls(`% time     seconds  usecs/call     calls    errors syscall
------ ----------- ----------- --------- --------- ----------------
 60.02    0.100000           5     20000       150 read
 39.98    0.050000           2     20001           write
  0.00    0.000000           0         3         3 futex
------ ----------- ----------- --------- --------- ----------------
100.00    0.150000           3     40004       153 total
`)
	if want := map[string]int{"read": 20000, "write": 20001, "futex": 3}; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	short, long := map[string]int{"read": 500, "accept4": 64}, map[string]int{"read": 1500, "accept4": 64, "brk": 5}
	if got, want := syscallsPerRequest(short, long, 500), map[string]float64{"read": 2, "brk": .01}; !maps.Equal(got, want) {
		t.Errorf("got %v calls per request, want %v (without connection setup)", got, want)
	}
	if got := parseCalls("strace: attach: ptrace(PTRACE_SEIZE, 1): Operation not permitted\n"); len(got) > 0 {
		t.Errorf("got %v for an strace error message, want no calls", got)
	}
}

func TestParseRollup(t *testing.T) {
	rss, pss := parseRollup("00400000-7fff ---p 00000000 00:00 0 [rollup]\nRss:  2048 kB\nPss:  1024 kB\nPss_Dirty:  512 kB\n")
	if rss != 2048 || pss != 1024 {
		t.Errorf("got RSS %d and PSS %d KiB, want 2048 and 1024", rss, pss)
	}
}

func TestDefaultRowsAndTests(t *testing.T) {
	for args, want := range map[string][2]string{
		"":           {"site,site-agents,site-compress,site-hosts", "site"},
		"-tests h1":  {"tls", "h1"},
		"-rows four": {"four", joinNames(allTests())},
		"-rows all":  {joinNames(append(siteRows(), singleURLRows()...)), joinNames(allTests())},
	} {
		opt, _, err := parseFlags(strings.Fields(args), &strings.Builder{})
		if got := [2]string{joinNames(opt.rows), joinNames(opt.tests)}; err != nil || got != want {
			t.Errorf("%q: got %q, %v; want %q", args, got, err, want)
		}
	}
}

func TestFlags(t *testing.T) {
	for _, row := range []struct {
		args string
		want string // substring of the error; empty for no error
	}{
		{"", ""},
		{"-against nginx,haproxy,nginx -tests k64,lat -rows hundred -reps 3 -secs 1", ""},
		{"-against=", ""},
		{"-tests k65", `-tests: unknown name "k65", want one of k64,`},
		{"-rows many -against iis", `-against: unknown name "iis"`},
		{"-tests=", "want at least one"},
		{"-rows hop", ""},
		{"-precision 5", "-precision is 5: want 0 to 1"},
		{"-reps 0", "-reps is 0: want 1 to 100"},
		{"-secs 0.01", "-secs is 0.01"},
		{"-cpu guess", `-cpu is "guess"`},
		{"-publish -rows site", "-publish needs the default run"},
		{"-rows site -tests browser", "no test applies"},
		{"k64", "unexpected arguments"},
	} {
		var output strings.Builder
		_, _, err := parseFlags(strings.Fields(row.args), &output)
		switch {
		case err == nil && row.want != "":
			t.Errorf("%q: got no error, want %q", row.args, row.want)
		case err != nil && (row.want == "" || !strings.Contains(err.Error(), row.want)):
			t.Errorf("%q: %v, want %q", row.args, err, row.want)
		}
	}
	opt, file, err := parseFlags([]string{"-against", "nginx,haproxy,nginx", "-json", "x"}, &strings.Builder{})
	if err != nil || file != "x" || len(opt.against) != 2 || opt.against[0].key != "nginx" || opt.reps != 12 || len(opt.rows) != 4 {
		t.Errorf("%+v, %q, %v", opt, file, err)
	}
}
