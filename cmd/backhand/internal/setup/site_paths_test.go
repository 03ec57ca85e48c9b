package setup

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
)

var patternCases = map[string]string{
	`^/(admin|private)/.*\.php$`: "/admin/x.php /private/x.php",
	`\.(?:sql|bak)$`:             "/dir/x.sql /dir/x.bak",
	`^\.ht`:                      "/dir/.ht",
	`/\.(?!well-known).*`:        "/dir/.x",
	`(?i)^/v\d{2}/[^/]+(/.*)?$`:  "/v11/x",
	`^login/?$`:                  "/dir/login",
	`(`:                          "",
}

func TestPathsMatching(t *testing.T) {
	for pattern, want := range patternCases {
		if got := strings.Join(pathsMatching(pattern, "/dir/"), " "); got != want {
			t.Errorf("%s: got %q, want %q", pattern, got, want)
		}
	}
}

func FuzzPathsMatching(f *testing.F) {
	for pattern := range patternCases {
		f.Add(pattern)
	}
	f.Fuzz(func(t *testing.T, pattern string) {
		paths := pathsMatching(pattern, "/")
		if len(paths) > 8 || slices.ContainsFunc(paths, func(p string) bool { return !strings.HasPrefix(p, "/") }) {
			t.Errorf("%q: got %q", pattern, paths)
		}
	})
}

func TestTrialPages(t *testing.T) {
	root := t.TempDir()
	for _, err := range []error{
		os.Mkdir(filepath.Join(root, "shop"), 0o700),
		os.WriteFile(filepath.Join(root, "shop/.htaccess"), []byte("RewriteRule ^pay$ -\n<Files a.txt>"), 0o600),
		syscall.Mkfifo(filepath.Join(root, ".htaccess"), 0o600),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, tt := range []struct{ server, text, want string }{
		{
			"nginx", `http { server { listen 81; location /other {} } server { listen 8080; location =/a {} location @b {} }
			server { listen 8080; server_name b.test c.test; location ^~ /c { location ~* \.d$ {} } if ($uri ~ "^/e") {}
			if ($arg_do = login) {} } }`,
			"a.test/ c.test/ a.test/a c.test/c c.test/c/x.d c.test/e c.test/?do=login",
		},
		{
			"apache2", "<Location /status>\n<VirtualHost *:81>\n<Location /other>\n</VirtualHost>\n<VirtualHost *:8080>\nServerName https://c.test:443\n" +
				"DocumentRoot " + root + "\n<Directory " + root + "/a>\n<Files b>\n</Directory>\nRewriteCond %{REQUEST_URI} ^/c\n" +
				"RewriteCond %{QUERY_STRING} do=(log|admin)\nRewriteRule ^/doku.php -\n</VirtualHost>",
			"c.test/ a.test/ c.test/c c.test/doku.php c.test/doku.php?do=log c.test/doku.php?do=admin c.test/a/ c.test/a/b c.test/shop/ c.test/shop/pay c.test/shop/a.txt c.test/status",
		},
	} {
		var got []string
		sites := webServers[tt.server].listSites(configFiles{{[]string{"/main"}, &tt.text}}, loopbackOrigin(8080))
		for _, p := range listTrialPages(sites, []string{"a.test", "c.test"}) {
			if !strings.HasSuffix(p.path, missingPath) {
				got = append(got, p.host+p.path)
			}
		}
		if strings.Join(got, " ") != tt.want {
			t.Errorf("%s: got %s, want %s", tt.server, got, tt.want)
		}
	}
}
