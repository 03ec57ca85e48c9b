package agent

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"backhand/agent/agenttest"
	"backhand/agent/internal/process/component/componenttest"
	"backhand/gossip/gossiptest/lab"
)

const subversionSite = `
LoadModule dav_module     /usr/lib/apache2/modules/mod_dav.so
LoadModule dav_svn_module /usr/lib/apache2/modules/mod_dav_svn.so
<Location /svn>
	DAV svn
	SVNParentPath %q
</Location>`

// Only the repository "edited" has the manual's rule for Destination.
const subversionFront = `
[[listen]]
address = ":443"
certificates = [{ cert = "{dir}/site.pem", key = "{dir}/site.key" }]
[[route]]
path = "/"
farm = "web"
[[route]]
path = "/svn/edited"
request_headers.Destination = { regex = '^https://', replace = "http://" }
`

func TestSubversionCopiesOverHTTPSThroughTwoAgents(t *testing.T) {
	lab.Need(t, "root", "ip", "nft", "apache2", "svn", "mod_dav_svn")
	t.Parallel()
	program, l, dir := agenttest.BuildAgent(t), lab.New(t, 2), t.TempDir()
	run := func(name string, args ...string) error {
		if out, err := l.Host(1).Command(t.Context(), name, args...).CombinedOutput(); err != nil {
			return fmt.Errorf("%s %v: %w: %s", name, args, err, out)
		}
		return nil
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	repositories, err := os.MkdirTemp("", "backhand-svn-") // Apache cannot enter t.TempDir
	must(err)
	t.Cleanup(func() { os.RemoveAll(repositories) })
	must(run("svnadmin", "create", repositories+"/edited"))
	must(run("svnadmin", "create", repositories+"/plain"))
	must(run("chown", "-R", "www-data", repositories))
	agenttest.StartApache(t, l.Host(2), agenttest.Site{Config: fmt.Sprintf(subversionSite, repositories)})

	componenttest.NewCA(t).Write(t, dir, "site", 1, "localhost")
	for n, role := range map[int]string{1: subversionFront, 2: "[[serve]]\nfarm = 'web'\norigin = 'http://127.0.0.1:8080'\n"} {
		file := fmt.Sprintf("%s/%d.toml", dir, n)
		text := fmt.Sprintf(`cluster = "test"
node = { name = "www%d", address = "10.58.4.%[1]d:80", state_dir = "{dir}/%[1]d" }
gossip = { peers = ["10.58.4.1:4445", "10.58.4.2:4445"], accept = ["10.58.4.0/24"] }
[[listen]]
address = ":80"
`, n)
		must(os.WriteFile(file, []byte(strings.ReplaceAll(text+role, "{dir}", dir)), 0o600))
		p := l.Host(n).Start(t, program, "run", "--config", file)
		t.Cleanup(func() { _ = p.Signal(syscall.SIGKILL) })
	}

	svn := func(args ...string) error {
		return run("svn", append(args, "--non-interactive", "--config-dir", dir+"/svn",
			"--trust-server-cert-failures=unknown-ca")...)
	}
	const edited, plain = "https://localhost/svn/edited", "https://localhost/svn/plain"
	lab.Eventually(t, 30*time.Second, func() error { return svn("info", edited) })
	must(svn("mkdir", "-m", "add", "--parents", edited+"/trunk/src"))
	must(svn("copy", "-m", "tag", edited+"/trunk", edited+"/tag"))
	must(svn("info", edited+"/tag/src"))
	must(svn("mkdir", "-m", "add", plain+"/trunk"))
	if err := svn("copy", "-m", "tag", plain+"/trunk", plain+"/tag"); !strings.Contains(fmt.Sprint(err), " 502 ") {
		t.Errorf("without the rule: got %v, want 502", err)
	}
}
