//go:build long && linux

package e2e

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/miekg/dns"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
)

const dnsFailoverHost = `cluster = "web"
[node]
name = "www{n}"
address = "192.0.2.{n}:80"
state_dir = "{dir}/{n}"
obey = ["drain", "undrain"]
[gossip]
peers = ["192.0.2.1:4445", "192.0.2.2:4445", "192.0.2.3:4445"]
accept = ["192.0.2.0/30"]
keys = "{dir}/keys"
tls = true
[[serve]]
farm = "web"
origin = "http://127.0.0.1:8080"
check = "/"
[[route]]
host = "example.com"
farm = "web"
[[listen]]
address = ":80"
redirect = "https"
[[listen]]
address = ":443"
certificates = ["auto"]
strict_sni = true
[dns_failover]
names = ["example.com"]
hosts = { www1 = "192.0.2.1", www2 = "192.0.2.2", www3 = "192.0.2.3" }
ttl = "3s"
provider = "rfc2136"
server = "192.0.2.4"
resolvers = ["192.0.2.5"]
key_name = "acme"
key_file = "{dir}/dns.key"
[notify]
url_file = "{dir}/notify.url"
format = "ntfy"
`

const unboundConfig = `server:
  interface: 192.0.2.5
  access-control: 192.0.2.0/24 allow
  username: ""
  chroot: ""
  pidfile: ""
  use-syslog: no
  do-ip6: no
  module-config: iterator
stub-zone:
  name: example.com
  stub-addr: 192.0.2.4
`

// dnsLab has three identical HTTPS hosts. Knot and the CA run on host 4, and Unbound, the
// webhook and the clients on host 5.
type dnsLab struct {
	*lab.Lab
	t        *testing.T
	program  string
	ca       *wildcardCA
	agents   map[int]*lab.Process
	messages chan string
}

func TestDNSFailover(t *testing.T) {
	lab.Need(t, "root", "ip", "nft", "curl", "knot", "unbound")
	t.Parallel()
	program := agenttest.BuildAgent(t)
	lab.Lock(t)
	runConcurrently(t, map[string]func(*testing.T){
		"faults":  func(t *testing.T) { startDNSLab(t, program).testFaults() },
		"reboots": func(t *testing.T) { startDNSLab(t, program).testReboots() },
	})
}

func startDNSLab(t *testing.T, program string) *dnsLab {
	l := &dnsLab{Lab: lab.NewOn(t, netip.MustParsePrefix("192.0.2.0/24"), 5), t: t, program: program, agents: map[int]*lab.Process{}}
	l.ca = startWildcardCA(t, l.Host(4), "@ 3 A 192.0.2.1", "@ 3 A 192.0.2.2", "@ 3 A 192.0.2.3")
	l.ca.write("unbound.conf", unboundConfig)
	l.Host(5).Start(t, "unbound", "-dc", l.ca.dir+"/unbound.conf")
	shellIn(t, l.ca.dir, program+" keygen keys")
	l.startWebhook()
	for i := 1; i <= 3; i++ {
		ln, err := l.Host(i).Listen(t.Context(), "tcp", "127.0.0.1:8080")
		if err != nil {
			t.Fatal(err)
		}
		origin := &http.Server{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})}
		go origin.Serve(ln)
		t.Cleanup(func() { origin.Close() })
		text := strings.NewReplacer("{n}", fmt.Sprint(i), "{dir}", l.ca.dir).Replace(dnsFailoverHost)
		l.ca.write(fmt.Sprint(i, ".toml"), text+l.ca.acmeTable()+l.ca.dnsTable(true))
		l.boot(i)
	}
	for _, name := range []string{"example.com", "a.example.com"} {
		l.ca.waitForCertificate(name, nil, l.Hosts()[:3]...)
	}
	l.waitForAddresses(5, time.Minute, "123")
	return l
}

