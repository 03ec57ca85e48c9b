//go:build long

package e2e

import (
	"cmp"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"backhand/gossip/gossiptest/lab"
)

// serveLogins is both an authentication service and an application with an empty git repository.
func serveLogins(w http.ResponseWriter, r *http.Request) {
	_, password, _ := r.BasicAuth()
	switch path := r.URL.Path; {
	case path == "/outage":
		w.WriteHeader(http.StatusInternalServerError)
	case strings.HasSuffix(path, "/moved"):
		http.Redirect(w, r, "/", http.StatusFound)
	case strings.HasSuffix(path, "/refused"), password != "right" && (path == "/verify" || strings.HasPrefix(path, "/app/")):
		w.Header().Set("WWW-Authenticate", `Basic realm="git"`)
		w.WriteHeader(http.StatusUnauthorized)
	case strings.HasSuffix(path, "/HEAD"):
		fmt.Fprintln(w, "ref: refs/heads/main")
	}
}

const loginRoutes = `
[proxy]
trusted_proxies = ["127.0.0.0/8"]
[log]
access = "{dir}/access"
format = "FORMAT"
[[route]]
path = "/app"
to = "URL/app/"
[[route]]
path = "/users"
to = "URL/users/"
users = "USERS"
[[route]]
path = "/old"
redirect = "/new"
answer = 302
users = "USERS"
[[route]]
path = "/service"
to = "URL/service/"
forward_auth = { url = "URL/verify" }
[[route]]
path = "/browser"
to = "URL/browser/"
forward_auth = { url = "URL/verify", login = "/app/login" }
[[route]]
path = "/outage"
forward_auth = { url = "URL/outage" }
`

func TestFail2banCountsOnlyWrongPasswords(t *testing.T) {
	lab.Need(t, "fail2ban")
	t.Parallel()
	for _, format := range []string{"combined", "json"} {
		t.Run(format, func(t *testing.T) {
			t.Parallel()
			server, users := httptest.NewServer(http.HandlerFunc(serveLogins)), filepath.Join(t.TempDir(), "users")
			defer server.Close()
			h := install(t, "lb", strings.NewReplacer("FORMAT", format, "URL", server.URL, "USERS", users).Replace(loginRoutes))
			h.must(os.WriteFile(users, []byte("ann:{SHA}0nofEXcSAJSXFLGvmfBIpBb11vQ=\n"), 0o600))
			h.start("")
			var want []string
			clients := map[string]string{} // descriptions, by address
			addClient := func(description string, counts bool) string {
				addr := fmt.Sprint("203.0.113.", len(clients)+1)
				clients[addr] = description
				if counts {
					want = append(want, description)
				}
				return addr
			}
			for _, path := range []string{"/users/repo", "/service/repo", "/app/repo"} {
				for _, password := range []string{"right", "wrong"} {
					for _, userInfo := range []string{"", "ann@", "ann:" + password + "@"} {
						url := strings.Replace(h.url, "//", "//"+userInfo, 1) + path
						git := exec.Command("git", "-c", "http.extraHeader=X-Forwarded-Proto: https",
							"-c", "http.extraHeader=X-Forwarded-For: "+addClient("git "+url+" "+password, password == "wrong"),
							"-c", "credential.helper=!echo username=ann; echo password="+password+"; :", "ls-remote", url)
						git.Dir, git.Env = h.dir, []string{"GIT_CONFIG_NOSYSTEM=1", "GIT_TERMINAL_PROMPT=0"}
						if out, err := git.CombinedOutput(); (err == nil) != (password == "right") {
							t.Errorf("%v: %v: %s", git.Args, err, out)
						}
					}
				}
			}
			for _, c := range []struct {
				request, name, password string
				counts                  bool
			}{
				{"GET /users", "", "wrong", true},
				{"GET /users", "-", "wrong", true},
				{"GET /users", "a [01/Jan/2001] \"GET /\" 200 1\n198.51.100.66 - b", "wrong", true},
				{"GET /users/refused", "ann", "right", false},
				{"GET /users/moved", "ann", "right", false},
				{"GET /old", "ann", "right", false},
				{"GET /browser", "ann", "wrong", true},
				{"GET /browser", "", "", false},
				{"GET /outage", "ann", "right", false},
				{"POST /app/login?next=/", "", "", true},
				{"POST /service/login", "", "", false},
				{"GET /app/login", "", "", false},
				{"POST /app/poll?next=/login", "", "", false},
				{"GET /app/last", "", "", false},
			} {
				method, target, _ := strings.Cut(c.request, " ")
				req, err := http.NewRequestWithContext(t.Context(), method, h.url+target, nil)
				h.must(err)
				req.Header = http.Header{
					"X-Forwarded-For": {addClient(fmt.Sprint(c), c.counts)}, "X-Forwarded-Proto": {"https"},
					"User-Agent": {`","wrong_password":true`},
				}
				if c.password != "" {
					req.SetBasicAuth(c.name, c.password)
				}
				res, err := http.DefaultTransport.RoundTrip(req)
				h.must(err)
				res.Body.Close()
			}
			log := filepath.Join(h.dir, "access")
			h.waitUntil("all requests are logged", func() bool {
				text, _ := os.ReadFile(log)
				return strings.Contains(string(text), "/app/last")
			})
			filter, err := filepath.Abs(repository + "/contrib/fail2ban/filter.d/backhand.conf")
			h.must(err)
			out, err := exec.Command("fail2ban-regex", "--usedns=no", "--out=ip", log, filter).CombinedOutput()
			var got []string
			for addr := range strings.FieldsSeq(string(out)) {
				got = append(got, cmp.Or(clients[addr], addr))
			}
			slices.Sort(got)
			slices.Sort(want)
			got = slices.Compact(got)
			if err != nil || !slices.Equal(got, want) {
				t.Errorf("error %v; the filter counts\n%q, want\n%q", err, got, want)
			}
		})
	}
}
