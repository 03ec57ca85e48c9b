// Package componenttest provides helpers for testing components.
package componenttest

import (
	"bytes"
	"log/slog"
	"runtime/debug"
	"slices"
	"sync"
	"testing"

	"backhand/agent/config"
	"backhand/agent/internal/process/component"
)

// DiscardLogger discards all records.
var DiscardLogger = slog.New(slog.DiscardHandler)

// Buffer is a byte buffer that is safe for concurrent use.
type Buffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

// Write implements [io.Writer].
func (b *Buffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.Write(p)
}

// String returns the contents written so far.
func (b *Buffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.String()
}

// Run runs the components with cfg until the test ends.
func Run(t testing.TB, cfg *config.Config, components ...component.Component) *component.List {
	t.Helper()
	list := component.NewList(components...)
	commit, err := list.Prepare(nil, cfg)
	if err != nil {
		t.Fatal(err)
	}
	commit()
	t.Cleanup(list.Stop)
	return list
}

// AllocsPerRun returns the average number of allocations of f. It returns 0 under -race, where
// sync.Pool drops items at random.
func AllocsPerRun(f func()) float64 {
	info, _ := debug.ReadBuildInfo()
	race := slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
	n := testing.AllocsPerRun(2000, f)
	if !race {
		return n
	}
	return 0
}
