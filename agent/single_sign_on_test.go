//go:build chromium

package agent

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"backhand/gossip/gossiptest/lab"
)

// startOIDCProvider runs an OpenID Connect provider whose login form accepts any name. The name
// serves as the authorization code.
func startOIDCProvider(t *testing.T) (issuer string) {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	mux, encode := http.NewServeMux(), base64.RawURLEncoding.EncodeToString
	s := httptest.NewUnstartedServer(mux)
	issuer = "http://" + s.Listener.Addr().String()
	sendJSON := func(w http.ResponseWriter, text string) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.WriteString(w, text)
	}
	mux.HandleFunc("/.well-known/openid-configuration", func(w http.ResponseWriter, _ *http.Request) {
		sendJSON(w, fmt.Sprintf(`{"issuer": "%s", "authorization_endpoint": "%[1]s/login", "token_endpoint": "%[1]s/token",
			"jwks_uri": "%[1]s/keys", "id_token_signing_alg_values_supported": ["RS256"]}`, issuer))
	})
	mux.HandleFunc("/keys", func(w http.ResponseWriter, _ *http.Request) {
		sendJSON(w, fmt.Sprintf(`{"keys": [{"kty": "RSA", "e": "AQAB", "n": %q}]}`, encode(key.N.Bytes())))
	})
	mux.HandleFunc("GET /login", func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `<!doctype html><form method="post"><input id="name" name="name"></form>`)
	})
	mux.HandleFunc("POST /login", func(w http.ResponseWriter, r *http.Request) {
		query := url.Values{"code": {r.FormValue("name")}, "state": {r.FormValue("state")}}
		http.Redirect(w, r, r.FormValue("redirect_uri")+"?"+query.Encode(), http.StatusSeeOther)
	})
	mux.HandleFunc("/token", func(w http.ResponseWriter, r *http.Request) {
		claims := fmt.Appendf(nil, `{"iss": %q, "aud": "backhand", "exp": %d, "sub": "%s", "email": "%[3]s@example.com",
			"email_verified": true}`, issuer, time.Now().Add(time.Hour).Unix(), r.FormValue("code"))
		token := encode([]byte(`{"alg": "RS256"}`)) + "." + encode(claims)
		sum := sha256.Sum256([]byte(token))
		signature, err := rsa.SignPKCS1v15(nil, key, crypto.SHA256, sum[:])
		if err != nil {
			t.Error(err)
		}
		sendJSON(w, fmt.Sprintf(`{"access_token": "a", "token_type": "Bearer", "expires_in": 3600, "id_token": %q}`,
			token+"."+encode(signature)))
	})
	s.Start()
	t.Cleanup(s.Close)
	return issuer
}

// Single sign-on must work in a real browser. The front uses the routes from
// access.md, and a second agent serves the application and oauth2-proxy.
func TestSingleSignOnInABrowser(t *testing.T) {
	lab.Need(t, "chromium", "oauth2-proxy")
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `<!doctype html><p id="page">%s at %s</p>`, r.Header["X-Auth-Request-Email"], r.RequestURI)
	}))
	defer app.Close()
	front, member, serviceAddr := prepareAgent(t, ""), prepareAgent(t, ""), freePort(t)
	service := lab.Start(t, exec.Command("oauth2-proxy", "--http-address="+serviceAddr, "--provider=oidc",
		"--oidc-issuer-url="+startOIDCProvider(t), "--client-id=backhand", "--client-secret=secret",
		"--cookie-secret="+strings.Repeat("s", 32), "--cookie-secure=false", "--email-domain=example.com",
		"--reverse-proxy", "--set-xauthrequest", "--redirect-url="+front.url+"/oauth2/callback"))

	guide := manualBlock(t, "access.md#Single sign-on", "toml")
	serves := fmt.Sprintf("[[serve]]\nfarm = 'web'\norigin = %q\n[[serve]]\nfarm = 'auth'\norigin = 'http://%s'\n", app.URL, serviceAddr)
	gossip := []string{freePort(t), freePort(t)}
	front.eventually(func() error {
		_, _, err := get("http://" + serviceAddr + "/ping")
		if err != nil {
			return fmt.Errorf("%w; oauth2-proxy: %s", err, service.Output())
		}
		return nil
	})
	for i, f := range []*fixture{front, member} {
		f.writeConfig(fmt.Sprintf("cluster = 'test'\n[node]\nname = 'n%d'\naddress = '{listen}'\nstate_dir = %q\n"+
			"[[listen]]\naddress = '{listen}'\n[gossip]\nlisten = %q\npeers = [%q]\naccept = ['127.0.0.0/8']\n%s",
			i, f.dir, gossip[i], gossip[1-i], []string{guide[strings.Index(guide, "[[route]]"):], serves}[i]))
		if err := f.open(Options{}); err != nil {
			t.Fatal(err)
		}
		f.run()
	}
	front.eventually(func() error {
		for path, want := range map[string]int{"/": 200, "/oauth2/auth": 401} {
			if status, body := front.get(path); status != want {
				return fmt.Errorf("%s: got %d %q", path, status, body)
			}
		}
		return nil
	})

	runtime.LockOSThread() // Chromium is killed when the thread that started it ends
	defer runtime.UnlockOSThread()
	ctx, stop := chromedp.NewExecAllocator(t.Context(), append(slices.Clone(chromedp.DefaultExecAllocatorOptions[:]),
		chromedp.NoSandbox, chromedp.Flag("disable-component-update", true),
		chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"))...)
	defer stop()
	ctx, closeBrowser := chromedp.NewContext(ctx)
	defer closeBrowser()
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	const target = "/admin/a%20b?c=1&d=%26"
	readInto := func(text *string) chromedp.Action[chromedp.Void] {
		return chromedp.Func(func(ctx context.Context, tab *chromedp.Target) (err error) {
			*text, err = chromedp.Text(chromedp.CSS("#page"))(ctx, tab)
			return err
		})
	}
	const nameField = chromedp.CSS("#name")
	var afterLogin, public string
	if err := chromedp.Do(ctx,
		chromedp.Navigate(front.url+target), chromedp.SendKeys(nameField, "ann\r"), readInto(&afterLogin),
		chromedp.Navigate(front.url+"/"), readInto(&public),
		chromedp.Navigate(front.url+"/oauth2/sign_out?rd=/admin"), chromedp.WaitVisible(nameField),
	); err != nil {
		t.Fatalf("%v\nfront: %s\noauth2-proxy: %s", err, front.logText(), service.Output())
	}
	if afterLogin != "[ann@example.com] at "+target || public != "[] at /" {
		t.Errorf("after the login, the pages are %q and %q", afterLogin, public)
	}
}
