package main

import (
	"fmt"
	"io"
	"net/url"
	"os"
	"slices"

	"github.com/urfave/cli/v2"

	"backhand/agent/config"
	"backhand/cmd/backhand/internal/convert"
)

func convertCommand() *cli.Command {
	return &cli.Command{
		Name: "convert", Usage: "convert an Apache, nginx or HAProxy configuration", ArgsUsage: "FILE",
		Description: "Prints a backhand configuration, with each line's source directive in a " +
			"comment, and all other directives at the end. Unconverted directives and " +
			"differences are also reported on standard error. Included files are read, and no " +
			"file is changed. Use - as FILE for standard input.",
		Flags: []cli.Flag{
			&cli.StringFlag{
				Name:  "from",
				Usage: "input format: `apache|nginx|haproxy`", DefaultText: "detected",
			},
			&cli.StringFlag{Name: "origin", Usage: "the `URL` to which this host's web server will move", DefaultText: "http://127.0.0.1:8080, or the next free port"},
			jsonFlag(),
		},
		Action: withArgs(1, 1, runConvert),
	}
}

func runConvert(c *cli.Context) error {
	opt := convert.Options{Format: c.String("from"), Origin: c.String("origin")}
	if !slices.Contains([]string{"", "apache", "nginx", "haproxy"}, opt.Format) {
		return usagef("convert: --from is %q, want apache, nginx or haproxy", opt.Format)
	}
	if u, err := url.Parse(opt.Origin); opt.Origin != "" && (err != nil || (u.Host == "" && u.Scheme != "unix")) {
		return usagef("convert: --origin is %q, want a URL such as http://127.0.0.1:8080", opt.Origin)
	}
	name, in := "stdin", c.App.Reader
	if file := c.Args().First(); file != "-" {
		f, err := os.Open(file)
		if err != nil {
			return fmt.Errorf("convert: %w", err)
		}
		defer f.Close()
		name, in = file, f
	}
	text, err := io.ReadAll(io.LimitReader(in, convert.MaxFileSize+1))
	if err != nil {
		return fmt.Errorf("convert: %w", err)
	}
	result, err := convert.Convert(name, text, opt)
	if err != nil {
		return usagef("convert: %v", err)
	}
	if c.Bool("json") {
		return printJSON(c.App.Writer, result)
	}
	if _, err := io.WriteString(c.App.Writer, result.TOML); err != nil {
		return fmt.Errorf("convert: %w", err)
	}
	for _, r := range result.Remarks {
		if r.Kind == convert.NotConverted || r.Kind == convert.Approximated {
			fmt.Fprintf(c.App.ErrWriter, "%s: %v\n", r.Heading(), r)
		}
	}
	if result.Origin != "" {
		fmt.Fprintf(c.App.ErrWriter,
			"some requests still go to this host's web server: move it to %s\n", result.Origin)
	}
	if len(result.TOML) > config.MaxFileSize {
		fmt.Fprintf(c.App.ErrWriter,
			"the result exceeds the agent's limit of %d bytes: read the comments, then remove them\n",
			config.MaxFileSize)
	}
	return nil
}
