package acme

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path"
	"strings"
	"syscall"
	"testing"
	"time"

	protocol "github.com/mholt/acmez/v3/acme"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
	"backhand/status"
)

// runCA runs the test CA pebble on lab host 5, and prints each certificate order. The CA
// sends its challenges to host 4. Tests control the CA by creating files in dir. A file named for a
// certificate makes the CA ask for that certificate's renewal, and a file named "hold" delays
// certificate downloads.
func runCA(dir string) error {
	pebble, root, _, err := newPebble("10.58.4.4", 80, "")
	if err != nil {
		return err
	}
	own := &x509.Certificate{IPAddresses: []net.IP{{10, 58, 4, 5}}, NotBefore: time.Now(), NotAfter: time.Now().Add(365 * day)}
	pair := lab.IssueCertificate(own, nil, nil)
	ln, err := tls.Listen("tcp", "10.58.4.5:443", &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{pair.Leaf.Raw}, PrivateKey: pair.Key}}})
	if err := errors.Join(err, os.WriteFile(dir+"/ca.pem", pair.CertPEM, 0o600), os.WriteFile(dir+"/root.pem", root, 0o600)); err != nil {
		return err
	}
	fmt.Println("ready")
	return http.Serve(ln, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.Contains(r.URL.Path, "renewalInfo") {
			if strings.HasPrefix(r.URL.Path, "/finalize-order/") {
				fmt.Println("order of", r.RemoteAddr)
			}
			if _, err := os.Stat(dir + "/hold"); err == nil && strings.HasPrefix(r.URL.Path, "/certZ/") {
				fmt.Println("holding")
				for ; err == nil && r.Context().Err() == nil; _, err = os.Stat(dir + "/hold") {
					time.Sleep(20 * time.Millisecond)
				}
			}
			pebble.ServeHTTP(w, r)
			return
		}
		from := time.Now().Add(time.Hour)
		if _, err := os.Stat(dir + "/" + path.Base(r.URL.Path)); err == nil {
			from = time.Now().Add(-time.Hour)
		}
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("Retry-After", "1")
		fmt.Fprintf(w, `{"suggestedWindow": {"start": %q, "end": %q}}`, from.Format(time.RFC3339), from.Add(time.Minute).Format(time.RFC3339))
	}))
}

const balancerConfig = `cluster = "web"
[node]
name = "front%[1]d"
address = "10.58.4.%[1]d:80"
state_dir = "%[2]s/%[1]d"
[gossip]
send = ["239.255.221.20:4445,1"]
accept = ["10.58.4.0/24"]
interval = "400ms"
keys = "%[2]s/keys"
[acme]
directory = "https://10.58.4.5/dir"
ca = "%[2]s/ca.pem"
secret = "%[2]s/secret"
[[route]]
host = ["www.example.test"]
answer = 403
[[listen]]
address = ":80"
redirect = "https"
[[listen]]
address = ":443"
certificates = ["auto"]
[proxy]
max_body = "100B"
`

// balancerLab is a set of real front agents on lab hosts 1 to 4. Their node IDs
// increase with the host number.
type balancerLab struct {
	t            *testing.T
	lab          *lab.Lab
	dir, program string
	ca           *lab.Process
	agents       map[int]*lab.Process
	roots        *x509.CertPool
}

func (f *balancerLab) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *balancerLab) start(hosts ...int) {
	for _, i := range hosts {
		dir := fmt.Sprint(f.dir, "/", i)
		f.must(os.MkdirAll(dir, 0o700))
		f.must(os.WriteFile(dir+"/id", []byte(node.ID{byte(i)}.String()), 0o600))
		f.must(os.WriteFile(dir+".toml", fmt.Appendf(nil, balancerConfig, i, f.dir), 0o600))
		f.agents[i] = f.lab.Host(i).Start(f.t, f.program, "run", "--config", dir+".toml")
	}
}

func (f *balancerLab) kill(hosts ...int) {
	for _, i := range hosts {
		f.must(f.agents[i].Signal(syscall.SIGKILL))
		<-f.agents[i].Done()
	}
}

// fetchCert connects to host i and returns the host's certificate, after verifying the
// certificate as a client would.
func (f *balancerLab) fetchCert(i int) (*x509.Certificate, error) {
	ctx, cancel := context.WithTimeout(f.t.Context(), 10*time.Second)
	defer cancel()
	conn, err := f.lab.Host(5).Dial(ctx, "tcp", fmt.Sprintf("10.58.4.%d:443", i))
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	client := tls.Client(conn, &tls.Config{ServerName: site, RootCAs: f.roots})
	if err := client.HandshakeContext(ctx); err != nil {
		return nil, err
	}
	return client.ConnectionState().PeerCertificates[0], nil
}