func (l *dnsLab) startWebhook() {
	l.ca.write("notify.url", "http://192.0.2.5:8000/topic\n")
	ln, err := l.Host(5).Listen(l.t.Context(), "tcp", "192.0.2.5:8000")
	if err != nil {
		l.t.Fatal(err)
	}
	l.messages = make(chan string, 100)
	webhook := &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		l.messages <- r.Header.Get("Title") + "\n" + string(body)
	})}
	go webhook.Serve(ln)
	l.t.Cleanup(func() { webhook.Close() })
}

// expectMessage requires that the next message arrives within two minutes, and contains want.
func (l *dnsLab) expectMessage(want string) {
	l.t.Helper()
	began := time.Now()
	select {
	case got := <-l.messages:
		l.t.Logf("after %.0f s: %s", time.Since(began).Seconds(), got)
		if !strings.Contains(got, want) {
			l.t.Errorf("got the message %q, want %q", got, want)
		}
	case <-time.After(2 * time.Minute):
		l.t.Fatalf("no message with %q", want)
	}
}

func (l *dnsLab) expectNoMessage() {
	l.t.Helper()
	if len(l.messages) > 0 {
		l.t.Errorf("got the message %q", <-l.messages)
	}
}

func (l *dnsLab) configFile(i int) string { return fmt.Sprint(l.ca.dir, "/", i, ".toml") }

func (l *dnsLab) boot(i int) {
	l.Rejoin(i)
	l.agents[i] = l.Host(i).Start(l.t, l.program, "run", "--config", l.configFile(i))
}

// run runs a command on host i, which must succeed, print want and keep the TSIG key secret.
func (l *dnsLab) run(i int, command, want string) (string, error) {
	args := slices.Insert(strings.Fields(command), 1, "--config", l.configFile(i))
	out, err := l.Host(i).Command(l.t.Context(), l.program, args...).CombinedOutput()
	text := strings.Join(strings.Fields(string(out)), " ")
	if err != nil || !strings.Contains(text, want) || strings.Contains(text, wildcardTSIGKey[:20]) {
		return "", fmt.Errorf("www%d: %s: %v, want %q in:\n%s", i, command, err, want, out)
	}
	return text, nil
}

func (l *dnsLab) expect(i int, command, want string) string {
	l.t.Helper()
	out, err := l.run(i, command, want)
	if err != nil {
		l.t.Fatal(err)
	}
	return out
}

func (l *dnsLab) waitForOutput(i int, command, want string) {
	l.t.Helper()
	lab.Eventually(l.t, time.Minute, func() error {
		_, err := l.run(i, command, want)
		return err
	})
}

// lookUp asks the name server on host i, and returns the last digits of the addresses in order.
func (l *dnsLab) lookUp(ctx context.Context, i int) (string, error) {
	conn, err := l.Host(5).Dial(ctx, "udp", l.Host(i).Addr.String()+":53")
	if err != nil {
		return "", err
	}
	defer conn.Close()
	client := dns.Client{Timeout: 10 * time.Second}
	res, _, err := client.ExchangeWithConn(new(dns.Msg).SetQuestion("example.com.", dns.TypeA), &dns.Conn{Conn: conn})
	if err != nil {
		return "", err
	}
	var digits []byte
	for _, rr := range res.Answer {
		digits = append(digits, '0'+rr.(*dns.A).A.To4()[3])
	}
	slices.Sort(digits)
	if digits == nil {
		return "", errors.New("the name has no address")
	}
	return string(digits), nil
}

func (l *dnsLab) waitForAddresses(server int, within time.Duration, want string) {
	l.t.Helper()
	began := time.Now()
	lab.Eventually(l.t, within, func() error {
		if got, err := l.lookUp(l.t.Context(), server); got != want {
			return fmt.Errorf("host %d returns the addresses %q (%v), want %q", server, got, err, want)
		}
		return nil
	})
	l.t.Logf("host %d returns %s after %.1f s", server, want, time.Since(began).Seconds())
}

