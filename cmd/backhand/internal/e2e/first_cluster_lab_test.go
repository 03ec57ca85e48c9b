//go:build long

package e2e

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
)

// TestFirstCluster follows contrib/docs/first-cluster.md on four hosts with systemd. It applies
// every code block of the page, and checks after each section what that section promises.
func TestFirstCluster(t *testing.T) {
	lab.Need(t, "root", "ip", "nft", "systemd-analyze", "ssh", "sshd", "sudo")
	c := startFirstCluster(t)

	c.follow("The front and its members")
	c.expectMembersJoin()
	stopVisitor := c.startVisitor()

	if out := c.follow("A chain per path"); !strings.Contains(out, "byLogWindow") {
		t.Errorf("explain does not show the classic chain:\n%s", out)
	}
	c.expectChains(c.fronts[0])

	c.expectMap(c.urlIn("The cluster map"))

	c.follow("A backup front")
	c.expectChains(c.fronts[1])
	c.waitForPage(sharedV4, "http://"+sharedV4+"/")
	c.fronts[0].runUntilSuccess("backhand addresses --list | grep 'holder: front.*standby: front'")

	c.follow("DNS")
	c.waitForPage(c.record.A.String(), "http://"+c.siteName()+"/")

	c.follow("HTTPS")
	site := "https://" + c.siteName() + "/"
	c.expectSharedCertificate(site)

	c.follow("Redirecting to HTTPS")
	for _, front := range c.fronts {
		c.waitForResponse(front, "http://"+c.siteName()+"/", "308 "+site)
	}
	for _, front := range c.fronts { // the address has no certificate
		c.waitForPage(front.Addr.String(), fmt.Sprintf("http://%v/", front.Addr))
		c.expectChains(front)
	}

	c.follow("Deploying")
	for _, member := range c.members {
		member.run("grep -x v42 /run/release")
	}

	c.publish("wiki.example.com. 60 IN A " + sharedV4)
	c.follow("A second application")
	c.expectWiki("https://wiki.example.com/")

	c.follow("Copies")
	for _, front := range c.fronts {
		front.runUntilSuccess("backhand explain " + site + "about | grep '^copy.* old'")
	}

	c.expectMap(c.urlIn("The cluster map"))
	c.waitUntilHealthy(slices.Concat(c.fronts, c.members)...)
	stopVisitor()

	c.expectFailover(site)
	for heading, text := range c.sections {
		if heading != "Your first cluster" && strings.Contains(text, "```") {
			t.Errorf("the test does not follow the section %q", heading)
		}
	}
}

// firstCluster has the hosts of the page, and a client on the same host as the CA.
type firstCluster struct {
	*certbotLab
	fronts, members []*scratchHost
	outsider        *lab.Host         // in another network
	sections        map[string]string // the text by heading, until follow has applied it
	record          *dns.A            // set by the page's zone block
	printed         string            // the output of all commands so far
}

// installAgent installs /mnt/backhand and its services as the package does. TestPackages covers
// the package itself, which takes minutes to build.
const installAgent = `install /mnt/backhand /usr/local/bin; ln -s /usr/local/bin/backhand /usr/bin
	mkdir -p /etc/backhand/conf.d
	getent group backhand-keys || groupadd --system backhand-keys
	sed -i 's/^DynamicUser=yes/&\nSupplementaryGroups=backhand-keys/' /etc/systemd/system/backhand*
	systemctl daemon-reload`

// clusterFirewall opens only ssh and the ports that the page lists. The agents must guard the map themselves.
const clusterFirewall = `nft 'table inet guide { chain input {
	type filter hook input priority 0; policy drop
	iif lo accept
	ct state established,related accept
	ip protocol igmp accept
	ip saddr 10.58.4.0/24 tcp dport 80 accept
	tcp dport { 22, 4445 } accept
	ip saddr 10.58.4.0/24 udp dport 4445 accept
}; }'`

