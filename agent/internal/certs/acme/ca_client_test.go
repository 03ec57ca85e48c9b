package acme

import (
	"context"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// startPebble starts the test CA pebble, with its HTTP handler wrapped by wrap. The returned
// function applies settings to the node that answers the CA's challenges, and returns that node's
// ACME client.
func startPebble(t *testing.T, eabKey []byte, wrap func(pebble http.Handler) http.HandlerFunc) func(Settings) certAuthority {
	m := New(Config{Log: slog.New(slog.DiscardHandler)})
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, m.Challenge(site, path.Base(r.URL.Path)))
	}))
	t.Cleanup(web.Close)
	pebble, _, names, err := newPebble("127.0.0.1", web.Listener.Addr().(*net.TCPAddr).Port, base64.RawURLEncoding.EncodeToString(eabKey))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { names.Close() })
	server := httptest.NewTLSServer(wrap(pebble))
	t.Cleanup(server.Close)
	return func(s Settings) certAuthority {
		// Add the test's name to the URL. The ACME library caches each CA's directory document (its
		// list of endpoints) by URL, and another test may have used the same port.
		s.Names, s.Directory, s.Roots = []string{site}, server.URL+"/dir?"+t.Name(), x509.NewCertPool()
		s.Roots.AddCert(server.Certificate())
		m.Configure(s)
		return m.settings.Load().authority
	}
}

func requestFor(replaces *x509.Certificate) orderRequest {
	return orderRequest{name: site, replaces: replaces, onPlaced: func(*placedOrder) {}}
}

func TestExternalAccountBinding(t *testing.T) {
	t.Parallel()
	key := []byte("\xff\xfe a key with bytes that base64url encodes differently")
	configure := startPebble(t, key, func(pebble http.Handler) http.HandlerFunc { return pebble.ServeHTTP })
	for _, c := range []struct {
		when, id string
		key      []byte
		ok       bool
	}{
		{"without credentials", "", nil, false},
		{"with a wrong ID", "other", key, false},
		{"with a wrong key", "kid", key[1:], false},
		{"with the credentials", "kid", key, true},
		{"with an account and revoked credentials", "other", key, true},
	} {
		_, f := configure(Settings{EABKeyID: c.id, EABKey: c.key}).order(t.Context(), requestFor(nil))
		if (f == nil) != c.ok || (f != nil && (f.ordered || !strings.Contains(f.remedy, "acme.eab_key_id"))) {
			t.Errorf("%s: %+v", c.when, f)
		}
	}
}

func TestOrderResumesAfterEveryStep(t *testing.T) {
	t.Parallel()
	for _, step := range []string{"authZ", "chalZ", "finalize-order", "certZ"} {
		t.Run(step, func(t *testing.T) {
			t.Parallel()
			ctx, interrupt := context.WithCancel(t.Context())
			defer interrupt()
			var orders atomic.Int32
			ca := startPebble(t, nil, func(pebble http.Handler) http.HandlerFunc {
				return func(w http.ResponseWriter, r *http.Request) {
					if isOrder(r) {
						orders.Add(1)
					}
					if ctx.Err() == nil && strings.HasPrefix(r.URL.Path, "/"+step+"/") {
						pebble.ServeHTTP(httptest.NewRecorder(), r)
						interrupt()
						panic(http.ErrAbortHandler)
					}
					pebble.ServeHTTP(w, r)
				}
			})(Settings{})
			req := orderRequest{name: site}
			req.onPlaced = func(o *placedOrder) { req.resume = o }
			if _, f := ca.order(ctx, req); f == nil || f.fate != orderOpen || ctx.Err() == nil {
				t.Fatalf("the order was not interrupted: %+v", f)
			}
			text, f := ca.order(t.Context(), req)
			if _, err := (pemBundle{PEM: text}).parse(site); f != nil || err != nil || orders.Load() != 1 {
				t.Errorf("%d orders, %+v, %v", orders.Load(), f, err)
			}
		})
	}
}

