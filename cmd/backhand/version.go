package main

import (
	"fmt"
	"runtime"
	"runtime/debug"

	"github.com/urfave/cli/v2"
)

// packaged is the version of a release package. contrib/package/build sets it with -ldflags -X.
var packaged string

// version returns the package version, or else the module version from the build information.
func version() string {
	if packaged != "" {
		return packaged
	}
	info, ok := debug.ReadBuildInfo()
	if !ok || info.Main.Version == "" {
		return "(devel)"
	}
	return info.Main.Version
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