func startFirstCluster(t *testing.T) *firstCluster {
	program := agenttest.BuildAgent(t)
	l := &certbotLab{Lab: lab.New(t, 5), t: t, caDir: t.TempDir(), roots: x509.NewCertPool()}
	l.client = l.Host(5)
	_, roots := l.startPebble()
	c := &firstCluster{certbotLab: l, sections: readSections(t, "first-cluster.md")}
	c.outsider = l.AddForeign(netip.MustParsePrefix("192.168.77.9/24"))
	var hosts []*scratchHost
	for i, name := range []string{"front1", "front2", "www1", "www2"} {
		h := bootHost(t, l.Host(i+1), name, program)
		for _, unit := range []string{"backhand.service", "backhand-addresses.service"} {
			text, err := os.ReadFile(repository + "/contrib/systemd/" + unit)
			c.must(err)
			c.writeFile(h, "/etc/systemd/system/"+unit, string(text))
		}
		h.run(installAgent)
		h.run(clusterFirewall)
		h.run(fmt.Sprintf("echo %v ca.example.com >>/etc/hosts", l.client.Addr))
		c.writeFile(h, "/etc/ssl/certs/ca-certificates.crt", string(roots))
		hosts = append(hosts, h)
	}
	addOperator(t, hosts...)
	hosts[0].run(fmt.Sprintf("echo %v front2 >>/etc/hosts", hosts[1].Addr))
	c.fronts = hosts[:2]
	c.members = hosts[2:]
	for _, h := range c.fronts {
		h.run("nft add rule inet guide input tcp dport '{ 80, 443 }' accept")
	}
	for _, h := range c.members {
		c.writeFile(h, "/usr/local/bin/install-release", "#!/bin/sh\necho $1 >/run/release\n")
		h.run("chmod +x /usr/local/bin/install-release")
		c.serveShop(h)
		c.serveWiki(h)
	}
	return c
}

// readSections returns the text below each heading of a page of the manual.
func readSections(t *testing.T, page string) map[string]string {
	text, err := os.ReadFile(repository + "/contrib/docs/" + page)
	if err != nil {
		t.Fatal(err)
	}
	sections := map[string]string{}
	for _, section := range regexp.MustCompile(`\A# |\n\n##+ `).Split(string(text), -1) {
		heading, body, _ := strings.Cut(section, "\n")
		sections[heading] = body
	}
	return sections
}

// serveShop starts an application that returns the host's name. Like PHP, it begins a session for
// each client that has none.
func (c *firstCluster) serveShop(h *scratchHost) {
	ln, err := h.Listen(c.t.Context(), "tcp", "127.0.0.1:8080")
	c.must(err)
	origin := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/html")
		if r.URL.Path == "/sitemap.xml" {
			fmt.Fprint(w, "<urlset><url><loc>/about</loc></url></urlset>")
			return
		}
		if !slices.Contains([]string{"/", "/thumbnails", "/about"}, r.URL.Path) {
			http.NotFound(w, r)
			return
		}
		if _, err := r.Cookie("PHPSESSID"); err != nil {
			http.SetCookie(w, &http.Cookie{Name: "PHPSESSID", Value: h.name, Path: "/"})
		}
		fmt.Fprint(w, "shop on ", h.name)
	})}
	go origin.Serve(ln)
	c.t.Cleanup(func() { origin.Close() })
}

// serveWiki starts a second application.
func (c *firstCluster) serveWiki(h *scratchHost) {
	ln, err := h.Listen(c.t.Context(), "tcp", "127.0.0.1:8081")
	c.must(err)
	origin := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "wiki on ", h.name)
	})}
	go origin.Serve(ln)
	c.t.Cleanup(func() { origin.Close() })
}

// expectWiki requires that both fronts serve the second application.
func (c *firstCluster) expectWiki(url string) {
	for _, front := range c.fronts {
		lab.Eventually(c.t, 3*time.Minute, func() error {
			if got, _ := c.get(front.Addr.String(), url, 5*time.Second); !strings.HasPrefix(got, "200 wiki on ") {
				return fmt.Errorf("%s at %s: %s", url, front.name, got)
			}
			return nil
		})
	}
}

func (c *firstCluster) writeFile(h *scratchHost, name, text string) {
	c.t.Helper()
	_, err := h.tryRun("install -D -m 644 /dev/stdin "+name, text)
	c.must(err)
}

// hostsNamed returns the hosts for a name on the page.
func (c *firstCluster) hostsNamed(name string) []*scratchHost {
	c.t.Helper()
	for _, h := range slices.Concat(c.fronts, c.members) {
		if h.name == name {
			return []*scratchHost{h}
		}
	}
	c.t.Fatalf("the page names the unknown host %q", name)
	return nil
}

// follow applies the code blocks of a section in order, and returns the output of its commands.
func (c *firstCluster) follow(heading string) (output string) {
	c.t.Helper()
	codeBlock := regexp.MustCompile("(?s)```(\\w*)\n(.*?)```")
	blocks := codeBlock.FindAllStringSubmatch(c.sections[heading], -1)
	if blocks == nil {
		c.t.Fatalf("the page has no section %q with code", heading)
	}
	delete(c.sections, heading)
	for _, block := range blocks {
		switch language, text := block[1], block[2]; language {
		case "console":
			output += c.runCommands(text)
		case "toml":
			c.editConfig(text)
		case "zone":
			for record := range strings.Lines(text) {
				c.publish(record)
			}
		default:
			c.t.Fatalf("cannot apply this block of %q:\n%s", heading, block[0])
		}
	}
	c.t.Logf("%s:\n%s", heading, output)
	return output
}

