//go:build linux

package agent

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"backhand/gossip/gossiptest/lab"
)

// jobsLab runs mod_athena's deployment model 3, in which programs ask the Athena API where to
// run a job.
type jobsLab struct {
	*athenaLab
	starter *lab.Host // where jobs are started
	runner  string    // replaces ssh
}

func TestAthenaModelThreeJobsRunOnChosenServer(t *testing.T) {
	m := &jobsLab{athenaLab: newAthenaLab(t, 5)}
	m.starter = m.Host(5)
	p := m.startExample(m.Host(1), "model3.toml")
	m.runner = "BACKHAND_RUN=sh " + m.writeFile("runner.sh", m.runnerScript())
	t.Run("a job runs on the least busy member and is counted while it runs", m.testOneJob)
	t.Run("a farm has its own chain and may have no eligible member", m.testRenderFarm)
	t.Run("the documented commands", func(*testing.T) { m.runDocCommands(m.Host(1), "model3.md") })
	t.Run("a thousand concurrent queries are spread", m.testThousandJobs)
	t.Run("errors and unresponsive agents", m.testErrors)
	p.Stop(t)
	t.Run("the scripts send tokens", m.testTokens)
}

// runnerScript returns a shell script that stands in for ssh. The script runs the remote command
// directly on a lab host.
func (m *jobsLab) runnerScript() string {
	var b strings.Builder
	b.WriteString("host=$1; shift\ncase $host in\n")
	for i := 1; i <= 3; i++ {
		fmt.Fprintf(&b, "app0%d) exec ip netns exec %s \"$@\" ;;\n", i, m.Host(1+i).Namespace)
	}
	b.WriteString("esac\necho \"no host $host\" >&2; exit 255\n")
	return b.String()
}

// push reports a member's statistics with push.sh.
func (m *jobsLab) push(i int, stats string) {
	m.t.Helper()
	m.mustRunShell(m.Host(1+i), "sh push.sh "+stats, fmt.Sprintf("BACKHAND_NAME=app0%d", i))
}

// waitForChoice waits until a balance query for the farm returns the member named want.
func (m *jobsLab) waitForChoice(farm, want string) {
	m.t.Helper()
	m.eventually(func() error {
		out, _ := m.runShell(m.starter, "curl -gsS '"+m.apiURL+"/balance?"+farm+",explain' | grep -v '^#'")
		if !strings.HasPrefix(out, want) {
			return fmt.Errorf("%s would get %q, want %q", farm, out, want)
		}
		return nil
	})
}

func (m *jobsLab) testOneJob(t *testing.T) {
	m.push(1, "queue=7")
	m.push(2, "queue=2")
	m.push(3, "queue=9")
	m.eventually(func() error { // until the last push applies, app02 may be first by chance
		if out, _ := m.runShell(m.starter, "curl -gsS '"+m.apiURL+"/balance?jobs,explain'"); !strings.Contains(out, `stat("queue") 9`) {
			return fmt.Errorf("the explanation lacks the queue statistic:\n%s", out)
		}
		return nil
	})
	const nothing = "app01 0\napp02 0\napp03 0\n"
	underWay := `curl -gsS '` + m.apiURL + `/status/phys?Eg=jobs,f="%h%20%q"'`
	job := `ip -4 -o addr show dev eth0; ` + strings.ReplaceAll(underWay, `"`, `\"`)
	out := m.mustRunShell(m.starter, `sh job.sh jobs sh -c "`+job+`"`, m.runner)
	if !strings.Contains(out, "inet 10.58.4.3/24") {
		t.Errorf("the job did not run on app02, 10.58.4.3:\n%s", out)
	}
	if !strings.Contains(out, "app01 0\napp02 1\napp03 0\n") {
		t.Errorf("wrong outstanding counts during the job:\n%s", out)
	}
	if out := m.mustRunShell(m.starter, underWay); out != nothing {
		t.Errorf("wrong outstanding counts after the job:\n%s", out)
	}
	if _, code := m.runShell(m.starter, "sh job.sh jobs sh -c 'exit 7'", m.runner); code != 7 {
		t.Errorf("job.sh exited with %d, want the job's exit code 7", code)
	}
}