// waitForSameCert waits until the hosts all serve the same certificate, which must differ from the
// old one.
func (f *balancerLab) waitForSameCert(old *x509.Certificate, hosts ...int) (leaf *x509.Certificate) {
	f.t.Helper()
	lab.Eventually(f.t, 2*time.Minute, func() error {
		for n, i := range hosts {
			got, err := f.fetchCert(i)
			if err != nil || got.Equal(old) || (n > 0 && !got.Equal(leaf)) {
				return fmt.Errorf("front %d does not serve the new certificate (%v)", i, err)
			}
			leaf = got
		}
		return nil
	})
	return leaf
}

func (f *balancerLab) renew(leaf *x509.Certificate) {
	id, err := protocol.ARIUniqueIdentifier(leaf)
	f.must(err)
	f.must(os.WriteFile(f.dir+"/"+id, nil, 0o600))
}

func (f *balancerLab) wantOrders(after string, want int) {
	f.t.Helper()
	lab.Eventually(f.t, 10*time.Second, func() error {
		if got := strings.Count(f.ca.Output(), "order of"); got != want {
			return fmt.Errorf("%d orders after %s, want %d", got, after, want)
		}
		return nil
	})
	f.t.Log(time.Now().Format("05.0"), after)
}

// newBalancerLab creates the lab and starts the test CA on host 5. The caller must set the program
// field to the agent's binary.
func newBalancerLab(t *testing.T) *balancerLab {
	lab.Need(t, "root", "ip", "nft")
	t.Parallel()
	f := &balancerLab{t: t, dir: t.TempDir(), lab: lab.New(t, 5), agents: map[int]*lab.Process{}, roots: x509.NewCertPool()}
	self, err := os.Executable()
	f.must(err)
	f.ca = f.lab.Host(5).Start(t, self, "pebble", f.dir)
	f.must(f.ca.WaitFor(t.Context(), "ready"))
	root, err := os.ReadFile(f.dir + "/root.pem")
	f.must(err)
	f.roots.AppendCertsFromPEM(root)
	return f
}

func (f *balancerLab) createKeys() {
	f.must(exec.Command(f.program, "keygen", f.dir+"/keys").Run())
	f.must(exec.Command(f.program, "keygen", f.dir+"/secret").Run())
}

func TestNodesShareCertificateFromPebble(t *testing.T) {
	f := newBalancerLab(t)
	f.program = agenttest.BuildAgent(t)
	f.createKeys()
	f.start(4, 3, 2)
	first := f.waitForSameCert(nil, 2, 3, 4)
	f.wantOrders("the start of three fronts", 1)

	f.kill(2)
	f.renew(first)
	second := f.waitForSameCert(first, 3, 4)
	f.wantOrders("the death of the one that orders", 2)

	f.kill(3, 4)
	f.start(4, 3, 2, 1)
	if !f.waitForSameCert(first, 1, 2, 3, 4).Equal(second) {
		t.Error("the certificate changed after the restart")
	}
	f.wantOrders("all have restarted, one with an old certificate, and one has joined", 2)
	out, err := exec.Command(f.program, "status", "--json", "--state-dir", f.dir+"/1").Output()
	f.must(err)
	var view status.View
	f.must(json.Unmarshal(out, &view))
	if c := view.Certificates; len(c) != 1 || c[0].Names[0] != site || !c[0].Until.Equal(second.NotAfter) || (c[0].OrderedBy != "front3" && c[0].OrderedBy != "front4") {
		t.Errorf("the new node's status page has the wrong certificate: %+v", c)
	}

	nft := func(rules string) { f.must(f.lab.Host(1).Command(t.Context(), "nft", rules).Run()) }
	nft("add table ip apart; add chain ip apart in { type filter hook input priority 0; }; " +
		"add rule ip apart in ip saddr 10.58.4.2-10.58.4.4 drop")
	for i := 2; i <= 4; i++ {
		f.lab.Host(i).Shield(f.lab.Host(1).Addr)
	}
	f.renew(second)
	one, other := f.waitForSameCert(second, 1), f.waitForSameCert(second, 2, 3, 4)
	nft("delete table ip apart")
	for i := 2; i <= 4; i++ {
		f.lab.Host(i).Clear()
	}
	if got := f.waitForSameCert(second, 1, 2, 3, 4); !got.NotBefore.Equal(later(one.NotBefore, other.NotBefore)) {
		t.Error("after the partition the older certificate is served")
	}
	f.wantOrders("a partition in which both sides renewed", 4)
	f.kill(1, 2, 3, 4)
}
