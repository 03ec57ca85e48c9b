package records

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestRecordsThatOthersCouldWriteAreRefused(t *testing.T) {
	d := Beside(filepath.Join(t.TempDir(), "state") + "/")
	if err := Write(d, "r", "command"); err != nil {
		t.Fatal(err)
	}
	if got, err := Read[string](d, "r"); got != "command" || err != nil {
		t.Fatalf("got %q, %v", got, err)
	}
	link := Dir(filepath.Join(t.TempDir(), "link"))
	if err := os.Symlink(string(d), string(link)); err != nil {
		t.Fatal(err)
	}
	if _, err := Read[string](link, "r"); err == nil {
		t.Error("a link was followed")
	}
	if err := os.Chmod(string(d), 0o770); err != nil {
		t.Fatal(err)
	}
	if _, err := Read[string](d, "r"); err == nil {
		t.Error("a directory of a group was trusted")
	}
}

func TestLockNamesItsOwner(t *testing.T) {
	d := Beside(filepath.Join(t.TempDir(), "state"))
	first, err := d.Lock("l", "ann@www1", false)
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()
	if _, err := d.Lock("l", "bob@www2", false); !errors.Is(err, ErrLocked) || !strings.Contains(err.Error(), "ann@www1") {
		t.Errorf("got %v", err)
	}
}