func (m *jobsLab) testRenderFarm(t *testing.T) {
	m.push(2, "gpu=0.95")
	m.push(3, "gpu=1")
	m.waitForChoice("render", "error:")
	out, code := m.runShell(m.starter, "sh job.sh render true", m.runner)
	if code != 75 || !strings.Contains(out, `job.sh: `+m.apiURL+`: error: no member of farm "render" is eligible`) {
		t.Errorf("with no eligible member, job.sh exited with %d, want 75:\n%s", code, out)
	}
	m.push(3, "gpu=0.2")
	m.waitForChoice("render", "app03\n")
	out = m.mustRunShell(m.starter, "sh job.sh render ip -4 -o addr show dev eth0", m.runner)
	if !strings.Contains(out, "inet 10.58.4.4/24") {
		t.Errorf("the job did not run on app03, 10.58.4.4:\n%s", out)
	}
	m.push(2, "gpu=0.1")
	m.waitForChoice("render", "app02\n")
	out = m.mustRunShell(m.starter, "curl -gsS '"+m.apiURL+"/balance?render;render;render'")
	if !strings.HasPrefix(out, "app02\napp03\nerror: no member of farm \"render\" is eligible") {
		t.Errorf("three concurrent queries for two cards: want app02, app03 and an error, got:\n%s", out)
	}
}

func (m *jobsLab) testThousandJobs(t *testing.T) {
	thousand := "for i in $(seq 1000); do echo 'url=" + m.apiURL + "/balance?jobs'; done | curl -sS --fail -K - | sort | uniq -c"
	ask := func() map[string]int {
		by, all := map[string]int{}, 0
		for line := range strings.Lines(m.mustRunShell(m.starter, thousand)) {
			var n int
			var name string
			if _, err := fmt.Sscan(line, &n, &name); err != nil {
				t.Fatalf("%q: %v", line, err)
			}
			by[name] = n
			all += n
		}
		if all != 1000 {
			t.Fatalf("got %d responses, want 1000: %v", all, by)
		}
		return by
	}
	for i := 1; i <= 3; i++ {
		// Give the members slightly different queue lengths. The agent counts the jobs that it
		// assigns, so all three members should still get a similar share.
		m.push(i, fmt.Sprintf("queue=%d", 3*i))
	}
	m.eventually(func() error {
		by := ask()
		if by["app01"] < 300 || by["app02"] < 300 || by["app03"] < 300 || len(by) != 3 {
			return fmt.Errorf("three similar members got %v, want at least 300 each", by)
		}
		return nil
	})
	m.push(2, "queue=5000")
	m.eventually(func() error {
		by := ask()
		if by["app01"] < 450 || by["app03"] < 450 || len(by) != 2 {
			return fmt.Errorf("with app02 busy, got %v, want at least 450 each for app01 and app03", by)
		}
		return nil
	})
}

func (m *jobsLab) testErrors(t *testing.T) {
	for _, c := range []struct {
		line, says string
		code       int
	}{
		{"sh job.sh jobs", "usage: job.sh FARM COMMAND...", 64},
		{"sh job.sh jbos true", "job.sh: " + m.apiURL + ": error: ", 75},
		{"BACKHAND_ENGINES='http://10.58.4.1:1/x " + m.apiURL + "' sh job.sh jobs true", "job.sh: http://10.58.4.1:1/x: no answer", 0},
		{"BACKHAND_NAME=app09 sh push.sh", "error: ", 1},
		{"BACKHAND_NAME=app01 sh push.sh queue=-1", "error: ", 1},
	} {
		if out, code := m.runShell(m.starter, c.line, m.runner); code != c.code || !strings.Contains(out, c.says) {
			t.Errorf("%s: exit code %d:\n%s\nwant %d with %q", c.line, code, out, c.code, c.says)
		}
	}
}

func (m *jobsLab) testTokens(t *testing.T) {
	secret := func(name, text string) string {
		path := m.writeFile(name, text)
		if err := os.Chmod(path, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	file := secret("own-tokens", "servers 0123456789abcdef-push update\nstarter 0123456789abcdef-jobs balance\n")
	m.startExample(m.Host(1), "model3.toml", "/etc/backhand/tokens", file)
	server := secret("server.curl", "header = \"Authorization: Bearer 0123456789abcdef-push\"\n")
	starter := secret("starter.curl", "header = \"Authorization: Bearer 0123456789abcdef-jobs\"\n")
	for _, c := range []struct {
		line, curl string
		code       int
	}{
		{"BACKHAND_NAME=app01 sh push.sh queue=1", "", 1},
		{"BACKHAND_NAME=app01 sh push.sh queue=1", starter, 1},
		{"BACKHAND_NAME=app01 sh push.sh queue=1", server, 0},
		{"BACKHAND_RUN=echo sh job.sh jobs true", "", 75},
		{"BACKHAND_RUN=echo sh job.sh jobs true", server, 75},
		{"BACKHAND_RUN=echo sh job.sh jobs true", starter, 0},
	} {
		out, code := m.runShell(m.starter, c.line, "BACKHAND_CURL="+c.curl, "CURL_HOME=/")
		if code != c.code || strings.Contains(out, "error:") != (code != 0) {
			t.Errorf("%s, with the token in %q: exit code %d, want %d:\n%s", c.line, c.curl, code, c.code, out)
		}
	}
}
