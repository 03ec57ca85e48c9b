package agenttest

import (
	"fmt"
	"hash/fnv"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// BuildAgent builds the backhand binary from the tree under test, without the race detector or
// default.pgo, and returns its path. The binary stays in the user's cache directory, so later
// builds are incremental.
func BuildAgent(t testing.TB) string {
	t.Helper()
	path, err := cachedBuild()
	if path == "" && err == nil {
		path, err = build(t.TempDir())
	}
	if err != nil {
		t.Fatalf("build the agent: %v", err)
	}
	return path
}

// cachedBuild builds the binary in the user's cache directory once per process, because even a
// no-op build is slow. The path is empty if there is no cache directory, as for services without a
// home; each test then builds its own binary.
var cachedBuild = sync.OnceValues(func() (path string, err error) {
	dir, err := buildDir()
	if err != nil {
		return "", nil
	}
	return build(dir)
})

// build builds the binary in dir.
func build(dir string) (path string, err error) {
	path = filepath.Join(dir, "backhand")
	cmd := exec.Command("go", "build", "-buildvcs=false", "-pgo=off", "-o", path, "./cmd/backhand")
	if cmd.Dir, err = moduleRoot(); err != nil {
		return "", err
	}
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("%w:\n%s", err, out)
	}
	return path, nil
}

// moduleRoot returns the directory that contains go.mod.
func moduleRoot() (string, error) {
	out, err := exec.Command("go", "env", "GOMOD").Output()
	gomod := strings.TrimSpace(string(out))
	if err == nil && (gomod == "" || gomod == os.DevNull) {
		err = fmt.Errorf("no go.mod above the working directory")
	}
	return filepath.Dir(gomod), err
}

// buildDir returns a cache directory specific to this user and source tree.
func buildDir() (string, error) {
	root, err := moduleRoot()
	if err != nil {
		return "", err
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	h := fnv.New64a()
	h.Write([]byte(root))
	dir := filepath.Join(cache, "backhand-test", fmt.Sprintf("%x", h.Sum64()))
	return dir, os.MkdirAll(dir, 0o700)
}

// Released is the commit of the release that newer agents must interoperate with in one cluster.
const Released = "c1fec99"

// BuildReleased returns the path of the binary built from [Released]. It is built once and cached
// next to the binary of [BuildAgent].
func BuildReleased(t testing.TB) string {
	t.Helper()
	path, err := buildReleased(t.TempDir())
	if err != nil {
		t.Fatalf("build the agent of %s: %v", Released, err)
	}
	return path
}

func buildReleased(tree string) (path string, err error) {
	root, err := moduleRoot()
	if err != nil {
		return "", err
	}
	dir, err := buildDir()
	if err != nil {
		dir = tree
	}
	path = filepath.Join(dir, "backhand-"+Released)
	if _, err := os.Stat(path); err == nil {
		return path, nil
	}
	archive := filepath.Join(tree, "released.tar")
	made := path + ".new" // renamed when complete
	for _, cmd := range []*exec.Cmd{
		exec.Command("git", "-C", root, "-c", "safe.directory=*", "archive", "-o", archive, Released),
		exec.Command("tar", "-x", "-C", tree, "-f", archive),
		exec.Command("go", "-C", tree, "build", "-buildvcs=false", "-o", made, "./cmd/backhand"),
	} {
		cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
		if out, err := cmd.CombinedOutput(); err != nil {
			return "", fmt.Errorf("%s: %w (a clone needs the history: git fetch --unshallow):\n%s", cmd.Args[0], err, out)
		}
	}
	return path, os.Rename(made, path)
}
