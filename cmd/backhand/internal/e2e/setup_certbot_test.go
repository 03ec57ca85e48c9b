//go:build long

package e2e

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
	"backhand/status"
)

var scratchHostEnv = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root", "APACHE_STARTED_BY_SYSTEMD=true"}

// scratchHost is a lab host with its own processes, and an overlay of this machine's files.
type scratchHost struct {
	*lab.Host
	t            *testing.T
	name, server string
	init         *lab.Process // nil with systemd
	pid          int          // of its first process
}

func startScratchHost(t *testing.T, h *lab.Host, name, server string) *scratchHost {
	cmd := exec.Command("nsenter", "--net=/run/netns/"+h.Namespace, "sh", "testdata/host/enter.sh", t.TempDir(), "stay.sh")
	cmd.Env = append([]string{"BRING=" + agenttest.BuildAgent(t), "NAME=" + name, "IN_LAB=1"}, scratchHostEnv...)
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWPID | syscall.CLONE_NEWIPC | syscall.CLONE_NEWUTS, Unshareflags: syscall.CLONE_NEWNS,
	}
	first := lab.Start(t, cmd)
	s := &scratchHost{h, t, name, server, first, first.Pid()}
	if err := first.WaitFor(t.Context(), "host is up\n"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			out, _ := s.tryRun("tail -n 30 /tmp/agent.log /var/log/"+server+"/error.log", "")
			t.Logf("%s:\n%s", name, out)
		}
	})
	return s
}

func (h *scratchHost) tryRun(script, input string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "nsenter", "-t", strconv.Itoa(h.pid), "-m", "-u", "-i", "-n", "-p", "-r", "-w",
		"bash", "-ec", script)
	cmd.Env, cmd.Stdin, cmd.WaitDelay = scratchHostEnv, strings.NewReader(input), 10*time.Second
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s# %s: %w\n%s", h.name, script, err, out)
	}
	return string(out), err
}

func (h *scratchHost) run(script string) string {
	h.t.Helper()
	out, err := h.tryRun(script, "")
	if err != nil {
		h.t.Fatal(err)
	}
	return out
}

// expectUnchanged runs a command that must fail with the message, and leave /etc as it was.
func (h *scratchHost) expectUnchanged(command, input, message string) {
	h.t.Helper()
	checksums := fmt.Sprintf("find /etc/{%s,letsencrypt,backhand} -type f -exec md5sum {} + 2>/dev/null | sort", h.server)
	before := h.run(checksums)
	if out, err := h.tryRun(command, input); err == nil || !strings.Contains(out, message) {
		h.t.Fatalf("%s# %s: %v, want a failure with %q:\n%s", h.name, command, err, message, out)
	}
	if after := h.run(checksums); after != before {
		h.t.Fatalf("%s# %s changed files from\n%s\nto\n%s", h.name, command, before, after)
	}
}

// certbotLab has two web servers, and a client on the same host as the CA.
type certbotLab struct {
	*lab.Lab
	t          *testing.T
	www1, www2 *scratchHost
	client     *lab.Host
	caDir      string
	roots      *x509.CertPool
}

func newCertbotLab(t *testing.T) *certbotLab {
	l := &certbotLab{Lab: lab.New(t, 4), t: t, caDir: t.TempDir(), roots: x509.NewCertPool()}
	l.client = l.Host(3)
	_, roots := l.startPebble()
	l.www1, l.www2 = startScratchHost(t, l.Host(1), "www1", "nginx"), startScratchHost(t, l.Host(2), "www2", "apache2")
	sites, err := os.ReadFile("testdata/host/sites.sh")
	l.must(err)
	l.onBothHosts(func(h *scratchHost) error {
		_, err := h.tryRun(fmt.Sprintf("set -- %s %v\n%s", h.server, l.client.Addr, sites), string(roots))
		return err
	})
	// Both hosts need certificates for both sites, so point each site's name at each host in turn.
	// certbot uses the web server's plugin for the site www, and the webroot method for shop.
	for _, siteOf := range []map[*scratchHost]string{{l.www1: "www", l.www2: "shop"}, {l.www1: "shop", l.www2: "www"}} {
		for h, site := range siteOf {
			l.setDNS(site, h.Addr.String())
		}
		l.onBothHosts(func(h *scratchHost) error {
			plugin := strings.TrimSuffix(h.server, "2")
			authenticator := map[string]string{"www": plugin, "shop": "webroot -w /var/www/shop"}[siteOf[h]]
			_, err := h.tryRun(fmt.Sprintf("certbot run -i %s -a %s --redirect -d %s.example.com", plugin, authenticator, siteOf[h]), "")
			return err
		})
	}
	return l
}

