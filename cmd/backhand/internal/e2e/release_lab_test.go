//go:build long

package e2e

import (
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
)

// TestReleaseInUse builds the release packages once. It then runs the container examples with the
// built image, sets up a new site, upgrades hosts from the previous release, and rolls a cluster back.
func TestReleaseInUse(t *testing.T) {
	lab.Need(t, "root", "ip", "nft", "knot", "curl", "nginx", "php", "php-fpm", "python3", "rpmbuild", "systemd-analyze",
		"aardvark-dns", "buildah", "docker-compose", "iptables", "netavark", "podman", "runc")
	lab.Lock(t)
	release := sourceVersion(t)
	dist := filepath.Join(t.TempDir(), "dist")
	env := []string{"DIST=" + dist, "ARCHS=" + runtime.GOARCH, "SOURCE_DATE_EPOCH=1780000000"}
	// Build without git in PATH. The script then cannot read a tag, and must take the version from
	// the source code.
	out := shellIn(t, repository, `contrib/package/build "" "$DIST"`, append(env, "PATH="+pathWithout(t, "git", "rpmbuild"))...)
	if !strings.Contains(out, "skipping the rpm") || !strings.Contains(out, " backhand_"+release+"_") {
		t.Fatalf("want a deb of version %s, and no rpm:\n%s", release, out)
	}
	// buildOld returns a directory with the current deb, and the previous packages in "old".
	// It omits the release's profile, with which Go would compile all dependencies again.
	buildOld := func(t *testing.T) string {
		debs := filepath.Join(t.TempDir(), "dist")
		shellIn(t, agenttest.ExtractPrevious(t),
			`sed -i 's/-pgo=[^ ]*//' contrib/package/build; contrib/package/build "$OLD" "$DEBS/old"; cp "$DIST"/*.deb "$DEBS"`,
			append([]string{"OLD=" + agenttest.PreviousVersion, "DEBS=" + debs}, env...)...)
		return debs
	}
	upgradeHost := func(t *testing.T, debs, oldVersion string) {
		onScratchHost(t, "upgrade.sh", "BRING="+debs, "OLD_VERSION="+oldVersion, "VERSION=v"+release)
	}
	runConcurrently(t, map[string]func(*testing.T){
		"three servers":  func(t *testing.T) { testThreeServers(t, debIn(dist, release).path) },
		"growth":         func(t *testing.T) { testGrowth(t, debIn(dist, release).path) },
		"sites":          func(t *testing.T) { testSites(t, debIn(dist, release).path) },
		"proxied growth": func(t *testing.T) { testGrowthBehindProxy(t, debIn(dist, release).path) },
		"Compose":        func(t *testing.T) { runWithPodman(t, "compose.sh", dist) },
		"Kubernetes":     func(t *testing.T) { runWithPodman(t, "kubernetes.sh", dist) },
		"upgrade": func(t *testing.T) {
			debs := buildOld(t)
			oldDeb, newDeb := debIn(debs+"/old", agenttest.PreviousVersion), debIn(debs, release)
			runConcurrently(t, map[string]func(*testing.T){
				"host":    func(t *testing.T) { upgradeHost(t, debs, "v"+agenttest.PreviousVersion) },
				"cluster": func(t *testing.T) { testUpgradeAndRollback(t, oldDeb, newDeb) },
				"layouts": func(t *testing.T) { testLayoutsUpgrade(t, oldDeb, newDeb) },
			})
		},
	})
}

// debIn returns the deb of a version that contrib/package/build has written to dir.
func debIn(dir, version string) debPackage {
	return debPackage{filepath.Join(dir, "backhand_"+version+"_"+runtime.GOARCH+".deb"), "v" + version}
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
	runInNamespaces(t, cmd, "DIST="+dist, "GOROOT="+goroot, "BUILD_IMAGE="+manualBlock(t, "layouts.md#Containers", "sh"))
}
