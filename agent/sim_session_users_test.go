//go:build long

package agent

import (
	"cmp"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync"
	"time"
)

// This file models an application with logins, its users' browsers and a shared cache.

// loginFramework says how an application treats its session cookie.
type loginFramework struct {
	name, cookie string
	encode       func(id string) string // the ID is the value's last 16 characters
	acceptsAnyID bool                   // it keeps an unknown ID for a new session
	isLazy       bool                   // only a login starts a session
	isRolling    bool                   // each page sets the cookie
	isShared     bool                   // all hosts have the same store
	isUnnamed    bool                   // its cookie has no session's name
	isPHP        bool
}

func randomKey() string { return fmt.Sprintf("%016x", rand.Uint64()|0xa<<60|1<<56) }

func withPrefix(prefix string) func(string) string {
	return func(id string) string { return prefix + id }
}

var loginFrameworks = []loginFramework{
	{name: "PHP", cookie: "PHPSESSID", encode: withPrefix(""), acceptsAnyID: true, isPHP: true},
	{name: "strict PHP", cookie: "oc7x2k9q", encode: withPrefix(""), isUnnamed: true, isPHP: true},
	{name: "Tomcat", cookie: "JSESSIONID", encode: withPrefix("")},
	{name: "Express", cookie: "connect.sid", encode: withPrefix("s%3A"), isLazy: true},
	{name: "Gitea", cookie: "i_like_gitea", encode: withPrefix(""), isUnnamed: true, acceptsAnyID: true},
	{name: "Django", cookie: "sessionid", encode: withPrefix(""), isLazy: true, isShared: true},
	{
		name: "Laravel", cookie: "shop_session", acceptsAnyID: true, isRolling: true,
		encode: func(id string) string { return "eyJpdiI6" + strings.Repeat(randomKey(), 12) + id },
	},
}

// loginApp describes an application. /shop/ has its pages, and all else needs no session.
type loginApp struct {
	loginFramework
	attributes      string
	renewsAtLogin   bool // with a new ID
	deletesAtLogout bool // the cookie
	filesOpenIt     bool // the session
	otherCookie     string
}

// newHandler returns the application with a store of users by session ID, which outlasts a restart.
// A page's body is its user, or "nobody".
func (a *loginApp) newHandler(store *sync.Map) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		_, page := path.Split(r.URL.Path)
		switch {
		case page == "health":
			return
		case page == "news" || (page == "app.css" && !a.filesOpenIt):
			w.Header().Set("Cache-Control", "public, max-age=20")
			fmt.Fprint(w, page)
			return
		case page == "compare" && a.otherCookie != "":
			w.Header().Add("Set-Cookie", strings.Replace(a.otherCookie, "KEY", randomKey(), 1))
		}
		id, sets := "", a.isRolling
		if c, err := r.Cookie(a.cookie); err == nil {
			id = c.Value[max(len(c.Value)-16, 0):]
		}
		if _, isKnown := store.Load(id); !isKnown && !a.acceptsAnyID {
			id = ""
		}
		if (id == "" && (!a.isLazy || page == "login")) || (page == "login" && a.renewsAtLogin) {
			store.Delete(id)
			id, sets = randomKey(), true
		}
		user := any("nobody")
		if id != "" {
			user, _ = store.LoadOrStore(id, user)
		}
		if page == "login" || (page == "logout" && id != "") {
			user = cmp.Or(r.URL.RawQuery, "nobody")
			store.Store(id, user)
		}
		if page == "logout" && a.deletesAtLogout {
			attributes, _, _ := strings.Cut(a.attributes, "; Max-Age")
			w.Header().Add("Set-Cookie", a.cookie+"=deleted"+attributes+"; Max-Age=0")
		} else if sets {
			w.Header().Add("Set-Cookie", a.cookie+"="+a.encode(id)+a.attributes)
		}
		if a.isPHP {
			w.Header().Set("Expires", "Thu, 19 Nov 1981 08:52:00 GMT")
		}
		w.Header().Set("Cache-Control", "no-store")
		fmt.Fprint(w, user)
	}
}

// simJar holds a browser's cookies, oldest first, by the rules of RFC 6265bis. Unlike
// cookiejar.Jar, it knows SameSite and can be restarted.
type simJar []*http.Cookie

// store adds the cookies of a response. A Domain with a leading dot includes its subdomains.
func (j *simJar) store(req *http.Request, lines []string, now time.Time) {
	for _, line := range lines {
		c, err := http.ParseSetCookie(line)
		if err != nil {
			panic(fmt.Sprintf("%q: %v", line, err))
		}
		c.Path = cmp.Or(c.Path, path.Dir(req.URL.Path))
		if c.Domain == "" {
			c.Domain = req.Host
		} else {
			c.Domain = "." + strings.TrimPrefix(c.Domain, ".")
		}
		if c.MaxAge != 0 {
			c.Expires = now.Add(time.Duration(c.MaxAge) * time.Second)
		}
		isSame := func(o *http.Cookie) bool { return o.Name == c.Name && o.Domain == c.Domain && o.Path == c.Path }
		if i := slices.IndexFunc(*j, isSame); i >= 0 {
			(*j)[i] = c
		} else {
			*j = append(*j, c)
		}
		*j = slices.DeleteFunc(*j, func(c *http.Cookie) bool { return !c.Expires.IsZero() && !c.Expires.After(now) })
	}
}

// addTo gives a request its cookies. isCrossSite means that a page of another site makes it.
func (j *simJar) addTo(req *http.Request, isCrossSite bool, now time.Time) {
	byPath := slices.Clone(*j)
	slices.SortStableFunc(byPath, func(a, b *http.Cookie) int { return len(b.Path) - len(a.Path) })
	for _, c := range byPath {
		switch {
		case !c.Expires.IsZero() && !c.Expires.After(now):
		case c.Domain != req.Host && !(c.Domain[0] == '.' && strings.HasSuffix(req.Host, c.Domain)):
		case !strings.HasPrefix(req.URL.Path, strings.TrimSuffix(c.Path, "/")+"/"):
		case isCrossSite && c.SameSite != http.SameSiteNoneMode && (c.SameSite == http.SameSiteStrictMode || req.Method != "GET"):
		default:
			req.AddCookie(c)
		}
	}
}

func (j *simJar) restart() {
	*j = slices.DeleteFunc(*j, func(c *http.Cookie) bool { return c.Expires.IsZero() })
}

// simAnswer is a response as a browser sees it. Its status is 0 if there is none.
type simAnswer struct {
	status int
	header http.Header
	body   string
}

func answerOf(res *http.Response, err error) simAnswer {
	if err != nil {
		return simAnswer{body: err.Error()}
	}
	defer res.Body.Close()
	body, _ := io.ReadAll(res.Body)
	return simAnswer{res.StatusCode, res.Header, string(body)}
}

// sharedCache stores public responses with their cookies for 20 s, as Apache's mod_cache does.
type sharedCache struct{ entries sync.Map }

func (c *sharedCache) fetch(req *http.Request, from func(*http.Request) simAnswer) simAnswer {
	key := fmt.Sprint(req.Host, req.URL.Path, time.Now().Unix()/20)
	if stored, ok := c.entries.Load(key); ok {
		return stored.(simAnswer)
	}
	a := from(req)
	if caching := a.header.Get("Cache-Control"); strings.Contains(caching, "max-age") && !strings.Contains(caching, "private") {
		c.entries.Store(key, a)
	}
	return a
}
