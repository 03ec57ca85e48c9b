package setup

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

func TestStoppedWebServerIsFoundIfItHasThePorts(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	write("nginx", "#!/bin/sh\necho '# configuration file "+dir+"/site:'\n")
	write("systemctl", "#!/bin/sh\ncase \"$1 $3\" in 'is-enabled nginx.service' | *caddy.service) ;; *) exit 1 ;; esac\n")
	for listen, want := range map[string]string{
		"listen 80;": "[nginx]", "listen [::]:443 ssl;": "[nginx]", "listen 127.0.0.1:8080; # listen 80;\n": "[]",
	} {
		write("site", "server { "+listen+" }")
		if got := fmt.Sprint(findStoppedWebServers(t.Context())); got != want {
			t.Errorf("with %q, got %s, want %s", listen, got, want)
		}
	}
}
