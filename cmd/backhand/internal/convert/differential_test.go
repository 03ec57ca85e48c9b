package convert

import (
	"flag"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
)

var (
	firstSeed = flag.Uint64("first-seed", 1, "first seed of the generated configurations")
	seeds     = flag.Uint64("seeds", 20, "number of generated configurations for each program")
)

const requestsPerSeed = 150

// programCommand returns the command that runs a program in the foreground, in one process. The
// configuration file is its last argument.
func programCommand(program, dir string) []string {
	switch program {
	case "nginx":
		return []string{"nginx", "-p", dir, "-e", os.DevNull, "-g", "master_process off;", "-c"}
	case "haproxy":
		return []string{"haproxy", "-n", "100", "-db", "-f"}
	}
	command := []string{"apache2", "-X", "-d", dir, "-C", "User nobody", "-C", "Group nogroup", "-C", "DefaultRuntimeDir " + dir}
	for module := range strings.FieldsSeq("mpm_event authz_core authz_host access_compat alias headers " +
		"rewrite proxy proxy_http proxy_wstunnel proxy_balancer slotmem_shm lbmethod_byrequests") {
		command = append(command, "-C", fmt.Sprintf("LoadModule %s_module /usr/lib/apache2/modules/mod_%[1]s.so", module))
	}
	return append(command, "-f")
}

// The test generates random configurations, and runs each in the original server on host 1 and,
// converted, in the agent on host 4. Every request must get the same status, backend and path from
// both, unless the converter reported the difference. The agent must never serve a request that the
// original server denies.
func TestGeneratedConfigsBehaveLikeOriginalServers(t *testing.T) {
	lab.Need(t, "root", "ip", "nft", "nginx", "haproxy", "apache2")
	agent, l := agenttest.BuildAgent(t), lab.New(t, 4)
	for port := 9001; port <= 9004; port++ {
		startEchoServer(t, l.Host(1), port)
		startEchoServer(t, l.Host(4), port)
	}
	for _, p := range []struct {
		name     string
		generate func(generator) string
	}{{"nginx", generator.nginx}, {"apache", generator.apache}, {"haproxy", generator.haproxy}} {
		ran, exact := 0, 0
		for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
			t.Run(fmt.Sprint(p.name, "/", seed), func(t *testing.T) {
				g := newGenerator(seed)
				ran++
				if compareWithProgram(t, l, agent, p.name, p.generate(g), g) {
					exact++
				}
			})
		}
		t.Logf("%s: %d of %d configurations converted exactly", p.name, exact, ran)
		if ran >= 20 && exact*2 <= ran {
			t.Errorf("%s: only %d of %d configurations converted exactly, want most", p.name, exact, ran)
		}
	}
}

// compareWithProgram converts a configuration, and compares the agent's responses with those of the
// original server. It reports whether the conversion was exact, with no blocked routes and no
// reported differences.
func compareWithProgram(t *testing.T, l *lab.Lab, agent, program, text string, g generator) bool {
	dir := t.TempDir()
	result, err := Convert(dir+"/source", []byte(text), Options{Format: program})
	if err != nil {
		t.Fatalf("%v in\n%s", err, text)
	}
	write(t, dir+"/source", text)
	write(t, dir+"/backhand.toml", result.TOML+"[node]\nstate_dir = "+tomlString(dir))
	command := programCommand(program, dir)
	defer func() {
		if t.Failed() {
			t.Logf("source:\n%s\nresult:\n%s", text, result.TOML)
		}
	}()
	processes := map[string]*lab.Process{
		"10.58.4.1": l.Host(1).Start(t, command[0], append(command[1:], dir+"/source")...),
		"10.58.4.4": l.Host(4).Start(t, agent, "run", "--config", dir+"/backhand.toml"),
	}
	defer func() {
		for _, p := range processes {
			_ = p.Signal(syscall.SIGKILL)
			<-p.Done()
		}
	}()
	for address, p := range processes {
		lab.Eventually(t, time.Minute, func() error {
			if p.ExitCode() >= 0 {
				t.Fatalf("%v has exited", p)
			}
			for _, port := range []string{":80", ":81"} {
				conn, err := l.Host(2).Dial(t.Context(), "tcp", address+port)
				if err != nil {
					return err
				}
				conn.Close()
			}
			return nil
		})
	}
	clients := []*http.Client{l.Host(2).HTTPClient(t), l.Host(3).HTTPClient(t)}
	reported := slices.DeleteFunc(result.Remarks, func(r Remark) bool {
		return (r.Kind != NotConverted && r.Kind != Approximated) || strings.Contains(r.Text+r.Reason, "geo $inside")
	})
	for _, r := range reported {
		t.Logf("%s: %v", r.Heading(), r)
	}
	exact, failures := len(reported) == 0, 0
	for i := 0; i < requestsPerSeed && failures < 3; i++ {
		request, port := g.request(), g.pick("", ":81")
		want := fetchSummary(clients[i%2], "10.58.4.1"+port, request)
		got := fetchSummary(clients[i%2], "10.58.4.4"+port, request)
		// nginx turns a relative redirect into an absolute one. Undo that for the comparison.
		want = strings.Replace(want, " http://"+strings.Fields(request)[1]+port+"/", " /", 1)
		if got != want && !slices.ContainsFunc(reported, func(r Remark) bool { return explainsDifference(r, want, got) }) {
			t.Errorf("host %d%s, %s: got %q, and %s answers %q", 2+i%2, port, request, got, program, want)
			failures++
		}
	}
	return exact
}

// explainsDifference reports whether the converter's remark accounts for the difference between
// the agent's response (got) and the original server's response (want).
func explainsDifference(r Remark, want, got string) bool {
	served, wasServed := strings.HasPrefix(got, "200 900"), strings.HasPrefix(want, "200 900")
	about := func(words ...string) bool {
		return slices.ContainsFunc(words, func(w string) bool { return strings.Contains(r.Text+r.Reason, w) })
	}
	switch {
	case served && want >= "400":
		return false
	case r.ClosedScope != "":
		return got == "403 "
	case about("internal"):
		return got == "403 " && want == "404 "
	case about("get 403"):
		return got == "403 "
	case about("without the trailing slash"): // the same backend, and a path that differs only by slashes
		return strings.ReplaceAll(want, "/", "") == strings.ReplaceAll(got, "/", "")
	case about("-header", "RequestHeader"):
		return served && wasServed && want[:strings.LastIndex(want, "/")] == got[:strings.LastIndex(got, "/")]
	case r.Kind != NotConverted:
		return false
	case about("use_backend", "location ~"): // the request goes elsewhere
		return true
	}
	// If a rule that allows requests was not converted, a later rule may deny those requests.
	return !served && about("allow", "granted", "Allow")
}
