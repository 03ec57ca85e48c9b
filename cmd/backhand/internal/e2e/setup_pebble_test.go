//go:build long

package e2e

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"

	"github.com/letsencrypt/pebble/v2/ca"
	"github.com/letsencrypt/pebble/v2/db"
	"github.com/letsencrypt/pebble/v2/va"
	"github.com/letsencrypt/pebble/v2/wfe"
	"github.com/miekg/dns"
)

// pebbleDirVariable makes the test binary run pebble, Let's Encrypt's CA for tests. It needs its
// own process to validate challenges from a network namespace.
const pebbleDirVariable = "BACKHAND_TEST_PEBBLE"

// runPebble serves ACME on port 14000 until the process is killed. It writes the certificates that
// clients must trust to dir/roots.pem, and resolves each name to the addresses in dir/NAME.
func runPebble(dir string) error {
	nameServer, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	go dns.ActivateAndServe(nameServer, nil, dns.HandlerFunc(func(w dns.ResponseWriter, q *dns.Msg) {
		response, name := new(dns.Msg).SetReply(q), q.Question[0].Name
		addresses, err := os.ReadFile(filepath.Join(dir, name[:len(name)-1]))
		if err == nil && q.Question[0].Qtype == dns.TypeA {
			for address := range strings.FieldsSeq(string(addresses)) {
				record, _ := dns.NewRR(name + " 1 IN A " + address)
				response.Answer = append(response.Answer, record)
			}
		}
		_ = w.WriteMsg(response)
	}))
	logger, store := log.Default(), db.NewMemoryStore()
	const ninetyDays = 90 * 24 * 3600
	signer := ca.New(logger, store, "", "ecdsa", 0, 1, map[string]ca.Profile{"default": {ValidityPeriod: ninetyDays}})
	validator := va.New(logger, 80, 443, false, nameServer.Addr().String(), store)
	web := wfe.New(logger, store, validator, signer, []string{"ca.example.com"}, false, false, 0, 0)
	server := httptest.NewUnstartedServer(logOrders(web.Handler()))
	server.Listener, err = net.Listen("tcp", ":14000")
	if err != nil {
		return err
	}
	server.StartTLS() // its certificate covers *.example.com
	roots := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	if err := os.WriteFile(filepath.Join(dir, "roots.pem"), append(roots, signer.GetRootCert(0).PEM()...), 0o644); err != nil {
		return err
	}
	fmt.Println("pebble is up")
	select {}
}

// logOrders prints "ordered NAME" for each name in a new order.
func logOrders(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var signed struct{ Payload string }
		var order struct{ Identifiers []struct{ Value string } }
		body, _ := io.ReadAll(r.Body)
		_ = json.Unmarshal(body, &signed) // other requests leave order empty
		payload, _ := base64.RawURLEncoding.DecodeString(signed.Payload)
		_ = json.Unmarshal(payload, &order)
		for _, name := range order.Identifiers {
			fmt.Println("ordered", name.Value)
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		next.ServeHTTP(w, r)
	})
}
