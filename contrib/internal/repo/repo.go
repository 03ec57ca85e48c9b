// Package repo finds the backhand repository and builds the binary that a benchmark measures. By
// default it builds as a release does, without cgo and with [ReleaseProfile], so that results apply
// to the packaged binary. It never writes to the repository.
package repo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// ReleaseProfile is the profile that releases are optimized with, relative to the repository.
const ReleaseProfile = "cmd/backhand/release.pgo"

// FindRoot returns the root of the backhand repository that contains the working directory.
func FindRoot() (string, error) {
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

// EnsureBinary returns the path and commit of the binary to measure. Unless given names one, it
// builds the binary in dir, with flags added to those of go build.
func EnsureBinary(ctx context.Context, given, dir string, progress io.Writer, flags ...string) (path, commit string, err error) {
	if given != "" {
		path, err = filepath.Abs(given)
		if err == nil {
			_, err = os.Stat(path)
		}
		return path, "as given", err
	}
	root, err := FindRoot()
	if err != nil {
		return "", "", err
	}
	path = filepath.Join(dir, "backhand")
	fmt.Fprintln(progress, "building ./cmd/backhand in", root)
	args := []string{"build", "-buildvcs=false", "-pgo=" + ReleaseProfile, "-o", path}
	c := exec.CommandContext(ctx, "go", slices.Concat(args, flags, []string{"./cmd/backhand"})...)
	c.Dir = root
	c.Stdout = progress
	c.Stderr = progress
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