// startPebble runs the CA on the client's host, and returns the certificates to trust.
func (l *certbotLab) startPebble() (*lab.Process, []byte) {
	self, err := os.Executable()
	l.must(err)
	pebble := l.client.Start(l.t, "env", "-i", pebbleDirVariable+"="+l.caDir,
		"PEBBLE_VA_NOSLEEP=1", "PEBBLE_WFE_NONCEREJECT=0", "PEBBLE_AUTHZREUSE=0", self)
	l.must(pebble.WaitFor(l.t.Context(), "pebble is up"))
	roots, err := os.ReadFile(filepath.Join(l.caDir, "roots.pem"))
	l.must(err)
	l.roots.AppendCertsFromPEM(roots)
	return pebble, roots
}

func (l *certbotLab) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

func (l *certbotLab) setDNS(site, address string) {
	l.must(os.WriteFile(filepath.Join(l.caDir, site+".example.com"), []byte(address), 0o644))
}

func (l *certbotLab) onBothHosts(f func(*scratchHost) error) {
	l.t.Helper()
	first := make(chan error)
	go func() { first <- f(l.www1) }()
	err := f(l.www2)
	l.must(<-first)
	l.must(err)
}

// guideCommand is a command from contrib/docs/migrating.md, with the host that runs it.
type guideCommand struct {
	host          *scratchHost
	script, input string
}

var sshCommand = regexp.MustCompile(`^ssh root@(\w+) (.*) < (\S+)$`)

// guideCommands returns the commands in a numbered section of contrib/docs/migrating.md. It turns
// an ssh command into a command that runs directly on the target host.
func (l *certbotLab) guideCommands(section int) (commands []guideCommand) {
	l.t.Helper()
	page, err := os.ReadFile(repository + "/contrib/docs/migrating.md")
	l.must(err)
	block := regexp.MustCompile(fmt.Sprintf("(?s)\n### %d\\. .*?```console\n(.*?)\n```", section)).FindSubmatch(page)
	if block == nil {
		l.t.Fatalf("section %d of the guide has no commands", section)
	}
	hosts := map[string]*scratchHost{"www1": l.www1, "www2": l.www2}
	for line := range strings.SplitSeq(strings.ReplaceAll(string(block[1]), "\\\n", ""), "\n") {
		name, script, _ := strings.Cut(line, "# ")
		c := guideCommand{hosts[name], script, ""}
		if ssh := sshCommand.FindStringSubmatch(script); ssh != nil {
			c = guideCommand{hosts[ssh[1]], ssh[2], c.host.run("cat " + ssh[3])}
		}
		commands = append(commands, c)
	}
	return commands
}

func (l *certbotLab) followGuide(section int) (output string) {
	l.t.Helper()
	for _, c := range l.guideCommands(section) {
		out, err := c.host.tryRun(c.script, c.input)
		l.must(err)
		output += out
	}
	for _, unwanted := range []string{"FAIL", "warning", "PRIVATE KEY"} {
		if strings.Contains(output, unwanted) {
			l.t.Errorf("section %d of the guide prints %s:\n%s", section, unwanted, output)
		}
	}
	return output
}

// get requests a URL at an address on a new connection. It returns the status with the Location or
// the body, and the server's certificate.
func (l *certbotLab) get(address, url string, timeout time.Duration) (string, *x509.Certificate) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	transport := &http.Transport{
		DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: l.roots},
		DialContext: func(_ context.Context, network, hostPort string) (net.Conn, error) {
			_, port, _ := net.SplitHostPort(hostPort)
			return l.client.Dial(ctx, network, net.JoinHostPort(address, port))
		},
	}
	req, _ := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	res, err := transport.RoundTrip(req)
	if err != nil {
		return err.Error(), nil
	}
	defer res.Body.Close()
	text, _ := io.ReadAll(res.Body)
	if location := res.Header.Get("Location"); location != "" {
		text = []byte(location)
	}
	var certificate *x509.Certificate
	if res.TLS != nil {
		certificate = res.TLS.PeerCertificates[0]
	}
	return fmt.Sprintf("%d %s", res.StatusCode, text), certificate
}

const polledURL = "https://www.example.com/"

