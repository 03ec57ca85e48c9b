package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
)

// TestReleaseInUse builds the release packages once. It then runs the container examples with the
// built image, and upgrades hosts from earlier releases.
func TestReleaseInUse(t *testing.T) {
	lab.Need(t, "root", "ip", "curl", "nginx", "python3", "rpmbuild",
		"aardvark-dns", "buildah", "docker-compose", "iptables", "netavark", "podman", "runc")
	lab.Lock(t)
	dist := filepath.Join(t.TempDir(), "dist")
	env := []string{
		"DIST=" + dist, "ARCHS=" + runtime.GOARCH, "SOURCE_DATE_EPOCH=1780000000",
		"GOFLAGS=" + os.Getenv("GOFLAGS") + " -pgo=off", // ignore the old release's default.pgo
	}
	// Build without git in PATH. The script then cannot read a tag, and must take the version from
	// the source code.
	out := shellIn(t, "../..", `contrib/package/build "" "$DIST"`, append(env, "PATH="+pathWithout(t, "git", "rpmbuild"))...)
	if !strings.Contains(out, "skipping the rpm") || !strings.Contains(out, " backhand_"+release+"_") {
		t.Fatalf("want a deb of version %s, and no rpm:\n%s", release, out)
	}
	upgradeFrom := func(t *testing.T, version string) {
		// The suffix tells the packages apart while the source still has the old release's number.
		old, debs := version+".0~old", filepath.Join(t.TempDir(), "dist")
		shellIn(t, agenttest.ExtractRelease(t, version),
			`contrib/package/build "$OLD" "$DEBS/old"; cp "$DIST"/*.deb "$DEBS"`,
			append([]string{"OLD=" + old, "DEBS=" + debs}, env...)...)
		onScratchHost(t, "upgrade.sh", "BRING="+debs, "OLD_VERSION=v"+old, "VERSION=v"+release)
	}
	runConcurrently(t, map[string]func(*testing.T){
		"Compose":          func(t *testing.T) { runWithPodman(t, "compose.sh", dist) },
		"Kubernetes":       func(t *testing.T) { runWithPodman(t, "kubernetes.sh", dist) },
		"upgrade from 1.2": func(t *testing.T) { upgradeFrom(t, "1.2") },
		"upgrade from 1.3": func(t *testing.T) { upgradeFrom(t, "1.3") },
	})
}

// pathWithout returns a PATH that has Go and the system's programs, except for the named ones.
func pathWithout(t *testing.T, names ...string) string {
	t.Helper()
	dir := t.TempDir()
	shellIn(t, dir, `ln -s /usr/bin/* .; ln -sf "$(go env GOROOT)/bin/go" .; rm -f `+strings.Join(names, " "))
	return dir
}

// runWithPodman runs a script from testdata/containers in the environment that
// testdata/containers/enter.sh sets up.
func runWithPodman(t *testing.T, script, dist string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "bash", "testdata/containers/enter.sh", t.TempDir(), script)
	goroot := strings.TrimSpace(shellIn(t, ".", "go env GOROOT"))
	runInNamespaces(t, cmd, "DIST="+dist, "GOROOT="+goroot, "BUILD_IMAGE="+manualBlock(t, "containers.md", "sh"))
}
