package config

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestContainerExamplesAreValid(t *testing.T) {
	const dir = "../../contrib/examples/"
	read := func(file string) string {
		text, err := os.ReadFile(dir + file)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	manifests := read("kubernetes/kustomization.yaml") + read("kubernetes/front.yaml")
	env := hostEnv("10.244.1.7/24")
	env.LookupEnv = func(name string) (string, bool) {
		value := map[string]string{
			"POD_IP": "10.244.1.7", "POD_NETWORK": "10.244.0.0/16",
		}[name]
		return value, strings.Contains(manifests, name)
	}
	env.ReadSecret = func(file string) ([]byte, fs.FileMode, error) {
		if !strings.Contains(manifests, "mountPath: "+filepath.Dir(file)+" ") {
			return nil, 0, fs.ErrNotExist
		}
		return []byte("1 " + secret(1) + "\n"), 0o440, nil
	}
	for _, file := range []string{"compose/backhand.toml", "kubernetes/front.toml", "kubernetes/member.toml"} {
		if c := mustParse(t, read(file), env, ForRun()); len(c.Warnings) > 0 {
			t.Errorf("%s has warnings: %q", file, c.Warnings)
		}
	}
}