// siteResponses maps URLs to their expected responses. They apply both to each web server before
// "backhand setup" runs, and to the cluster afterwards.
var siteResponses = map[string]string{
	polledURL:                      "200 www https=on www.example.com 443 10.58.4.3",
	"https://shop.example.com/":    "200 shop https=on shop.example.com 443 10.58.4.3",
	"http://plain.example.com/":    "200 plain https=off plain.example.com 80 10.58.4.3",
	"http://www.example.com/a?b":   "301 https://www.example.com/a?b",
	"http://shop.example.com/":     "301 https://shop.example.com/",
	"https://shop.example.com/dir": "301 https://shop.example.com/dir/",
	"http://plain.example.com/dir": "301 http://plain.example.com/dir/",
}

func (l *certbotLab) expectSites(addresses ...string) {
	l.t.Helper()
	for _, address := range addresses {
		for url, want := range siteResponses {
			lab.Eventually(l.t, time.Minute, func() error {
				if got, _ := l.get(address, url, 10*time.Second); got != want {
					return fmt.Errorf("%s at %s: %q, want %q", url, address, got, want)
				}
				return nil
			})
		}
	}
}

// step runs the function do while polling the given addresses, and keeps polling until all sites
// respond at them. It logs the longest time without a correct response.
func (l *certbotLab) step(name string, addresses []string, do func()) {
	l.t.Helper()
	var (
		wg               sync.WaitGroup
		mu               sync.Mutex
		longest          time.Duration
		requests, failed int
	)
	ctx, cancel := context.WithCancel(context.Background())
	began := time.Now()
	defer func() {
		cancel()
		wg.Wait()
		l.t.Logf("%s (%.0f s): longest outage %v; %d of %d requests failed", name,
			time.Since(began).Seconds(), longest.Round(10*time.Millisecond), failed, requests)
	}()
	for _, address := range addresses {
		lastSuccess := began
		poll := func() {
			got, _ := l.get(address, polledURL, time.Second)
			mu.Lock()
			defer mu.Unlock()
			requests++
			if got != siteResponses[polledURL] {
				failed++
				return
			}
			longest, lastSuccess = max(longest, time.Since(lastSuccess)), time.Now()
		}
		wg.Go(func() {
			for tick := time.Tick(100 * time.Millisecond); ctx.Err() == nil; <-tick {
				wg.Go(poll)
			}
			wg.Go(poll)
		})
	}
	do()
	l.expectSites(addresses...)
}

// followCertbotGuide follows contrib/docs/migrating.md to turn two web servers with certbot
// certificates into a cluster. It polls every 0.1 s, so it cannot detect shorter outages.
func followCertbotGuide(t *testing.T) {
	lab.Need(t, "certbot", "certbot-nginx", "certbot-apache", "php", "php-fpm")
	l := newCertbotLab(t)
	own, shared := []string{l.www1.Addr.String(), l.www2.Addr.String()}, []string{sharedV4}
	l.expectSites(own...)

	l.step("refusals and a rollback on nginx", own[:1], l.refuseFirstHost)
	l.step("set up nginx", own[:1], func() { l.followGuide(1) })
	l.step("refusals and a rollback on Apache", own, l.refuseSecondHost)
	l.step("set up Apache", own, func() { l.followGuide(2) })
	l.expectSites(shared...)
	l.step("change DNS", shared, func() {
		lab.Eventually(t, time.Minute, func() error {
			_, err := l.www1.tryRun("backhand addresses --list | grep 'standby: www'", "")
			return err
		})
		l.followGuide(3)
		l.setDNS("www", sharedV4)
		l.setDNS("shop", sharedV4)
	})
	l.step("drain each host from the other", shared, l.drainInTurn)
	l.step("renew the certificates", shared, l.renew)
	l.step("lose the holder of the address", shared, func() {
		holder := l.www1
		if !strings.Contains(holder.run("ip addr"), sharedV4) {
			holder = l.www2
		}
		l.Cut(holder.Number)
		l.must(holder.init.Signal(syscall.SIGKILL))
	})
}

func (l *certbotLab) refuseFirstHost() {
	h, move := l.www1, l.guideCommands(1)[1].script
	h.expectUnchanged("backhand setup --origin 8080", "", "add --move")
	h.expectUnchanged("backhand setup --balancer --start", "", "serves HTTPS and cannot be moved")
	h.expectUnchanged("backhand setup --origin 80 --port 81", "", "redirects http://shop.example.com/ to HTTPS")
	h.expectUnchanged("backhand keygen | "+move+" --keys -", "", "no other host of the cluster was found")
	h.expectUnchanged("export SSL_CERT_FILE=/dev/null SSL_CERT_DIR=/nonexistent; "+move, "", "a certificate that this host trusts")
	h.expectUnchanged(`python3 -c 'import fcntl, subprocess, sys
f = open("/etc/letsencrypt/.certbot.lock", "w"); fcntl.lockf(f, fcntl.LOCK_EX)
sys.exit(subprocess.call(sys.argv[1:]))' `+move+" || { rm /etc/letsencrypt/.certbot.lock; false; }", "", "certbot is running")
	l.failLastStep(guideCommand{h, move, ""})
}

