package acme

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/letsencrypt/pebble/v2/ca"
	"github.com/letsencrypt/pebble/v2/db"
	"github.com/letsencrypt/pebble/v2/va"
	"github.com/letsencrypt/pebble/v2/wfe"
	"github.com/miekg/dns"

	"backhand/gossip/gossiptest/lab"
)

func TestMain(m *testing.M) {
	for name, value := range map[string]string{
		"PEBBLE_VA_NOSLEEP": "1", "PEBBLE_WFE_NONCEREJECT": "0", "PEBBLE_AUTHZREUSE": "0", "HTTPS_PROXY": "", "https_proxy": "",
	} {
		os.Setenv(name, value)
	}
	if len(os.Args) == 3 && os.Args[1] == "pebble" {
		log.Fatal(runCA(os.Args[2]))
	}
	lab.MostlyWaiting(m)
}

// newPebble returns the handler of pebble, Let's Encrypt's test CA, and its root certificate in
// PEM. The CA uses its own name server, which resolves only the test site's name. If eabKey is not
// empty, the CA requires external account binding with the key ID "kid".
func newPebble(address string, port int, eabKey string) (_ http.Handler, root []byte, names io.Closer, err error) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, nil, nil, err
	}
	go dns.ActivateAndServe(ln, nil, dns.HandlerFunc(func(w dns.ResponseWriter, q *dns.Msg) {
		answer := new(dns.Msg).SetReply(q)
		if q.Question[0].Qtype == dns.TypeA && q.Question[0].Name == site+"." {
			rr, _ := dns.NewRR(site + ". 1 IN A " + address)
			answer.Answer = []dns.RR{rr}
		}
		w.WriteMsg(answer)
	}))
	web, root, err := newPebbleWithResolver(ln.Addr().String(), port, eabKey, "default")
	return web, root, ln, err
}

// newPebbleWithResolver returns a pebble test CA that resolves names through the given name server.
// Certificates of the first profile are valid for 1,000 s, and each further profile halves that
// time.
func newPebbleWithResolver(resolver string, port int, eabKey string, profiles ...string) (_ http.Handler, root []byte, err error) {
	quiet, store, offered := log.New(io.Discard, "", 0), db.NewMemoryStore(), map[string]ca.Profile{}
	for i, name := range profiles {
		offered[name] = ca.Profile{ValidityPeriod: 1000 >> i}
	}
	signer := ca.New(quiet, store, "", "ecdsa", 0, 1, offered)
	web := wfe.New(quiet, store, va.New(quiet, port, 0, false, resolver, store), signer, []string{"ca.test"}, false, eabKey != "", 0, 0)
	if eabKey != "" {
		err = store.AddExternalAccountKeyByID("kid", eabKey)
	}
	return web.Handler(), signer.GetRootCert(0).PEM(), err
}

func isOrder(r *http.Request) bool { return r.URL.Path == "/order-plz" }

func TestOrdersAtPebble(t *testing.T) {
	t.Parallel()
	front := New(Config{})
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host, _, _ := net.SplitHostPort(r.Host)
		fmt.Fprint(w, front.Challenge(host, path.Base(r.URL.Path)))
	}))
	defer web.Close()
	pebble, _, names, err := newPebble("127.0.0.1", web.Listener.Addr().(*net.TCPAddr).Port, "")
	if err != nil {
		t.Fatal(err)
	}
	defer names.Close()
	var orders atomic.Int32
	var limited atomic.Bool
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isOrder(r) {
			orders.Add(1)
			if limited.Load() {
				w.Header().Set("Content-Type", "application/problem+json")
				w.Header().Set("Retry-After", "7200")
				w.WriteHeader(http.StatusTooManyRequests)
				fmt.Fprint(w, `{"type": "urn:ietf:params:acme:error:rateLimited", "detail": "too many certificates"}`)
				return
			}
		}
		pebble.ServeHTTP(w, r)
	}))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	roots := x509.NewCertPool()
	with := func(m *Manager, secret string) certAuthority {
		m.Configure(Settings{Names: []string{site}, Directory: server.URL + "/dir", Email: "ops@example.test", Roots: roots, Secret: []byte(secret)})
		return m.settings.Load().authority
	}
	order := func(what string, a certAuthority, old *x509.Certificate, wantOrders int32, remedy string) (*x509.Certificate, *orderFailure) {
		t.Helper()
		text, f := a.order(t.Context(), requestFor(old))
		if n := orders.Swap(0); n != wantOrders || (f == nil) != (remedy == "") || !strings.Contains(cmp.Or(f, &orderFailure{}).remedy, remedy) {
			t.Fatalf("%s: %d orders, %+v; want %d, %q", what, n, f, wantOrders, remedy)
		}
		if f != nil {
			return nil, f
		}
		c, err := pemBundle{PEM: text}.parse(site)
		if err != nil {
			t.Fatalf("%s: %v", what, err)
		}
		return c.pair.Leaf, nil
	}

	if _, f := order("untrusted CA", with(front, "one"), nil, 0, "acme.ca"); f.ordered {
		t.Error("an attempt at an untrusted CA counts as an order")
	}
	roots = x509.NewCertPool()
	roots.AddCert(server.Certificate())
	_, f := order("challenge reaches a node with another secret", with(New(Config{}), "two"), nil, 1, "the same acme.secret")
	if f.fate != orderOver {
		t.Errorf("an order with a failed validation is kept: %+v", f)
	}
	leaf, _ := order("challenge reaches another node", with(New(Config{}), "one"), nil, 1, "")
	if a, err := with(front, "one").renewalInfo(t.Context(), leaf); err != nil || !a.until.After(a.from) || a.retryAfter < time.Hour {
		t.Errorf("advice %+v, %v", a, err)
	}
	order("a renewal after the secret was changed", with(front, "two"), leaf, 2, "")
	limited.Store(true)
	if _, f := order("over the limit", with(front, "two"), leaf, 1, "wait"); f.retryAfter != 2*time.Hour || !f.ordered {
		t.Errorf("over the limit: %+v", f)
	}
}
