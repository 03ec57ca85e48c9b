package main

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"backhand/contrib/internal/stats"
)

func TestCheckBudget(t *testing.T) {
	for _, c := range []struct {
		count float64
		want  error
	}{{100, nil}, {101, errOverBudget}} {
		counts := []instructionCount{
			{role: "agent", perRequest: stats.SpreadOf([]float64{500, c.count, 300})},
			{role: "front", perRequest: stats.SpreadOf([]float64{1})},
		}
		if err := checkBudget(io.Discard, counts, "# agent 1\nagent  100\nfront 5\n"); !errors.Is(err, c.want) {
			t.Errorf("%v instructions: got %v, want %v", c.count, err, c.want)
		}
	}
	for role, known := range map[string]bool{"agent": true, "front": true, "member": true, "other": false} {
		if err := checkBudget(io.Discard, []instructionCount{{role: role}}, budgetText); (err == nil) != known {
			t.Errorf("budget of %s: %v", role, err)
		}
	}
}

func TestClockNeedsAGoBinary(t *testing.T) {
	to := filepath.Join(t.TempDir(), "copy")
	for _, file := range []string{"/bin/sh", "budget.txt"} {
		if err := copyWithCPUClock(file, to, os.Getpid()); err == nil || !strings.Contains(err.Error(), file) {
			t.Errorf("%s: got %v, want an error that names it", file, err)
		}
	}
}

func compress(text []byte) *bytes.Buffer {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	w.Write(text)
	w.Close()
	return &b
}

func TestRemoveDirectories(t *testing.T) {
	const unchanged = "\x32\x00\x32\x06a/b.go\x48\x81\x01\x12\x02/x" // two strings, a number and a sample
	got, err := removeDirectories(compress([]byte(unchanged + "\x32\x0a/tmp/x/bin")))
	if want := compress([]byte(unchanged + "\x32\x03bin")).Bytes(); err != nil || !bytes.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

func FuzzRemoveDirectories(f *testing.F) {
	f.Add([]byte("\x32\x0a/tmp/x/bin\x48\x01"))
	f.Add([]byte("\x32\x7f/"))
	f.Fuzz(func(t *testing.T, data []byte) {
		once, err := removeDirectories(compress(data))
		if err != nil {
			return
		}
		if _, err := removeDirectories(bytes.NewReader(once)); err != nil {
			t.Errorf("%q: the result is invalid: %v", data, err)
		}
	})
}
