package proxy

import (
	"fmt"
	"maps"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"backhand/proxy/route"
)

const rightPassword = "sésame: 1" // of the users in usersFile

// checkLogin is an authentication service that accepts a session, the right password in either
// header, and tokens that begin with "valid".
func checkLogin(w http.ResponseWriter, r *http.Request) {
	time.Sleep(10 * time.Millisecond) // so that concurrent requests overlap
	if value := r.Header.Get("Proxy-Authorization"); value != "" {
		r.Header.Set("Authorization", value)
	}
	name, password, _ := r.BasicAuth()
	token, isValid := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer valid")
	switch session, err := r.Cookie("session"); {
	case err == nil:
		w.Header().Set("Remote-User", session.Value)
	case isValid:
		w.Header().Set("Remote-User", token)
	case password == rightPassword:
		w.Header().Set("Remote-User", name)
	default:
		w.WriteHeader(http.StatusUnauthorized)
	}
}

// wantAdmitted sends ten concurrent requests, in whose header # stands for a different number each.
// It checks that n of them get the given status, and that the others get 429.
func (l *lab) wantAdmitted(n, status int, client, header string) {
	l.t.Helper()
	var wg sync.WaitGroup
	var mu sync.Mutex
	got := map[int]int{status: 0, 429: 0}
	for i := range 10 {
		line := strings.ReplaceAll(header, "#", fmt.Sprint(i))
		if prefix, credentials, ok := strings.Cut(line, "Authorization: Basic "); ok {
			name, password, _ := strings.Cut(credentials, ":")
			line = prefix + basicAuthHeader(name, password)
		}
		wg.Go(func() {
			r := l.getAsHTTPS(client, "/", line)
			mu.Lock()
			defer mu.Unlock()
			got[r.StatusCode]++
		})
	}
	wg.Wait()
	if !maps.Equal(got, map[int]int{status: n, 429: 10 - n}) {
		l.t.Errorf("%s with %q: statuses %v, want %d times %d", client, header, got, n, status)
	}
}

func TestRateByUserLimitsOnlyWrongPasswords(t *testing.T) {
	const office, home = "192.0.2.1", "192.0.2.2"
	for _, kind := range []string{"users", "Authorization", "Proxy-Authorization"} {
		t.Run(kind, func(t *testing.T) {
			inLab(t, func(t *testing.T, l *lab) {
				rules, basic := hourlyRate(3, "user"), kind+": Basic "
				l.addAuthService().respondWith(checkLogin)
				rules.ForwardAuth = l.forwardAuth()
				if kind == "users" {
					rules.ForwardAuth, rules.Users, basic = nil, usersFile, "Authorization: Basic "
				}
				l.startHopWithSite(l.siteWithRoutes(route.Route{Answer: 200, Rules: rules}), echo)
				right := basic + "sha1:" + rightPassword
				l.wantAdmitted(10, 401, office, "Remote-User: forged#")
				l.wantAdmitted(10, 401, office, basic+"sha1:") // as git sends it
				l.wantAdmitted(3, 200, office, right)
				l.wantAdmitted(0, 200, home, right)

				time.Sleep(time.Hour)
				l.wantAdmitted(3, 401, office, basic+"user#:guess")
				l.wantAdmitted(3, 200, office, right)

				// At the limit, a right guess must look like a wrong one.
				time.Sleep(time.Hour)
				for _, client := range []string{office, home} {
					l.wantAdmitted(3, 401, client, basic+"sha1:guess#")
					l.wantAdmitted(0, 200, client, right)
				}
				l.wantAdmitted(3, 200, "192.0.2.3", right)
			})
		})
	}
}

func TestRateByUserWithSessionsAndTokens(t *testing.T) {
	const office = "192.0.2.1"
	inLab(t, func(t *testing.T, l *lab) {
		service, rules := l.addAuthService(), hourlyRate(2, "user")
		rules.ForwardAuth = l.forwardAuth()
		l.startHopWithSite(l.siteWithRoutes(route.Route{Farm: "web", Rules: rules}), echo)
		respondWithStatus := func(status int) {
			service.respondWith(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) })
		}
		respondWithStatus(http.StatusInternalServerError)
		l.wantAdmitted(10, 500, office, "Authorization: Basic ann:"+rightPassword)
		respondWithStatus(http.StatusOK) // anonymous visitors count by address
		l.wantAdmitted(2, 200, office, "Accept: */*")
		service.respondWith(checkLogin)
		l.wantAdmitted(10, 200, office, "Authorization: Bearer valid#")

		respondWithStatus(http.StatusUnauthorized) // the tokens expire
		l.wantAdmitted(10, 401, office, "Authorization: Bearer valid#")
		service.respondWith(checkLogin)
		l.wantAdmitted(2, 401, office, "Authorization: Basic eve:guess#")
		l.wantAdmitted(2, 200, office, "Authorization: Bearer valid-new")

		service.takeRequests()
		l.wantAdmitted(2, 401, office, "Authorization: Bearer guess#")
		if n := len(service.takeRequests()); n != 2 {
			t.Errorf("the service saw %d guesses, want 2", n)
		}
		l.wantAdmitted(10, 200, office, "Cookie: session=user#")
		l.wantAdmitted(1, 200, "192.0.2.2", "Cookie: session=user0")
	})
}

func TestOutcomeNamesTheUser(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addAuthService().respondWith(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("X-User-Token", "secret")
			checkLogin(w, r)
		})
		withToken := l.forwardAuth()
		withToken.CopyHeaders, withToken.Login = []string{"X-User-Token"}, "/login"
		l.startHopWithSite(l.siteWithAuth(l.forwardAuth(),
			route.Route{Path: "/token", ForwardAuth: withToken},
			route.Route{Path: "/users", Users: usersFile},
			route.Route{Path: "/lost", Users: usersFile + ".lost"},
		), func(w http.ResponseWriter, r *http.Request) {
			if r.URL.RawQuery == "refuse" {
				w.WriteHeader(http.StatusUnauthorized)
			}
		})
		right, wrong := basicAuthHeader("sha1", rightPassword), basicAuthHeader("eve", "guess")
		for _, tc := range []struct{ target, header, want string }{
			{"/users", right, `200 "sha1" false`},
			{"/users", "Accept: */*", `401 "" false`},
			{"/users", wrong, `401 "eve" true`},
			{"/users", wrong + "\nConnection: Authorization", `401 "eve" true`},
			{"/users?refuse", right, `401 "sha1" false`},
			{"/lost", right, `401 "" false`},
			{"/admin", annsSession, `200 "ann" false`},
			{"/admin", "Authorization: Bearer expired", `401 "" false`},
			{"/admin", "Proxy-" + wrong + "\n" + right, `401 "eve" true`},
			{"/admin?refuse", annsSession, `401 "ann" false`},
			{"/token", annsSession, `200 "" false`},
			{"/token", wrong, `302 "eve" true`},
			{"/", basicAuthHeader("secret-key", "x"), `200 "" false`},
			{"/?refuse", wrong, `401 "eve" true`},
			{"/?refuse", "Authorization: Basic ZXZl!OmE=", `401 "" true`},
			{"/?refuse", "Authorization: NTLM TlRM", `401 "" false`},
		} {
			l.getAsHTTPS("192.0.2.1", tc.target, tc.header)
			o := l.outcome()
			if got := fmt.Sprintf("%d %q %t", o.Status, o.User, o.WrongPassword); got != tc.want {
				t.Errorf("%s with %q: got %s, want %s", tc.target, tc.header, got, tc.want)
			}
		}
	})
}