func TestOverloadedCAGetsOneRequest(t *testing.T) {
	t.Parallel()
	var refused atomic.Int32
	ca := startPebble(t, nil, func(pebble http.Handler) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/dir" || r.Method == http.MethodHead {
				pebble.ServeHTTP(w, r)
				return
			}
			refused.Add(1)
			w.Header().Set("Retry-After", "3600")
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	})(Settings{})
	_, f := ca.order(t.Context(), requestFor(nil))
	if f == nil || f.limit != limitOnAll || f.retryAfter != time.Hour || refused.Load() != 1 || !strings.Contains(f.cause, "503") {
		t.Errorf("%d requests, %+v", refused.Load(), f)
	}
	c, _ := pemBundle{PEM: issueCert(site, time.Now())}.parse(site)
	if window, err := ca.renewalInfo(t.Context(), c.pair.Leaf); window.pause != time.Hour || refused.Load() != 2 {
		t.Errorf("renewal info: %+v, %v", window, err)
	}
}

func TestOrderAfterErrorResponse(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		step   string
		status int
		want   orderFate
	}{
		{"chalZ", http.StatusTooManyRequests, orderOpen},
		{"finalize-order", http.StatusInternalServerError, orderOpen},
		{"finalize-order", http.StatusBadRequest, orderOver},
		{"certZ", http.StatusNotFound, orderOpen},
	} {
		t.Run(fmt.Sprint(c.step, c.status), func(t *testing.T) {
			t.Parallel()
			var repaired atomic.Bool
			configure := startPebble(t, nil, func(pebble http.Handler) http.HandlerFunc {
				return func(w http.ResponseWriter, r *http.Request) {
					if repaired.Load() || !strings.HasPrefix(r.URL.Path, "/"+c.step+"/") {
						pebble.ServeHTTP(w, r)
						return
					}
					w.Header().Set("Content-Type", "application/problem+json")
					w.WriteHeader(c.status)
					fmt.Fprint(w, `{"type": "urn:ietf:params:acme:error:serverInternal"}`)
				}
			})
			ca, req := configure(Settings{}), orderRequest{name: site}
			req.onPlaced = func(o *placedOrder) { req.resume = o }
			if _, f := ca.order(t.Context(), req); f == nil || f.fate != c.want {
				t.Fatalf("got %+v, want the fate %d", f, c.want)
			}
			repaired.Store(true)
			req.onPlaced = func(*placedOrder) { t.Error("a second order was placed") }
			text, f := ca.order(t.Context(), req)
			if _, err := (pemBundle{PEM: text}).parse(site); f != nil || err != nil {
				t.Errorf("%+v, %v", f, err)
			}
			if _, f := configure(Settings{Secret: []byte("new")}).order(t.Context(), req); f == nil || f.fate != orderUnknown {
				t.Errorf("with another account: %+v", f)
			}
		})
	}
}

func TestWholeErrorIsShown(t *testing.T) {
	t.Parallel()
	link := "https://ca.test/unpause;v=1?jwt=" + strings.Repeat("0123456789", 150)
	ca := startPebble(t, nil, func(pebble http.Handler) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			if !isOrder(r) {
				pebble.ServeHTTP(w, r)
				return
			}
			w.Header().Set("Content-Type", "application/problem+json")
			w.Header().Set("Link", `<https://ca.test/dir>;rel="index", <https://ca.test/terms>; rel="terms-of-service"`)
			w.WriteHeader(http.StatusForbidden)
			fmt.Fprintf(w, `{"type": "urn:ietf:params:acme:error:userActionRequired", "detail": "Paused;\nopen %s",
				"instance": "https://ca.test/why", "subproblems": [{"type": "caa", "detail": "forbidden"}]}`, link)
		}
	})(Settings{})
	_, f := ca.order(t.Context(), requestFor(nil))
	if f == nil {
		t.Fatal("the order succeeded")
	}
	now := time.Now()
	stored := orderAttempts{LastError: formatLastError("www1", f)}.rebase(now, now)
	want := "order by www1 failed: the CA returned userActionRequired: Paused, open " + link +
		" See https://ca.test/why - caa: forbidden See https://ca.test/terms "
	if cause, remedy := (State{LastError: stored.LastError}).Failure(); cause != want || remedy != f.remedy {
		t.Errorf("got %q and %q, want %q and %q", cause, remedy, want, f.remedy)
	}
	f.cause = strings.Repeat("x", 1<<20)
	if text := formatLastError("www1", f); len(text) > maxErrorBytes || !strings.HasSuffix(text, f.remedy) {
		t.Errorf("an excessive error has %d bytes, and ends in %q", len(text), text[len(text)-20:])
	}
}