// runCommands runs each line on the hosts that its prompt names. It turns a pipe into ssh into a
// command that runs directly on the target host. setup must have printed that command.
func (c *firstCluster) runCommands(block string) (output string) {
	c.t.Helper()
	for line := range strings.Lines(regexp.MustCompile(`\|\n +`).ReplaceAllString(block, "| ")) {
		prompt, command, _ := strings.Cut(line, "$ ")
		if strings.Contains(command, "--domain") {
			command = strings.TrimSpace(command) + " --acme-directory https://ca.example.com:14000/dir\n"
		}
		local, remote, hasSSH := strings.Cut(command, " | ssh ")
		for _, h := range c.hostsNamed(prompt) {
			out := h.run(withoutSudo + local)
			if hasSSH {
				target, script, _ := strings.Cut(remote, " ")
				if !strings.Contains(c.printed, local+" | ssh HOST "+script) {
					c.t.Errorf("setup has not printed %q:\n%s", command, c.printed)
				}
				script = strings.Trim(script, "'\n")
				var err error
				out, err = c.hostsNamed(target)[0].tryRun(withoutSudo+script, out)
				c.must(err)
			}
			c.printed += out
			output += h.name + "$ " + command + out
		}
	}
	return output
}

// editConfig writes a TOML block, whose first line names the file and the host.
func (c *firstCluster) editConfig(block string) {
	c.t.Helper()
	m := regexp.MustCompile(`(?s)\A# (\S+) on (\w+)\n(.*)`).FindStringSubmatch(block)
	if m == nil {
		c.t.Fatalf("this block does not name its file and host:\n%s", block)
	}
	c.writeFile(c.hostsNamed(m[2])[0], m[1], m[3])
}

// publish makes the CA and the fronts resolve an A record.
func (c *firstCluster) publish(block string) {
	c.t.Helper()
	record, err := dns.NewRR(block)
	c.must(err)
	a := record.(*dns.A)
	c.record = cmp.Or(c.record, a)
	name := strings.TrimSuffix(a.Hdr.Name, ".")
	c.must(os.WriteFile(filepath.Join(c.caDir, name), []byte(a.A.String()), 0o644))
	for _, h := range c.fronts {
		h.run(fmt.Sprintf("echo %v %s >>/etc/hosts", a.A, name))
	}
}

func (c *firstCluster) siteName() string { return strings.TrimSuffix(c.record.Hdr.Name, ".") }

// urlIn returns the first URL in the prose of a section.
func (c *firstCluster) urlIn(heading string) string {
	c.t.Helper()
	m := regexp.MustCompile("`(http://[^`]+)`").FindStringSubmatch(c.sections[heading])
	if m == nil {
		c.t.Fatalf("the section %q has no URL", heading)
	}
	return m[1]
}

// waitForPage waits until a member serves the URL at the address.
func (c *firstCluster) waitForPage(address, url string) {
	c.t.Helper()
	lab.Eventually(c.t, 3*time.Minute, func() error {
		if got, _ := c.get(address, url, 5*time.Second); !strings.HasPrefix(got, "200 shop on ") {
			return fmt.Errorf("%s at %s: %s", url, address, got)
		}
		return nil
	})
}

// fetchOK returns the body of a URL, and an error unless the status is 200.
func fetchOK(client *http.Client, url string) (string, error) {
	res, err := client.Get(url)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err == nil && res.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", url, res.Status)
	}
	return string(body), err
}

// waitForAllMembers repeats a request until each member has served it.
func (c *firstCluster) waitForAllMembers(client *http.Client, url string) {
	c.t.Helper()
	seen := map[string]bool{}
	lab.Eventually(c.t, 2*time.Minute, func() error {
		body, err := fetchOK(client, url)
		if err != nil {
			return err
		}
		seen[body] = true
		if len(seen) < len(c.members) {
			return fmt.Errorf("%s returns only %v", url, seen)
		}
		return nil
	})
}

