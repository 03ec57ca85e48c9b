//go:build long

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
)

// onScratchHost runs a script from testdata/host on a disposable host, which testdata/host/enter.sh
// sets up.
func onScratchHost(t *testing.T, script string, env ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", "testdata/host/enter.sh", t.TempDir(), script)
	runInNamespaces(t, cmd, env...)
}

// runInNamespaces runs cmd in new PID, network and mount namespaces, which are removed when cmd
// exits.
func runInNamespaces(t *testing.T, cmd *exec.Cmd, env ...string) {
	t.Helper()
	cmd.Env = append(env, "PATH=/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root")
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWPID | syscall.CLONE_NEWNET | syscall.CLONE_NEWIPC, Unshareflags: syscall.CLONE_NEWNS,
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%s: %v\n%s", cmd, err, out)
	}
}

// shellIn runs a script in a directory and returns its output.
func shellIn(t *testing.T, dir, script string, env ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "bash", "-ec", script)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}

func TestSetup(t *testing.T) {
	lab.Need(t, "root", "ip", "nft", "curl", "nginx", "apache2", "gunicorn", "ansible")
	lab.Lock(t)
	program := "BRING=" + agenttest.BuildAgent(t)
	runConcurrently(t, map[string]func(*testing.T){
		"announce": func(t *testing.T) { onScratchHost(t, "announce.sh", program) },
		"certbot":  followCertbotGuide,
		"deploy": func(t *testing.T) {
			onScratchHost(t, "deploy.sh", program, "PLAY="+manualBlock(t, "deploying.md#Ansible", "yaml"))
		},
		"files":  func(t *testing.T) { onScratchHost(t, "setup.sh", program) },
		"nginx":  func(t *testing.T) { onScratchHost(t, "move.sh", program, "SERVER=nginx") },
		"Apache": func(t *testing.T) { onScratchHost(t, "move.sh", program, "SERVER=apache2") },
	})
}

func TestPackages(t *testing.T) {
	lab.Need(t, "root", "ip", "lintian", "logrotate", "rpmbuild", "python3", "systemd-analyze")
	lab.Lock(t)
	dir := t.TempDir()
	env := []string{"DIR=" + dir, "URL=file://" + dir + "/origin", "ARCHS=" + runtime.GOARCH, "SOURCE_DATE_EPOCH=1780000000"}
	runConcurrently(t, map[string]func(*testing.T){
		"here": func(t *testing.T) {
			shellIn(t, repository, `contrib/package/build 1.0.0 "$DIR/dist"`, env...)
			shellIn(t, dir, "lintian --allow-root --fail-on error,warning dist/*.deb")
		},
		"from a clone": func(t *testing.T) {
			shellIn(t, repository, `export GIT_DIR=$DIR/origin GIT_CONFIG_GLOBAL=/dev/null; git init -q --bare; git --work-tree=. add -A
				git --work-tree=. -c user.name=test -c user.email=test@example.org commit -qm test; git tag v1.0.0`, env...)
			shellIn(t, dir, "umask 077\n"+manualBlock(t, "install.md", "sh")+"./backhand version; contrib/package/build", env...)
			shellIn(t, dir, "ldd backhand/backhand 2>&1 | grep 'not a dynamic executable'", "LC_ALL=C")
		},
	})
	if t.Failed() {
		return
	}
	// The two builds must be identical. One got its version from an argument and the other from a
	// git tag, and both override the version in the source.
	shellIn(t, dir, "diff dist/SHA256SUMS backhand/dist/SHA256SUMS")
	runConcurrently(t, map[string]func(*testing.T){
		"links":     func(t *testing.T) { checkPackagedLinks(t, filepath.Join(dir, "dist")) },
		"installed": func(t *testing.T) { onScratchHost(t, "packages.sh", "BRING="+filepath.Join(dir, "dist")) },
		// Fetch the module as a program that embeds the agent would, but offline and into a new cache.
		"as a module": func(t *testing.T) {
			out := shellIn(t, t.TempDir(), `
				export GOPROXY=file://$(go env GOMODCACHE)/cache/download GOPRIVATE=git.example.org GONOPROXY=git.example.org GOSUMDB=off
				export GOMODCACHE=$DIR/modules GOFLAGS="-mod=mod -modcacherw" GIT_CONFIG_GLOBAL=$DIR/git
				git config --global "url.$URL.insteadOf" https://git.example.org/backhand
				sed 's/^module .*/module other/' "$DIR/backhand/go.mod" >go.mod
				grep '^require backhand\|^replace backhand' "$DIR/backhand/contrib/docs/install.md" | sed s/TAG/v1.0.0/ >>go.mod
				unshare -n go list -deps -f '{{.Dir}}' backhand/agent`, env...)
			if !strings.Contains(out, "backhand.git@v1.0.0/agent\n") {
				t.Error(out)
			}
		},
	})
}