func (l *certbotLab) failLastStep(move guideCommand) {
	move.host.run("echo 'reload backhand.service' >/tmp/fail")
	move.host.expectUnchanged(move.script, move.input, "all changes were rolled back")
	move.host.run("rm /tmp/fail")
}

func (l *certbotLab) refuseSecondHost() {
	h, move := l.www2, l.guideCommands(2)[0]
	balancer := startScratchHost(l.t, l.Host(4), "lb1", "nginx")
	balancer.expectUnchanged("backhand setup --balancer --start --keys - --shared "+sharedV4, move.input, "this host has no certificates")
	// Setup must also fail with --peer, because www1 does not list this host as a peer and so sends
	// it no beats.
	balancer.expectUnchanged("backhand setup --balancer --start --keys - --peer "+l.www1.Addr.String(), move.input, "this host has no certificates")

	h.run("mv /var/www/shop/index.php /tmp; chmod 700 /var/www/shop")
	h.expectUnchanged(move.script, move.input, "https://shop.example.com/ responds with 200, want 403")
	h.run("mv /tmp/index.php /var/www/shop; chmod 755 /var/www/shop")

	h.run("mv /etc/apache2/sites-enabled/shop-le-ssl.conf /tmp")
	h.expectUnchanged(move.script, move.input, "it has a certificate for shop.example.com")
	h.run("mv /tmp/shop-le-ssl.conf /etc/apache2/sites-enabled")

	l.failLastStep(move)
}

// drainInTurn drains each web server in turn, using the example in deploying.md, and checks
// that the other one serves the requests.
func (l *certbotLab) drainInTurn() {
	example := strings.Split(manualBlock(l.t, "deploying.md#Draining a host", "sh"), "\n")
	for remaining, drained := range map[*scratchHost]*scratchHost{l.www1: l.www2, l.www2: l.www1} {
		remaining.run(strings.ReplaceAll(example[0], "www3", drained.name))
		l.expectSites(sharedV4)
		l.get(sharedV4, polledURL+"?logged", 10*time.Second)
		lab.Eventually(l.t, time.Minute, func() error {
			_, err := remaining.tryRun("grep '^10.58.4.3 .*logged' /var/log/"+remaining.server+"/access.log", "")
			return err
		})
		remaining.run(strings.ReplaceAll(example[1], "www3", drained.name))
		for _, h := range []*scratchHost{remaining, drained} {
			lab.Eventually(l.t, time.Minute, func() error {
				var view status.View
				l.must(json.Unmarshal([]byte(h.run("backhand status --json")), &view))
				if slices.ContainsFunc(view.Rows, func(r status.Row) bool { return r.Farm != "" && !r.Candidate }) {
					return fmt.Errorf("%s does not use all members: %v", h.name, view.States)
				}
				return nil
			})
		}
	}
}

func (l *certbotLab) renew() {
	commands := l.guideCommands(4)
	l.onBothHosts(func(h *scratchHost) error {
		script := "certbot renew --force-renewal"
		for _, c := range commands {
			if c.host == h {
				script = c.script + "\n" + script
			}
		}
		_, err := h.tryRun(script, "")
		return err
	})
	for _, h := range []*scratchHost{l.www1, l.www2} {
		for _, name := range []string{"www.example.com", "shop.example.com"} {
			renewed, _ := pem.Decode([]byte(h.run("cat /etc/letsencrypt/archive/" + name + "/cert2.pem")))
			lab.Eventually(l.t, time.Minute, func() error {
				got, served := l.get(h.Addr.String(), "https://"+name+"/", 10*time.Second)
				if served == nil || string(served.Raw) != string(renewed.Bytes) {
					return fmt.Errorf("%s does not serve its renewed certificate for %s: %s", h.name, name, got)
				}
				return nil
			})
		}
		h.run(`rm /etc/backhand/certificates/shop.example.com.pem
			/etc/letsencrypt/renewal-hooks/deploy/backhand shop.example.com # as for a new site
			backhand check --strict`)
	}
}
