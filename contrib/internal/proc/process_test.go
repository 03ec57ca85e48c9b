package proc

import (
	"os/exec"
	"path/filepath"
	"testing"
)

func TestCheckRunning(t *testing.T) {
	cmd := exec.Command("sh", "-c", "read line; echo out; echo err >&2; exit 3")
	stdin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	p, err := Start("shell", cmd, filepath.Join(t.TempDir(), "out"))
	if err != nil {
		t.Fatal(err)
	}
	if err := p.CheckRunning(); err != nil {
		t.Error(err)
	}
	stdin.Close()
	<-p.Exited
	const want = "shell exited: exit status 3: out\nerr"
	if err := p.CheckRunning(); err == nil || err.Error() != want {
		t.Errorf("got %v, want %q", err, want)
	}
}
