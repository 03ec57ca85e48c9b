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

// Released is the commit of release 1.0, the oldest that newer agents must work with in a cluster.
const Released = "c1fec99"

// releaseCommits maps the releases that tests build to their commits.
var releaseCommits = map[string]string{
	"1.0": Released, "1.1": "3817d67", "1.2": "f3a0823", "1.3": "8c3fa37", "1.4": "f3ca304", "1.5": "7e7fe57",
	"1.6": "8004ac37", "1.7": "badb5c16", "1.8": "364d382c", "1.9": "96b3bc6e", "1.10": "55cb99de",
}

// ExtractRelease writes the source of a release, such as "1.2", to a temporary directory and
// returns its path.
func ExtractRelease(t testing.TB, version string) string {
	t.Helper()
	commit, ok := releaseCommits[version]
	if !ok {
		t.Fatalf("unknown release %q", version)
	}
	root, err := moduleRoot()
	if err != nil {
		t.Fatal(err)
	}
	tree, archive := t.TempDir(), filepath.Join(t.TempDir(), "release.tar")
	for _, cmd := range []*exec.Cmd{
		exec.Command("git", "-C", root, "-c", "safe.directory=*", "archive", "-o", archive, commit),
		exec.Command("tar", "-x", "-C", tree, "-f", archive),
	} {
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("extract release %s: %v (a shallow clone needs git fetch --unshallow):\n%s", version, err, out)
		}
	}
	return tree
}

// BuildReleased returns the path of the binary of release 1.0. It is built once and cached next to
// the binary of [BuildAgent].
func BuildReleased(t testing.TB) string {
	t.Helper()
	dir, err := buildDir()
	if err != nil {
		dir = t.TempDir()
	}
	path := filepath.Join(dir, "backhand-"+Released)
	if _, err := os.Stat(path); err == nil {
		return path
	}
	partial := path + ".new" // renamed when complete
	cmd := exec.Command("go", "build", "-buildvcs=false", "-o", partial, "./cmd/backhand")
	cmd.Dir, cmd.Env = ExtractRelease(t, "1.0"), append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build release 1.0: %v:\n%s", err, out)
	}
	if err := os.Rename(partial, path); err != nil {
		t.Fatal(err)
	}
	return path
}
