package agenttest

import (
	"fmt"
	"hash/fnv"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
)

// BuildAgent builds the backhand binary from the tree under test, without the race detector or
// release.pgo, and returns its path. The binary stays in the user's cache directory, so later
// builds are incremental.
func BuildAgent(t testing.TB) string {
	t.Helper()
	t.Attr("rerun", "once") // uses real processes; see contrib/tools/rerun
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

// build builds the binary in dir. It omits DWARF, which is slow to link.
func build(dir string) (path string, err error) {
	path = filepath.Join(dir, "backhand")
	cmd := exec.Command("go", "build", "-buildvcs=false", "-ldflags=-w", "-o", path, "./cmd/backhand")
	cmd.Dir, err = moduleRoot()
	if err != nil {
		return "", err
	}
	// The full suite tests a static binary, like a release, unless CGO_ENABLED is set. Otherwise the
	// build keeps the settings of go test, so that it reuses the compiled packages.
	if os.Getenv("BACKHAND_TEST") == "all" && os.Getenv("CGO_ENABLED") == "" {
		cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	}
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

// A cluster upgrades from the previous release, and can go back to it.
const PreviousVersion, previousCommit = "1.10.0", "55cb99de"

// ExtractPrevious writes the source of the previous release to a temporary directory, and returns
// its path.
func ExtractPrevious(t testing.TB) string {
	t.Helper()
	root, err := moduleRoot()
	if err != nil {
		t.Fatal(err)
	}
	tree, archive := t.TempDir(), filepath.Join(t.TempDir(), "release.tar")
	for _, cmd := range []*exec.Cmd{
		exec.Command("git", "-C", root, "-c", "safe.directory=*", "archive", "-o", archive, previousCommit),
		exec.Command("tar", "-x", "-C", tree, "-f", archive),
	} {
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("extract release %s: %v (a shallow clone needs git fetch --unshallow):\n%s", PreviousVersion, err, out)
		}
	}
	return tree
}

// previousBuildMu keeps parallel tests from compiling the same release.
var previousBuildMu sync.Mutex

// BuildPrevious returns the path of the previous release's binary. It is built once and kept in the
// user's cache directory, so tests must not modify it.
func BuildPrevious(t testing.TB) string {
	t.Helper()
	previousBuildMu.Lock()
	defer previousBuildMu.Unlock()
	cache, err := os.UserCacheDir()
	if err != nil {
		cache = t.TempDir()
	}
	path := filepath.Join(cache, "backhand-test", PreviousVersion+"-"+runtime.Version(), "backhand")
	if _, err := os.Stat(path); err == nil {
		return path
	}
	// The build has the settings of BuildAgent, so that it reuses the compiled dependencies. The
	// rename hides a partial file from other processes.
	partial := fmt.Sprint(path, ".", os.Getpid())
	cmd := exec.Command("go", "build", "-buildvcs=false", "-ldflags=-w", "-o", partial, "./cmd/backhand")
	cmd.Dir, cmd.Env = ExtractPrevious(t), append([]string{"CGO_ENABLED=0"}, os.Environ()...)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build release %s: %v:\n%s", PreviousVersion, err, out)
	}
	if err := os.Rename(partial, path); err != nil {
		t.Fatal(err)
	}
	return path
}
