//go:build long

package e2e

import (
	"crypto/x509"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
)

// bootRentedHost starts a host with systemd and a /32 address.
func bootRentedHost(t *testing.T, h *lab.Host, name, deb string) *scratchHost {
	s := bootHost(t, h, name, deb)
	s.setRentedAddress(h.Addr)
	return s
}

// bootHost starts a host with systemd, and copies the file to its /mnt.
func bootHost(t *testing.T, h *lab.Host, name, file string) *scratchHost {
	dir := t.TempDir()
	cmd := exec.Command("nsenter", "--net=/run/netns/"+h.Namespace, "bash", "testdata/host/systemd.sh", dir, name)
	cmd.Env = append([]string{"BRING=" + file}, scratchHostEnv...)
	if err := lab.Start(t, cmd).WaitFor(t.Context(), "systemd is starting"); err != nil {
		t.Fatal(err)
	}
	s := &scratchHost{Host: h, t: t, name: name}
	s.pid, _ = strconv.Atoi(strings.TrimSpace(shellIn(t, dir, "cat pid")))
	s.runUntilSuccess("systemctl is-active multi-user.target")
	t.Cleanup(func() {
		if t.Failed() {
			out, _ := s.tryRun("journalctl -o cat -n 40 -u backhand; backhand status", "")
			t.Logf("%s:\n%s", name, out)
		}
	})
	return s
}

func (h *scratchHost) setRentedAddress(addr netip.Addr) {
	h.run(fmt.Sprintf(`a=%v; ip addr flush dev eth0; ip addr add $a/32 dev eth0
		ip route replace default via ${a%%.*}.254 dev eth0 onlink`, addr))
}

// serveName starts a web server that returns the host's name.
func (h *scratchHost) serveName() {
	ln, err := h.Listen(h.t.Context(), "tcp", "127.0.0.1:8080")
	if err != nil {
		h.t.Fatal(err)
	}
	origin := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		time.Sleep(20 * time.Millisecond)
		fmt.Fprint(w, "private-page of ", h.name)
	})}
	go origin.Serve(ln)
	h.t.Cleanup(func() { origin.Close() })
}

func (h *scratchHost) runUntilSuccess(script string) {
	h.t.Helper()
	lab.Eventually(h.t, time.Minute, func() error {
		_, err := h.tryRun(script, "")
		return err
	})
}

// captureScript writes all packets in its network namespace to standard output. It marks HTTP
// text that is neither from nor to the network of the CA and the clients.
const captureScript = `
import os, socket
s = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(3))
s.setsockopt(socket.SOL_SOCKET, 33, 32 << 20) # SO_RCVBUFFORCE
os.write(1, b"capturing")
for _ in range(200000):
    p = s.recv(65536)
    if p[12:14] == b"\x08\x00" and bytes([198, 18]) not in (p[26:28], p[30:32]):
        os.write(1, b"HTTP between hosts: %r\n" % p[54:200] if b"HTTP/1." in p else b"opaque between hosts")
    os.write(1, p)`

