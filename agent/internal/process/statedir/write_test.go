package statedir

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/google/renameio/v2"
)

func TestRemoveTempFilesKeepsOtherFiles(t *testing.T) {
	dir := t.TempDir()
	killed, err := renameio.NewPendingFile(filepath.Join(dir, "states.json"), renameio.WithTempDir(dir))
	if err != nil {
		t.Fatal(err)
	}
	defer killed.Close()
	want := []string{filepath.Join(dir, ".notes2024"), filepath.Join(dir, "states.json")}
	for _, path := range want {
		if err := WriteFile(path, nil); err != nil {
			t.Fatal(err)
		}
	}
	removeTempFiles(dir)
	if got, _ := filepath.Glob(filepath.Join(dir, "*")); !slices.Equal(got, want) {
		t.Errorf("there are %v", got)
	}
}
