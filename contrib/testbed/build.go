package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// ensureBinary returns the path and commit of backhand, building it unless named is set.
func ensureBinary(ctx context.Context, named, dir string, progress io.Writer) (path, commit string, err error) {
	if named != "" {
		path, err = filepath.Abs(named)
		if err == nil {
			_, err = os.Stat(path)
		}
		return path, "as given", err
	}
	root, err := findRepoRoot()
	if err != nil {
		return "", "", err
	}
	path = filepath.Join(dir, "backhand")
	fmt.Fprintln(progress, "building ./cmd/backhand in", root)
	c := exec.CommandContext(ctx, "go", "build", "-buildvcs=false",
		"-pgo=cmd/backhand/release.pgo", "-o", path, "./cmd/backhand")
	c.Dir, c.Stdout, c.Stderr = root, progress, progress
	c.Env = append(os.Environ(), "CGO_ENABLED=0")
	if err := c.Run(); err != nil {
		return "", "", fmt.Errorf("go build ./cmd/backhand in %s: %w", root, err)
	}
	out, err := exec.CommandContext(ctx, "git", "-C", root, "describe", "--always", "--dirty").Output()
	if err != nil {
		return path, "unknown commit", nil // git is missing, or root is not a repository
	}
	return path, strings.TrimSpace(string(out)), nil
}

// findRepoRoot returns the root of the backhand repository that contains the working directory.
func findRepoRoot() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for {
		text, err := os.ReadFile(filepath.Join(dir, "go.mod"))
		if err == nil && strings.HasPrefix(string(text), "module backhand\n") {
			return dir, nil
		}
		if dir == filepath.Dir(dir) {
			return "", errors.New("not in a clone of backhand: run this inside one, or pass a binary with -backhand")
		}
		dir = filepath.Dir(dir)
	}
}
