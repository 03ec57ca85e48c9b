package healthcheck

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestStatusFixtures(t *testing.T) {
	for file, want := range map[string]workerCounts{
		"mod_status.txt":   {busy: 4, total: 150},
		"stub_status.txt":  {busy: 185},
		"php-fpm.txt":      {busy: 5}, // 8 processes run, but pm.max_children is unknown
		"php-fpm-full.txt": {busy: 5},
		"php-fpm.json":     {busy: 5},
	} {
		page, err := os.ReadFile(filepath.Join("testdata", file))
		if err != nil {
			t.Fatal(err)
		}
		if got, err := parseStatus(page); err != nil || got != want {
			t.Errorf("%s: %+v, error %v, want %+v", file, got, err, want)
		}
	}
}

func TestParseStatus(t *testing.T) {
	for _, c := range []struct {
		name, page string
		want       workerCounts
		err        string
	}{
		{name: "only a scoreboard", page: "Scoreboard: _W.SIKG_", want: workerCounts{busy: 3, total: 8}},
		{name: "no scoreboard", page: "BusyWorkers: 3\nIdleWorkers: 7\n", want: workerCounts{busy: 3, total: 10}},
		{name: "Apache 1.3", page: "BusyServers: 3\nIdleServers: 7\nScoreboard: WWW_______..", want: workerCounts{busy: 3, total: 12}},
		{name: "CRLF line endings", page: "BusyWorkers: 3\r\nIdleWorkers: 7\r\n", want: workerCounts{busy: 3, total: 10}},
		{name: "no workers", page: "BusyWorkers: 0\nIdleWorkers: 0\n", want: workerCounts{}},
		{
			name: "Tengine with an extra column",
			page: "Active connections: 1 \nserver accepts handled requests request_time\n 2 2 2 3\nReading: 0 Writing: 1 Waiting: 0 \n",
			want: workerCounts{busy: 1},
		},
		{name: "JSON with quoted numbers", page: ` {"active processes":"2","total processes":3}`, want: workerCounts{busy: 2}},
		{name: "php-fpm static", page: "process manager:      static\nactive processes: 2\ntotal processes: 3", want: workerCounts{busy: 2, total: 3}},
		{name: "php-fpm static as JSON", page: `{"process manager":"static","active processes":2,"total processes":3}`, want: workerCounts{busy: 2, total: 3}},
		{name: "php-fpm on demand", page: "process manager:      ondemand\nactive processes: 1\ntotal processes: 1", want: workerCounts{busy: 1}},
		{name: "graceful workers count as busy", page: "BusyWorkers: 3\nGracefulWorkers: 2\nIdleWorkers: 7\n", want: workerCounts{busy: 5, total: 12}},
		{name: "nothing", page: "", err: "unknown format"},
		{name: "a page without ?auto", page: "<!DOCTYPE html><html>", err: "?auto"},
		{name: "some other page", page: "Welcome: to nginx!", err: "unknown format"},
		{name: "incomplete mod_status", page: "BusyWorkers: 3\n", err: "IdleWorkers is"},
		{name: "negative count", page: "BusyWorkers: -3\nIdleWorkers: 4", err: "BusyWorkers is \"-3\""},
		{name: "too many", page: "BusyWorkers: 1048577\nIdleWorkers: 4", err: "want a number from 0 to 1048576"},
		{name: "not a number", page: "active processes: lots\ntotal processes: 4", err: "active processes is \"lots\""},
		{name: "truncated stub_status", page: "Active connections: 291 \nserver accepts", err: "stub_status without"},
		{name: "stub_status without Writing", page: "Active connections: 1\nReading: 1 Waiting: 2", err: "stub_status without"},
		{name: "stub_status with an invalid number", page: "Active connections: 1\nReading: 1 Writing: x", err: "Writing is"},
		{name: "truncated JSON", page: `{"active processes":2,"total`, err: "php-fpm JSON"},
		{name: "unrelated JSON", page: `{"ok":true}`, err: "active processes is"},
		{name: "JSON with a fraction", page: `{"active processes":2.5,"total processes":3}`, err: "active processes is"},
	} {
		t.Run(c.name, func(t *testing.T) {
			got, err := parseStatus([]byte(c.page))
			switch {
			case c.err != "":
				if err == nil || !strings.Contains(err.Error(), c.err) {
					t.Errorf("error %v, want one with %q", err, c.err)
				}
			case err != nil || got != c.want:
				t.Errorf("got %+v, error %v, want %+v", got, err, c.want)
			}
		})
	}
}

func FuzzParseStatus(f *testing.F) {
	files, err := filepath.Glob("testdata/*")
	if err != nil || len(files) == 0 {
		f.Fatal("no fixtures", err)
	}
	for _, name := range files {
		page, err := os.ReadFile(name)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(page)
	}
	f.Add([]byte("Scoreboard: \xff\x00W"))
	f.Add([]byte("Reading: 1\nActive connections: :"))
	f.Fuzz(func(t *testing.T, page []byte) {
		if len(page) > maxStatusPageBytes {
			return // longer pages are never parsed
		}
		w, err := parseStatus(page)
		switch {
		case err != nil && w != (workerCounts{}):
			t.Errorf("got counts %+v with error %v, want zeros", w, err)
		case w.busy < 0 || w.busy > 2*maxWorkers || w.total > 2*maxWorkers, w.total != 0 && w.busy > w.total:
			t.Errorf("out of bounds: %+v", w)
		case err != nil && len(err.Error()) > 500:
			t.Errorf("got an error of %d bytes, want at most 500", len(err.Error()))
		}
	})
}
