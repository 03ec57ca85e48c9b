package statedir

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestOversizedFileIsSetAside(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "pages.json")
	if err := errors.Join(os.WriteFile(file, nil, 0o600), os.Truncate(file, 8<<30)); err != nil {
		t.Fatal(err)
	}
	_, ok := Read(openTestState(t, dir, time.Now()), "pages.json", func(text string) (int, error) { return len(text), nil })
	if _, err := os.Stat(file + ".broken"); ok || err != nil {
		t.Errorf("it was read: %t; it was set aside: %v", ok, err)
	}
}
