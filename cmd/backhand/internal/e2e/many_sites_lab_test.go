//go:build long && linux && chromium

package e2e

import (
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"backhand/agent/agenttest"
	"backhand/agent/control"
	"backhand/gossip/gossiptest/lab"
)

const manySitesFront = `cluster = "web"
include = ["conf.d/*.toml"]
[node]
name = "front%[1]d"
address = "10.58.4.%[1]d:8080"
state_dir = "%[2]s/%[1]d"
[gossip]
send = ["239.255.221.20:4445,1"]
accept = ["10.58.4.0/24"]
interval = "400ms"
keys = "%[2]s/keys"
[[listen]]
address = ":8080"
[[listen]]
address = ":443"
certificates = ["auto"]
http3 = true
strict_sni = true
`

const manySitesFile = `[[route]]
host = "site%[1]d.example.com"
farm = "site%[1]d"
request_headers = { X-Site = "%[1]d-%[2]s" }
[[farm]]
name = "site%[1]d"
member = [{ name = "app", url = "http://10.58.4.3:8080" }]
`

// manySitesLoad is a browser script that sends POSTs to all sites on both fronts in a loop.
// The origin responds with the site's header and the request body. window.served counts the
// requests that used the expected protocol.
const manySitesLoad = `
window.served = 0, window.failure = "";
new PerformanceObserver(list => list.getEntries().filter(e => e.initiatorType == "fetch").forEach(e => {
	if (e.nextHopProtocol == %[2]q) served++; else failure ||= e.name + " used " + e.nextHopProtocol;
})).observe({type: "resource"});
(async () => {
	for (let i = 0; i < 100000; i++) {
		const site = 1 + i %% %[1]d, url = "https://site" + site + ".example.com:" + (8441 + Math.floor(i / %[1]d) %% 2);
		const res = await fetch(url, {method: "POST", body: "order" + i}).catch(e => { throw url + ": " + e; });
		const text = await res.text(), [, release] = text.match("^" + site + "-(\\w+) order" + i + "$") ?? [];
		if (!release) throw url + ": " + res.status + " " + text;
		window.release = release;
		await new Promise(resolve => setTimeout(resolve, 25));
	}
})().catch(e => failure = String(e));
""`

// Two fronts serve thirty per-site files under one wildcard certificate to three browsers,
// one for each HTTP version. No request may fail in a reload, a renewal or an upgrade.
func TestManySitesUnderOneWildcard(t *testing.T) {
	lab.Need(t, "root", "ip", "nft", "knot", "chromium")
	const numSites = 30
	program, dir, l := agenttest.BuildAgent(t), t.TempDir(), lab.New(t, 4)
	fronts, clientHost := []*lab.Host{l.Host(1), l.Host(2)}, l.Host(4)
	ca := startWildcardCA(t, clientHost)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	run := func(args ...string) []byte {
		t.Helper()
		out, err := exec.Command(program, args...).Output()
		if e, ok := errors.AsType[*exec.ExitError](err); ok {
			t.Fatalf("%s: %v: %s%s", args, err, out, e.Stderr)
		}
		must(err)
		return out
	}
	writeSites := func(release string) {
		for site := 1; site <= numSites; site++ {
			must(os.WriteFile(fmt.Sprintf("%s/conf.d/site%d.toml", dir, site), fmt.Appendf(nil, manySitesFile, site, release), 0o600))
		}
	}

	origin := &httptest.Server{Config: &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		w.Header().Set("Timing-Allow-Origin", "*")
		w.Header().Set("Access-Control-Allow-Origin", "*")
		fmt.Fprintf(w, "%s %s", r.Header.Get("X-Site"), body)
	})}}
	var err error
	origin.Listener, err = l.Host(3).Listen(t.Context(), "tcp", "10.58.4.3:8080")
	must(err)
	origin.Start()
	t.Cleanup(origin.Close)

	run("keygen", dir+"/keys")
	must(os.Mkdir(dir+"/conf.d", 0o700))
	writeSites("old")
	setup := browserSetup{trust: []*x509.Certificate{ca.issuer}, hosts: map[string]string{}}
	var stateDirs, origins []string
	for i, host := range fronts {
		state, port := fmt.Sprint(dir, "/", i+1), 8441+i
		must(os.WriteFile(state+".toml", []byte(fmt.Sprintf(manySitesFront, i+1, dir)+ca.acmeTable()+ca.dnsTable(true)), 0o600))
		host.Start(t, program, "run", "--config", state+".toml")
		stateDirs = append(stateDirs, state)
		setup.hosts[fmt.Sprint("*.example.com:", port)] = host.Addr.String() + ":443"
		for site := 1; site <= numSites; site++ {
			origins = append(origins, fmt.Sprintf("site%d.example.com:%d", site, port))
		}
	}
	browsers := map[string]browser{
		"http/1.1": setup.startOn(t, clientHost, 9221, "--disable-quic", "--disable-http2"),
		"h2":       setup.startOn(t, clientHost, 9222, "--disable-quic"),
	}
	setup.quic = origins
	browsers["h3"] = setup.startOn(t, clientHost, 9223)
	first := ca.waitForCertificate("site1.example.com", nil, fronts...)
	for protocol, b := range browsers {
		b.open("https://" + origins[0])
		b.eval(fmt.Sprintf(manySitesLoad, numSites, protocol))
	}
	awaitRound := func(after, release string) {
		t.Helper()
		for _, b := range browsers {
			b.eval(`window.served = 0, ""`)
		}
		for protocol, b := range browsers {
			lab.Eventually(t, 2*time.Minute, func() error {
				switch got := b.eval(fmt.Sprintf(`failure || (served > %d ? release : "")`, len(origins)+5)); got {
				case "":
					return fmt.Errorf("%s after %s: too few requests", protocol, after)
				case release:
				default:
					t.Fatalf("%s after %s: %s", protocol, after, got)
				}
				return nil
			})
		}
	}
	awaitRound("the start", "old")

	writeSites("new")
	for _, state := range stateDirs {
		run("reload", "--state-dir", state)
	}
	awaitRound("the reload", "new")

	ca.renew(first)
	renewed := ca.waitForCertificate("site1.example.com", first, fronts...)
	awaitRound("the renewal", "new")

	for _, state := range stateDirs {
		var done control.Upgraded
		must(json.Unmarshal(run("upgrade", "--json", "--state-dir", state), &done))
		t.Cleanup(func() { _ = syscall.Kill(done.PID, syscall.SIGKILL) })
		lab.Eventually(t, time.Minute, func() error {
			if !hasEnded(done.OldPID) {
				return errors.New("the old process is still running")
			}
			return nil
		})
	}
	awaitRound("the upgrade", "new")

	if n := ca.issued.Load(); n != 2 || !ca.waitForCertificate("site30.example.com", nil, fronts...).Equal(renewed) {
		t.Errorf("the CA has issued %d certificates, want one for all sites and its renewal", n)
	}
	if _, err := ca.fetchCertificate("example.org", fronts[0]); err == nil {
		t.Error("strict_sni admitted an unknown name")
	}
}