// expectMembersJoin requires that the front uses members that its files do not name, and that
// clients cannot bypass it.
func (c *firstCluster) expectMembersJoin() {
	c.waitForAllMembers(c.client.HTTPClient(c.t), fmt.Sprintf("http://%v/", c.fronts[0].Addr))
	files := c.fronts[0].run("find /etc/backhand -name '*.toml' -exec cat {} +")
	for _, h := range c.members {
		address := h.Addr.String()
		if strings.Contains(files, h.name) || strings.Contains(files, address) {
			c.t.Errorf("the front's files list %s:\n%s", h.name, files)
		}
		if got, _ := c.get(address, "http://"+address+"/", time.Minute); !strings.HasPrefix(got, "403 ") {
			c.t.Errorf("%s responds to a client with %q, want 403", h.name, got)
		}
	}
}

// expectChains requires that both chains use all members, and keep a client with a session on one.
func (c *firstCluster) expectChains(front *scratchHost) {
	site := fmt.Sprint("http://", front.Addr)
	c.waitForAllMembers(c.client.HTTPClient(c.t), site+"/")
	client := c.client.HTTPClient(c.t)
	client.Jar, _ = cookiejar.New(nil) // it fails only for options
	first, err := fetchOK(client, site+"/")
	c.must(err)
	c.waitForAllMembers(c.client.HTTPClient(c.t), site+"/thumbnails")
	for i := range 20 {
		path := []string{"/", "/thumbnails"}[i%2]
		if got, err := fetchOK(client, site+path); got != first {
			c.t.Fatalf("%s at %s returns %q (%v) after %q", path, front.name, got, err, first)
		}
	}
}

// expectMap requires that the cluster map opens from the cluster's network, and only from there.
func (c *firstCluster) expectMap(url string) {
	page, err := fetchOK(c.client.HTTPClient(c.t), url)
	c.must(err)
	for _, want := range []string{"front1", "www1", "www2", "/thumbnails"} {
		if !strings.Contains(page, want) {
			c.t.Errorf("the cluster map lacks %s", want)
		}
	}
	_, err = fetchOK(c.outsider.HTTPClient(c.t), url)
	if err == nil || !strings.Contains(err.Error(), "403") {
		c.t.Errorf("the cluster map from another network: %v, want 403", err)
	}
}

// expectSharedCertificate requires that both fronts serve the site with the same certificate from
// the CA, and that their status shows it.
func (c *firstCluster) expectSharedCertificate(site string) {
	for _, front := range c.fronts {
		c.waitForPage(front.Addr.String(), site)
		front.runUntilSuccess("backhand status | grep 'certificate: " + c.siteName() + ": expires'")
	}
	lab.Eventually(c.t, 2*time.Minute, func() error {
		_, first := c.get(c.fronts[0].Addr.String(), site, time.Minute)
		_, second := c.get(c.fronts[1].Addr.String(), site, time.Minute)
		if first == nil || !first.Equal(second) {
			return errors.New("the fronts serve different certificates")
		}
		return nil
	})
}

// startVisitor requests a page from the first front until stop is called, and follows a redirect
// to HTTPS. Every request must succeed.
func (c *firstCluster) startVisitor() (stop func()) {
	ctx, cancel := context.WithCancel(c.t.Context())
	address := c.fronts[0].Addr.String()
	var wg sync.WaitGroup
	wg.Go(func() {
		requests := 0
		for tick := time.Tick(200 * time.Millisecond); ctx.Err() == nil; <-tick {
			got, _ := c.get(address, "http://www.example.com/", time.Minute)
			if location, ok := strings.CutPrefix(got, "308 "); ok {
				got, _ = c.get(address, location, time.Minute)
			}
			if !strings.HasPrefix(got, "200 shop on ") {
				c.t.Errorf("after %d requests, the visitor gets %q", requests, got)
				return
			}
			requests++
		}
		c.t.Logf("the visitor sent %d requests", requests)
	})
	stop = func() { cancel(); wg.Wait() }
	c.t.Cleanup(stop)
	return stop
}

// expectFailover disconnects the front that holds the published address, and requires that the
// other one then serves the site there.
func (c *firstCluster) expectFailover(site string) {
	address := c.record.A.String()
	var holders []*scratchHost
	lab.Eventually(c.t, time.Minute, func() error {
		holders = slices.DeleteFunc(slices.Clone(c.fronts), func(h *scratchHost) bool {
			return !strings.Contains(h.run("ip address"), address+"/")
		})
		if len(holders) != 1 {
			return fmt.Errorf("%d fronts hold %s, want 1", len(holders), address)
		}
		return nil
	})
	c.waitForPage(address, site)
	c.Isolate(holders[0].Number)
	began := time.Now()
	c.waitForPage(address, site)
	c.t.Logf("the site was back %.1f s after the loss of %s", time.Since(began).Seconds(), holders[0].name)
}
