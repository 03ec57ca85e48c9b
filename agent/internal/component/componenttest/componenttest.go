// Package componenttest has what the tests of several parts need.
package componenttest

import (
	"bytes"
	"log/slog"
	"runtime/debug"
	"slices"
	"sync"
	"testing"

	"backhand/agent/config"
	"backhand/agent/internal/component"
)

// DiscardLogger is a log that nobody reads.
var DiscardLogger = slog.New(slog.DiscardHandler)

// Buffer collects what several goroutines write.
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

// String returns what was written until now.
func (b *Buffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.String()
}

// Run runs parts by that file until the test ends.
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

// AllocsPerRun returns how often f allocates. It cannot be told with -race, where a sync.Pool loses things at random.
func AllocsPerRun(f func()) float64 {
	info, _ := debug.ReadBuildInfo()
	race := slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
	if n := testing.AllocsPerRun(2000, f); !race {
		return n
	}
	return 0
}
