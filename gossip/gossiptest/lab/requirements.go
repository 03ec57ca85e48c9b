package lab

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// requirement is a privilege or program that a test may need.
type requirement struct {
	name          string // as given to Need
	check         func() error
	debianPackage string // package that provides it, as named in .ci/run
}

func requirements() []requirement {
	return []requirement{
		{"root", checkRoot, ""},
		{"ip", requireProgram("ip"), "iproute2"},
		{"nft", requireProgram("nft"), "nftables"},
		{"nginx", requireProgram("nginx"), "nginx"},
		{"apache2", requireProgram("apache2"), "apache2"},
		{"certbot", requireProgram("certbot"), "certbot"},
		{"certbot-apache", requireFile("/usr/lib/python3/dist-packages/certbot_apache"), "python3-certbot-apache"},
		{"certbot-nginx", requireFile("/usr/lib/python3/dist-packages/certbot_nginx"), "python3-certbot-nginx"},
		{"ansible", requireProgram("ansible-playbook"), "ansible-core"},
		{"capistrano", requireProgram("cap"), "capistrano"},
		{"ssh", requireProgram("ssh"), "openssh-client"},
		{"sshd", requireFile("/usr/sbin/sshd"), "openssh-server"},
		{"sudo", requireProgram("sudo"), "sudo"},
		{"gunicorn", requireProgram("gunicorn"), "gunicorn"},
		{"django", requireFile("/usr/lib/python3/dist-packages/django"), "python3-django"},
		{"docker-registry", requireProgram("docker-registry"), "docker-registry"},
		{"skopeo", requireProgram("skopeo"), "skopeo"},
		{"tusd", requireProgram("tusd"), ""}, // .ci/run installs it
		{"haproxy", requireProgram("haproxy"), "haproxy"},
		{"php", requireFile("/usr/lib/apache2/modules/libphp*.so"), "libapache2-mod-php"},
		{"php-fpm", requireFile("/usr/sbin/php-fpm*"), "php-fpm"},
		{"svn", requireProgram("svn"), "subversion"},
		{"mod_dav_svn", requireFile("/usr/lib/apache2/modules/mod_dav_svn.so"), "libapache2-mod-svn"},
		{"chromium", requireProgram("chromium"), "chromium"},
		{"firefox", requireProgram("firefox-esr"), "firefox-esr"},
		{"java", requireProgram("javac"), "default-jdk-headless"},
		{"keepalived", requireProgram("keepalived"), "keepalived"},
		{"knot", requireProgram("knotd"), "knot"},
		{"unbound", requireProgram("unbound"), "unbound"},
		{"dnsmasq", requireProgram("dnsmasq"), "dnsmasq-base"},
		{"fail2ban", requireProgram("fail2ban-server"), "fail2ban"},
		{"lintian", requireProgram("lintian"), "lintian"},
		{"logrotate", requireProgram("logrotate"), "logrotate"},
		{"podman", requireProgram("podman"), "podman"},
		{"buildah", requireProgram("buildah"), "buildah"},
		{"runc", requireProgram("runc"), "runc"},
		{"netavark", requireFile("/usr/lib/podman/netavark"), "netavark"},
		{"aardvark-dns", requireFile("/usr/lib/podman/aardvark-dns"), "aardvark-dns"},
		{"iptables", requireProgram("iptables"), "iptables"},
		{"docker-compose", requireProgram("docker-compose"), "docker-compose"},
		{"rpmbuild", requireProgram("rpmbuild"), "rpm"},
		{"curl", requireProgram("curl"), "curl"},
		{"nghttp", requireProgram("nghttp"), "nghttp2-client"},
		{"h2load", requireProgram("h2load"), "nghttp2-client"},
		{"gtlsclient", requireProgram("gtlsclient"), "ngtcp2-client"},
		{"oauth2-proxy", requireProgram("oauth2-proxy"), ""}, // .ci/run installs it
		{"prometheus", requireProgram("promtool"), "prometheus"},
		{"python3", requireProgram("python3"), "python3"},
		{"python3-h2", requireFile("/usr/lib/python3/dist-packages/h2/connection.py"), "python3-h2"},
		{"systemd-analyze", requireProgram("systemd-analyze"), "systemd"},
		{"systemd-socket-activate", requireProgram("systemd-socket-activate"), "systemd"},
		{"wg-quick", requireProgram("wg-quick"), "wireguard-tools"},
		{"wireguard-go", requireProgram("wireguard-go"), "wireguard-go"}, // if the kernel lacks WireGuard
	}
}

// Need declares what a test requires, such as "root", "nginx", "php" (Apache's module and the
// binary) or "python3-h2"; the function requirements lists all names. The test is skipped unless
// BACKHAND_TEST=all is set, as in .ci/run, so that the default run is fast and needs nothing. If it
// is set, a missing requirement fails the test, so that nothing is skipped unnoticed.
func Need(t testing.TB, names ...string) {
	t.Helper()
	checkRequirements(t, requirements(), names...)
	if len(names) > 0 {
		allowRerun(t)
	}
}

func checkRequirements(t testing.TB, known []requirement, names ...string) {
	t.Helper()
	if !allTestsEnabled() {
		t.Skip("needs " + strings.Join(names, ", ") + ": set BACKHAND_TEST=all")
	}
	for _, name := range names {
		if err := checkRequirement(known, name); err != nil {
			t.Fatalf("BACKHAND_TEST=all, but the test %v", err)
		}
	}
}

func checkRequirement(known []requirement, name string) error {
	for _, r := range known {
		if r.name != name {
			continue
		}
		err := r.check()
		if err != nil && r.debianPackage != "" {
			return fmt.Errorf("needs %s: %w (Debian package %s)", name, err, r.debianPackage)
		}
		return err
	}
	return fmt.Errorf("needs %q, which is not a requirement known to package lab", name)
}

func allTestsEnabled() bool { return os.Getenv("BACKHAND_TEST") == "all" }

func checkRoot() error {
	if uid := os.Geteuid(); uid != 0 {
		return fmt.Errorf("needs root, but is running as user %d", uid)
	}
	return nil
}

func requireProgram(name string) func() error {
	return func() error {
		_, err := exec.LookPath(name)
		return err
	}
}

func requireFile(pattern string) func() error {
	return func() error {
		found, err := filepath.Glob(pattern)
		if err == nil && len(found) == 0 {
			err = fmt.Errorf("no %s", pattern)
		}
		return err
	}
}