// startClient sends requests until stop is called. Each tries only one of Unbound's addresses.
func (l *dnsLab) startClient() (stop func()) {
	client := &http.Client{Timeout: 20 * time.Second, Transport: &http.Transport{
		DisableKeepAlives: true, ForceAttemptHTTP2: true, TLSClientConfig: &tls.Config{RootCAs: l.ca.roots},
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			digits, err := l.lookUp(ctx, 5)
			if err != nil {
				return nil, err
			}
			return l.Host(5).Dial(ctx, "tcp", fmt.Sprintf("192.0.2.%c:443", digits[rand.N(len(digits))]))
		},
	}}
	ctx, cancel := context.WithCancel(l.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		n := 0
		for ; ctx.Err() == nil; n++ {
			if res, err := client.Get("https://example.com/"); err != nil {
				l.t.Error(err)
			} else {
				res.Body.Close()
				if res.StatusCode != http.StatusOK {
					l.t.Errorf("a request got %s", res.Status)
				}
			}
			time.Sleep(150 * time.Millisecond)
		}
		l.t.Logf("sent %d requests", n)
	})
	return func() { cancel(); wg.Wait() }
}

func (l *dnsLab) testFaults() {
	l.expect(1, "doctor --for 3s", "the provider accepts the credentials")
	l.expect(1, "doctor --for 1s", "agents serve at all published addresses of example.com")
	l.expect(2, "doctor --notify", "has sent a test message")
	l.expectMessage("web: test")
	l.expect(1, "reload --strict", "")
	l.expect(2, "upgrade", "")
	l.expect(1, "deploy --version v2 -- sleep 12", "")
	for i := 1; i <= 3; i++ {
		if out := l.expect(i, "events", ""); strings.Contains(out, "from example.com") {
			l.t.Fatalf("a start, reload, upgrade or deployment has removed an address: %s", out)
		}
	}

	l.Isolate(3) // it loses power
	_ = l.agents[3].Signal(syscall.SIGKILL)
	l.waitForAddresses(4, 20*time.Second, "12")
	l.waitForAddresses(5, 10*time.Second, "12")
	stop := l.startClient()
	defer stop()
	for i := 1; i <= 2; i++ {
		l.waitForOutput(i, "status", "example.com omits 192.0.2.3 (www3): it does not respond")
		l.waitForOutput(i, "events", "removed 192.0.2.3 from example.com: it does not respond")
	}
	for page, want := range map[string]string{
		"":        "<li>example.com points at 192.0.2.1 (www1), 192.0.2.2 (www2)</li>",
		"metrics": `backhand_dns_address_published{address="192.0.2.3",host="www3",name="example.com"} 0`,
	} {
		out, err := l.Host(1).Command(l.t.Context(), "curl", "-sS", "http://127.0.0.1/backhand/"+page).CombinedOutput()
		if !strings.Contains(string(out), want) {
			l.t.Errorf("/backhand/%s lacks %s (%v)", page, want, err)
		}
	}
	l.expectMessage("web: Visitors are served, but www3 is silent")
	l.boot(3)
	l.waitForAddresses(5, time.Minute, "123")
	l.expectMessage("web has recovered")
	stop()

	_ = l.agents[3].Signal(syscall.SIGSTOP) // its kernel still accepts connections
	defer l.agents[3].Signal(syscall.SIGCONT)
	l.waitForAddresses(4, 30*time.Second, "12")
	l.expectNoMessage()
}

func (l *dnsLab) testReboots() {
	defer l.startClient()()
	for i := 1; i <= 3; i++ {
		l.expect(1, fmt.Sprint("drain --wait --timeout 2m www", i), "caches expire in")
		l.agents[i].Stop(l.t)
		l.Isolate(i)
		time.Sleep(2 * time.Second)
		l.boot(i)
		l.waitForOutput(i, "status", fmt.Sprintf("(www%d): it is drained", i))
		l.expect(i, "undrain", "") // it returns during the next drain
	}
	l.expect(3, "undrain --wait --timeout 2m", "")
	l.waitForAddresses(4, time.Second, "123")
	l.expectNoMessage()
}
