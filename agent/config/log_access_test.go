package config

import (
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

func TestAccessLogOnSpecialFiles(t *testing.T) {
	env, err := System()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	pipe, socket := filepath.Join(dir, "pipe"), filepath.Join(dir, "socket")
	for file, kind := range map[string]uint32{pipe: syscall.S_IFIFO, socket: syscall.S_IFSOCK} {
		if err := syscall.Mknod(file, kind|0o600, 0); err != nil {
			t.Fatal(err)
		}
	}
	for file, want := range map[string]string{
		pipe: "", "/dev/null": "", "/dev/stdout": "", "/dev/stderr": "",
		socket: "is a socket", pipe + "/log": "not a directory",
	} {
		text := "cluster = 'web'\nnode.state_dir = '" + dir + "'\nlog.access = '" + file + "'"
		if got := strings.Join(mustParse(t, text, env).Warnings, "\n"); !strings.Contains(got, want) || (want == "" && got != "") {
			t.Errorf("%s: got %q, want %q", file, got, want)
		}
	}
}
