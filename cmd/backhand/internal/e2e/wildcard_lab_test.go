//go:build long && linux

package e2e

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
)

const wildcardFront = `cluster = "web"
[node]
name = "front%[1]d"
address = "10.58.4.%[1]d:8080"
state_dir = "%[2]s/%[1]d"
[gossip]
send = ["239.255.221.20:4445,1"]
accept = ["10.58.4.0/24"]
interval = "400ms"
keys = "%[2]s/keys"
[[route]]
host = [%[3]s]
answer = 204
[[listen]]
address = ":8080"
[[listen]]
address = ":443"
certificates = ["auto"]
`

// The test orders a wildcard certificate in a mixed cluster. Host 1 has the lowest node ID but no
// DNS credentials. Host 2 has the credentials, and host 3 runs the previous release, without
// [acme.dns].
func TestWildcardCertificateWithKnot(t *testing.T) {
	lab.Need(t, "root", "ip", "nft", "knot")
	program, released, dir := agenttest.BuildAgent(t), agenttest.BuildPrevious(t), t.TempDir()
	l := lab.New(t, 4)
	ca := startWildcardCA(t, l.Host(4))
	run := func(args ...string) string {
		t.Helper()
		out, err := exec.Command(program, args...).CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v: %s", args, err, out)
		}
		return string(out)
	}
	run("keygen", dir+"/keys")
	start := func(i int, program, hosts, dnsTable string) *lab.Process {
		t.Helper()
		state, text := fmt.Sprint(dir, "/", i), fmt.Sprintf(wildcardFront, i, dir, hosts)+ca.acmeTable()+dnsTable
		if err := errors.Join(os.MkdirAll(state, 0o700), os.WriteFile(state+"/id", []byte(node.ID{byte(i)}.String()), 0o600),
			os.WriteFile(state+".toml", []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
		return l.Host(i).Start(t, program, "run", "--config", state+".toml")
	}
	wantIssued := func(when string, want int32) {
		t.Helper()
		if got, records := ca.issued.Load(), ca.challengeRecords(); got != want || len(records) > 0 {
			t.Fatalf("%s: %d certificates and the records %v, want %d and none", when, got, records, want)
		}
	}
	const sites = `"example.com", "a.example.com", "b.example.com"`
	fronts := []*lab.Host{l.Host(1), l.Host(2)}
	receiver := start(1, program, sites, ca.dnsTable(false))

	// Make the first process on host 2 wait after adding its challenge record, so that the test can
	// kill it at that point.
	orderer := start(2, program, sites, ca.dnsTable(true)+"propagation_delay = '1h'\n")
	lab.Eventually(t, time.Minute, func() error {
		if len(ca.challengeRecords()) == 0 {
			return errors.New("no challenge record")
		}
		return nil
	})
	if err := orderer.Signal(syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	<-orderer.Done()
	output := orderer.Output()
	orderer = start(2, program, sites, ca.dnsTable(true))
	apex := ca.waitForCertificate("example.com", nil, fronts...)
	first := ca.waitForCertificate("a.example.com", nil, fronts...)
	if !ca.waitForCertificate("b.example.com", nil, fronts...).Equal(first) {
		t.Error("two sites have different certificates")
	}
	wantIssued("after the first orders", 2)

	old := start(3, released, `"example.com", "*.example.com"`, "")
	ca.renew(first)
	ca.waitForCertificate("a.example.com", first, fronts...)
	if !ca.waitForCertificate("example.com", nil, l.Host(3)).Equal(apex) {
		t.Error("the released agent has its own certificate")
	}
	wantIssued("after the renewal", 3)
	if log := old.Output(); strings.Contains(log, "unusable") || strings.Contains(log, "ordering a") {
		t.Errorf("the released agent was disturbed:\n%s", log)
	}

	for _, i := range []string{"/1", "/2"} {
		output += run("status", "--json", "--state-dir", dir+i) + run("events", "--state-dir", dir+i)
	}
	checked, _ := l.Host(2).Command(t.Context(), program, "check", "--config", dir+"/2.toml").CombinedOutput()
	output += string(checked) + orderer.Output() + receiver.Output()
	_ = filepath.WalkDir(dir, func(file string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			text, _ := os.ReadFile(file)
			output += string(text)
		}
		return nil
	})
	if strings.Contains(output, wildcardTSIGKey[:20]) || strings.Contains(output, "the TSIG key of") {
		t.Error("the output or the state of an agent has the TSIG key")
	}
}
