package main

import (
	"encoding/json"
	"math"
	"math/rand/v2"
	"os"
)

const wordpressDir = "/usr/share/wordpress"

// site holds the blog's paths, as conf/install.php prints them.
type site struct{ Posts, Home, Categories, Searches, API, Files []string }

type pageKind struct {
	percent int // of all page views
	paths   []string
}

func (s site) pageKinds() []pageKind {
	return []pageKind{{70, s.Posts}, {10, s.Home}, {10, s.Categories}, {6, s.Searches}, {4, s.API}}
}

// drawPage returns a random page. Within its kind, popularity falls as 1/rank.
func (s site) drawPage(random *rand.Rand) string {
	kinds := s.pageKinds()
	for n := random.IntN(100); n >= kinds[0].percent; kinds = kinds[1:] {
		n -= kinds[0].percent
	}
	paths := kinds[0].paths
	return paths[int(math.Pow(float64(len(paths)), random.Float64()))-1]
}

// installSite starts the database and installs the blog that all hosts serve.
func (b *benchmark) installSite() error {
	if err := os.CopyFS(".", confFiles); err != nil {
		return err
	}
	if _, err := runScript(`cp -rL ` + wordpressDir + ` wp
		cp conf/wp-config.php wp
		install -D conf/plugin.php wp/wp-content/mu-plugins/testbed.php
		mariadb-install-db --no-defaults --datadir="$PWD/db" --auth-root-authentication-method=normal`,
	); err != nil {
		return err
	}
	g, err := b.cgroups.createHost("db", b.cores)
	if err != nil {
		return err
	}
	if err := b.processes.start("mariadb", g, "mariadbd", "--no-defaults", "--user=root",
		"--datadir="+workDir+"/db", "--socket="+workDir+"/db.sock", "--skip-networking",
		"--query-cache-type=1", "--query-cache-size=128M", "--innodb-flush-log-at-trx-commit=0",
	); err != nil {
		return err
	}
	if err := b.processes.waitFor(func() error {
		_, err := os.Stat("db.sock")
		return err
	}); err != nil {
		return err
	}
	paths, err := runScript("php -d display_errors=stderr conf/install.php")
	if err != nil {
		return err
	}
	return json.Unmarshal(paths, &b.site)
}