// testThreeServers sets up three hosts at once, as in contrib/docs/three-servers.md. Each host, and
// the CA with the clients, has its own link to a router.
func testThreeServers(t *testing.T, deb string) {
	var networks []*lab.Lab
	for _, subnet := range []string{"192.0.2.0/24", "198.51.100.0/24", "203.0.113.0/24", "198.18.0.0/24"} {
		networks = append(networks, lab.NewOn(t, netip.MustParsePrefix(subnet), 1))
	}
	lab.Connect(t, networks...)
	l := &certbotLab{t: t, client: networks[3].Host(1), caDir: t.TempDir(), roots: x509.NewCertPool()}
	pebble, roots := l.startPebble()
	router := strings.TrimSuffix(networks[0].Host(1).Namespace, networks[0].Host(1).Name) + "router"
	capture := lab.Start(t, exec.Command("ip", "netns", "exec", router, "python3", "-c", captureScript))
	l.must(capture.WaitFor(t.Context(), "capturing"))

	var hosts []*scratchHost
	for i, network := range networks[:3] {
		h := bootRentedHost(t, network.Host(1), fmt.Sprint("www", i+1), deb)
		h.serveName()
		_, err := h.tryRun(fmt.Sprintf(`cat >/root/roots.pem; echo %v ca.example.com >>/etc/hosts
			dpkg --no-triggers -i /mnt/*.deb`, l.client.Addr), string(roots))
		l.must(err)
		hosts = append(hosts, h)
	}
	// DNS lists all hosts from the start. The CA uses the first address, whose host is set up last.
	all := fmt.Sprint(hosts[2].Addr, " ", hosts[1].Addr, " ", hosts[0].Addr)
	l.setDNS("www", all)
	l.must(os.WriteFile(filepath.Join(l.caDir, "example.com"), []byte(all), 0o644))
	for _, h := range hosts {
		h.run(`printf '%s example.com www.example.com\n' ` + all + " >>/etc/hosts")
	}
	l.setDNS("early", all) // the hosts cannot resolve this name, so its first order fails

	_, command, _ := strings.Cut(strings.TrimSpace(manualBlock(t, "three-servers.md", "sh")), "sudo backhand")
	out := hosts[0].run("cd /root; backhand" + command +
		" --peer 192.0.2.1 --peer 198.51.100.1 --peer 203.0.113.1 --email ops@example.com" +
		" --domain early.example.com --acme-directory https://ca.example.com:14000/dir --acme-ca roots.pem")
	printed := regexp.MustCompile(`same roles:\n  sudo (cat .*) \| ssh HOST sudo (.*)`).FindStringSubmatch(out)
	if printed == nil || !strings.Contains(out, "early.example.com does not resolve yet") {
		t.Fatalf("want a command for the other hosts, and a note about DNS:\n%s", out)
	}
	hosts[0].runUntilSuccess("journalctl -u backhand | grep 'cannot obtain.*early'")
	const readFiles = "cat /etc/backhand/backhand.toml; sha256sum /etc/backhand/{keys,acme.secret}"
	for _, h := range hosts[1:] {
		hosts[0].runUntilSuccess("backhand status --json >/root/status; grep 'send no beats (" + h.Addr.String() + "' /root/status")
		setup := printed[2]
		if h == hosts[2] { // as if sudo needed a password
			setup = "(umask 077; cat >secrets); " + strings.Replace(setup, "--keys -", "--keys secrets", 1)
		}
		more, err := h.tryRun("cd /root; "+setup, hosts[0].run(printed[1]))
		l.must(err)
		out += more
		if got, want := h.run(readFiles), hosts[0].run(readFiles); got != want {
			t.Errorf("%s has\n%s\nwant\n%s", h.name, got, want)
		}
	}
	if strings.Contains(out, "FAIL") || strings.Contains(out, "warning") {
		t.Errorf("setup reports a problem:\n%s", out)
	}

	for _, h := range hosts {
		for _, name := range []string{"example.com", "www.example.com", "early.example.com"} {
			l.waitForResponse(h, "https://"+name+"/", "200 private-page")
		}
		l.waitForAllServers(h, len(hosts))
	}
	hosts[0].runUntilSuccess("backhand status >/root/status; ! grep -A3 ^finding /root/status")
	for _, event := range []string{"ordered example.com", "ordered www.example.com"} {
		if n := strings.Count(pebble.Output(), event+"\n"); n != 1 {
			t.Errorf("%s %d times, want once", event, n)
		}
	}
	if n := strings.Count(pebble.Output(), "Issued certificate serial"); n != 3 {
		t.Errorf("the CA issued %d certificates, want 3", n)
	}
	l.waitForResponse(hosts[1], "http://www.example.com/plain-text", "308 https://www.example.com/plain-text")
	l.must(capture.WaitFor(t.Context(), "GET /plain-text"))
	l.must(capture.WaitFor(t.Context(), "opaque between hosts"))
	if text := regexp.MustCompile(`private-(word|page)|HTTP between hosts.*`).FindString(capture.Output()); text != "" {
		t.Errorf("the router saw %q", text)
	}

	_, err := hosts[0].tryRun("cat >>/etc/backhand/backhand.toml; backhand reload --strict", manualBlock(t, "three-servers.md", "toml"))
	l.must(err)
	l.waitForResponse(hosts[0], "https://www.example.com/reports", "403")
	l.waitForResponse(hosts[0], "http://www.example.com/reports", "308 https:")

	script, err := os.ReadFile("testdata/host/drop_in.sh")
	l.must(err)
	hosts[2].run(string(script))
}

func (l *certbotLab) waitForResponse(h *scratchHost, url, prefix string) {
	l.t.Helper()
	lab.Eventually(l.t, 30*time.Second, func() error {
		if got, _ := l.get(h.Addr.String(), url, 5*time.Second); !strings.HasPrefix(got, prefix) {
			return fmt.Errorf("%s at %s: %q, want %q", url, h.name, got, prefix)
		}
		return nil
	})
}

// waitForAllServers sends bursts of requests to h until n web servers have responded.
func (l *certbotLab) waitForAllServers(h *scratchHost, n int) {
	l.t.Helper()
	seen := map[string]bool{}
	lab.Eventually(l.t, 30*time.Second, func() error {
		responses := make(chan string, 16)
		for range cap(responses) {
			go func() {
				got, _ := l.get(h.Addr.String(), "https://www.example.com/?private-word", 20*time.Second)
				responses <- got
			}()
		}
		for range cap(responses) {
			got := <-responses
			seen[got] = true
			if !strings.HasPrefix(got, "200 ") {
				l.t.Errorf("%s responds with %q", h.name, got)
			}
		}
		if len(seen) < n {
			return fmt.Errorf("%s returns only %v", h.name, seen)
		}
		return nil
	})
}
