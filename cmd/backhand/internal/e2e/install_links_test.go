//go:build long

package e2e

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"testing"
)

// checkPackagedLinks unpacks each kind of package in dist, and follows the links of its manual.
func checkPackagedLinks(t *testing.T, dist string) {
	for format, unpack := range map[string]string{
		"deb": `dpkg-deb -x "$DIST"/*.deb .`,
		"rpm": `cat "$DIST"/*.rpm | rpm2archive - | tar -xz`,
		"tar": `mkdir usr; tar -xf "$DIST"/*.tar.gz -C usr --strip-components=1`,
	} {
		t.Run(format, func(t *testing.T) {
			root := t.TempDir()
			shellIn(t, root, unpack, "DIST="+dist)
			checkRelativeLinks(t, os.DirFS(filepath.Join(root, "usr/share/doc/backhand")))
		})
	}
}

// checkRelativeLinks requires every relative link in a Markdown page to lead to a file in tree.
func checkRelativeLinks(t *testing.T, tree fs.FS) {
	code := regexp.MustCompile("(?ms)^ *```.*?^ *```")
	// This matches inline links, reference definitions and HTML attributes, but no URL with a scheme.
	link := regexp.MustCompile(`(?m)(?:\]\(|^\[[^]]+\]: +|\b(?:src|href)=")([^\s)"#:]+)[\s)"#]`)
	links := 0
	err := fs.WalkDir(tree, ".", func(page string, _ fs.DirEntry, err error) error {
		if err != nil || path.Ext(page) != ".md" {
			return err
		}
		text, err := fs.ReadFile(tree, page)
		for _, m := range link.FindAllStringSubmatch(code.ReplaceAllString(string(text), ""), -1) {
			links++
			if _, err := fs.Stat(tree, path.Join(path.Dir(page), m[1])); err != nil {
				t.Errorf("%s: dead link to %s; see install_manual in contrib/package/build", page, m[1])
			}
		}
		return err
	})
	if err != nil || links < 100 {
		t.Errorf("got %d links and the error %v, want at least 100 links", links, err)
	}
}
