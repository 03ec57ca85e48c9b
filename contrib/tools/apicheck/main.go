// Apicheck reports changes to a module's exported API that would break code written for a release.
//
// Usage:
//
//	apicheck [-C DIR] [-added] COMMIT...
//
// It compares the working tree with each commit, and exits with status 1 if a change is
// incompatible. With -added, it also lists new exports, including the fields and methods that an
// alias exposes. From the root of the repository:
//
//	go run -C contrib/tools ./apicheck -C ../.. -added HEAD
//
// The rules are those of golang.org/x/exp/apidiff, applied to the module as a whole. A type may
// therefore move to another package if an alias stays behind, and an internal type is checked if
// the public API exposes it. Like apidiff, it rejects a generic type that has become an alias.
package main

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"go/types"
	"io"
	"os"
	"os/exec"
)

var errIncompatible = errors.New("the exported API has incompatible changes")

func main() {
	dir := flag.String("C", ".", "root `directory` of the module")
	listAdded := flag.Bool("added", false, "also list new exports")
	flag.Parse()
	if flag.NArg() == 0 {
		fmt.Fprintln(os.Stderr, "usage: apicheck [-C DIR] [-added] COMMIT...")
		os.Exit(2)
	}
	if err := checkCommits(os.Stdout, *dir, flag.Args(), *listAdded); err != nil {
		fmt.Fprintln(os.Stderr, "apicheck:", err)
		os.Exit(1)
	}
}

// checkCommits compares the module in dir with each commit, and writes one line per change.
func checkCommits(out io.Writer, dir string, commits []string, listAdded bool) error {
	current, err := loadAPI(dir)
	if err != nil {
		return err
	}
	var result error
	for _, commit := range commits {
		released, err := loadCommit(dir, commit)
		if err != nil {
			return err
		}
		for _, change := range compareAPIs(released, current) {
			if !change.Compatible {
				fmt.Fprintf(out, "%s: incompatible: %s\n", commit, change.Message)
				result = errIncompatible
			} else if listAdded {
				fmt.Fprintf(out, "%s: %s\n", commit, change.Message)
			}
		}
	}
	return result
}

// loadCommit returns the API that the module in dir had at a commit.
func loadCommit(dir, commit string) (*types.Package, error) {
	git := exec.Command("git", "-C", dir, "archive", commit)
	git.Stderr = os.Stderr
	archive, err := git.Output()
	if err != nil {
		return nil, fmt.Errorf("reading %s: %w; a shallow clone needs git fetch --unshallow", commit, err)
	}
	checkout, err := os.MkdirTemp("", "apicheck")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(checkout)
	tar := exec.Command("tar", "-x", "-C", checkout)
	tar.Stdin, tar.Stderr = bytes.NewReader(archive), os.Stderr
	if err := tar.Run(); err != nil {
		return nil, fmt.Errorf("extracting %s: %w", commit, err)
	}
	return loadAPI(checkout)
}
