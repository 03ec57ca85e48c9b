//go:build linux

package agent

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
)

// echoHeadersPHP is a PHP page that prints the client's address and all request headers.
const echoHeadersPHP = `<?php
header("Content-Type: text/plain");
echo $_SERVER["REMOTE_ADDR"], "\n";
foreach (getallheaders() as $name => $value) {
	echo strtolower($name), ": ", $value, "\n";
}
`

// spoofedAddr is a false client address. A test client sends it in every forwarding header
// that a server might read.
const spoofedAddr = "203.0.113.66"

func spoofedHeaders(forwarded string) []string {
	return []string{
		"X-Forwarded-For", spoofedAddr, "X-Real-Ip", spoofedAddr, "X-Forwarded-Host", spoofedAddr, "X-Forwarded-Proto", "https",
		"Client-Ip", spoofedAddr, "Forwarded", "for=" + forwarded + ";host=" + spoofedAddr + ";proto=https",
	}
}

// outerProxyLab runs mod_athena's deployment model 2, in which the front is behind
// another proxy.
type outerProxyLab struct {
	*athenaLab
	balancer, outer, visitor *lab.Host
}

func TestAthenaModelTwoOriginSeesUnspoofedClient(t *testing.T) {
	m := &outerProxyLab{athenaLab: newAthenaLab(t, 5, "apache2", "php", "nginx", "haproxy")}
	m.balancer, m.outer, m.visitor = m.Host(1), m.Host(2), m.Host(5)
	m.startExample(m.balancer, "model2.toml")
	for i, name := range []string{"app01", "app02"} {
		h := m.Host(3 + i)
		agenttest.StartApache(t, h, agenttest.Site{
			Addr: netip.AddrPortFrom(h.Addr, 8080), Label: name, Config: readAthenaExample(t, "model2-apache.conf"),
			Pages: map[string]string{"index.php": echoHeadersPHP, "client.php": readAthenaExample(t, "model2-client.php")},
		})
	}
	t.Run("nginx sends it in X-Forwarded-For", func(t *testing.T) {
		p := m.startNginx(t)
		m.checkClientAddr(t, "http://10.58.4.2/")
		m.runDocCommands(m.visitor, "model2.md")
		p.Stop(t)
	})
	t.Run("HAProxy sends it with the PROXY protocol", func(t *testing.T) {
		m.startHAProxy(t)
		m.checkClientAddr(t, "http://10.58.4.2/")
		m.runDocCommands(m.visitor, "model2.md")
	})
	t.Run("a client that bypasses the proxy is not trusted", func(t *testing.T) {
		m.checkClientAddr(t, "http://10.58.4.1/")
		m.checkClientAddr(t, "http://10.58.4.1:81/")
		m.wantRejected(t, fmt.Sprintf("PROXY TCP4 %s 10.58.4.1 1234 81\r\n", spoofedAddr))
	})
}

func (m *outerProxyLab) startNginx(t *testing.T) *lab.Process {
	t.Helper()
	site := m.writeFile("model2-nginx.conf", readAthenaExample(t, "model2-nginx.conf"))
	p := m.outer.Start(t, "nginx", "-e", "stderr", "-p", m.dir, "-c", m.writeFile("nginx.conf", fmt.Sprintf(`
daemon off;
user www-data;
worker_processes 1;
pid %[1]s/nginx.pid;
error_log stderr warn;
events { worker_connections 64; }
http {
	access_log off;
	client_body_temp_path %[1]s/body;
	proxy_temp_path %[1]s/proxy;
	fastcgi_temp_path %[1]s/fastcgi;
	uwsgi_temp_path %[1]s/uwsgi;
	scgi_temp_path %[1]s/scgi;
	include %[2]s;
}
`, m.dir, site)))
	m.waitUntilUp(t)
	return p
}

func (m *outerProxyLab) startHAProxy(t *testing.T) {
	t.Helper()
	global := m.writeFile("global.cfg", "global\n\tmaxconn 64\n")
	m.outer.Start(t, "haproxy", "-db", "-f", global, "-f", m.writeFile("model2-haproxy.cfg", readAthenaExample(t, "model2-haproxy.cfg")))
	m.waitUntilUp(t)
}

// waitUntilUp waits until the proxy in front of the front responds.
func (m *outerProxyLab) waitUntilUp(t *testing.T) {
	t.Helper()
	lab.Eventually(t, 10*time.Second, func() error {
		res, err := m.clients[m.visitor].Get("http://10.58.4.2/whoami.php")
		if err == nil {
			_, err = agenttest.ReadAnswer(res)
		}
		return err
	})
}

// checkClientAddr checks that the PHP page sees the true client address, whether or not the
// client sends spoofed headers.
func (m *outerProxyLab) checkClientAddr(t *testing.T, url string) {
	t.Helper()
	client := m.visitor.Addr.String()
	// Try no spoofed headers, headers with a false address, and headers with the client's real
	// address.
	for _, fields := range [][]string{nil, spoofedHeaders(spoofedAddr), spoofedHeaders(client)} {
		r := m.fetch(m.visitor, http.MethodGet, url, append([]string{"Host", "www.example.com"}, fields...)...)
		seen, rest, _ := strings.Cut(r.body, "\n")
		if r.status != http.StatusOK || seen != client {
			t.Errorf("%s returned %d; the page sees the client %q, want %s", url, r.status, seen, client)
		}
		clientIP := 0
		for line := range strings.Lines(rest) {
			name, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ": ")
			switch {
			case name == "client-ip" && value == client:
				clientIP++
			case strings.Contains(value, spoofedAddr), name == "x-forwarded-for": // Apache has removed the whole header
				t.Errorf("%s: the page sees %s: %s", url, name, value)
			case name == "x-forwarded-proto" && value != "http", name == "host" && value != "www.example.com":
				t.Errorf("%s: the page sees %s: %s", url, name, value)
			}
		}
		if clientIP != 1 {
			t.Errorf("%s: the page does not see Client-IP: %s:\n%s", url, client, rest)
		}
	}
}

// wantRejected sends the given prefix and then a request to the PROXY protocol listener. It
// checks that the request is not served.
func (m *outerProxyLab) wantRejected(t *testing.T, before string) {
	t.Helper()
	conn, err := m.visitor.Dial(t.Context(), "tcp", "10.58.4.1:81")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(10 * time.Second))
	if _, err := io.WriteString(conn, before+"GET / HTTP/1.1\r\nHost: www.example.com\r\nConnection: close\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	res, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return // the agent closed the connection
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusBadRequest {
		body, _ := io.ReadAll(res.Body)
		t.Errorf("%q from an untrusted client returned %s:\n%s", before, res.Status, body)
	}
}
