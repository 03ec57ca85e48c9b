package agenttest

import (
	"os/exec"
	"path/filepath"
	"testing"

	"backhand/gossip/gossiptest/lab"
)

func TestModuleRoot(t *testing.T) {
	root, err := moduleRoot()
	want, _ := filepath.Abs("../..")
	if err != nil || root != want {
		t.Errorf("got %q, %v, want %q", root, err, want)
	}
}

func TestBuildAgent(t *testing.T) {
	lab.Long(t)
	path := BuildAgent(t)
	if out, err := exec.Command(path, "version").CombinedOutput(); err != nil {
		t.Errorf("%s version: %v: %s", path, err, out)
	}
	if again := BuildAgent(t); again != path {
		t.Errorf("the first call returned %s and the second %s, want the same path", path, again)
	}
}
