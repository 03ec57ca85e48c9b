package main

import (
	"fmt"
	"regexp"
	"runtime"
	"runtime/debug"

	"github.com/urfave/cli/v2"
)

// release is the version of this source tree. contrib/package/build reads this line.
const release = "2.0.0"

// packaged is the version of a release package. contrib/package/build sets it with -ldflags -X.
var packaged string

// version returns the version that the agent shows and announces.
func version() string {
	var module string
	if info, ok := debug.ReadBuildInfo(); ok {
		module = info.Main.Version
	}
	return chooseVersion(packaged, module)
}

// chooseVersion returns the package's version, else the module's if it comes from a tag, else
// [release]. All three begin with "v", because agents compare their versions as text.
func chooseVersion(packaged, module string) string {
	// Go gives an untagged commit a pseudo-version, which contains its time and hash.
	isPseudo := regexp.MustCompile(`\d{14}-[0-9a-f]{12}`).MatchString(module)
	switch {
	case packaged != "":
		return packaged
	case module == "" || module == "(devel)" || isPseudo:
		return "v" + release
	}
	return module
}

func versionCommand() *cli.Command {
	return &cli.Command{
		Name:  "version",
		Usage: "print the backhand and Go versions (same as --version)",
		Flags: []cli.Flag{jsonFlag()},
		Action: noArgs(func(c *cli.Context) error {
			if c.Bool("json") {
				return printJSON(c.App.Writer, map[string]string{"version": version(), "go": runtime.Version()})
			}
			fmt.Fprintf(c.App.Writer, "backhand %s %s\n", version(), runtime.Version())
			return nil
		}),
	}
}
