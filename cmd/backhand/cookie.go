package main

import (
	"fmt"
	"time"

	"github.com/urfave/cli/v2"

	"backhand/agent/config"
	"backhand/gossip/text/human"
	"backhand/proxy"
)

func cookieCommand() *cli.Command {
	return &cli.Command{
		Name: "cookie", Usage: "sign or verify a routing cookie", ArgsUsage: "stick|stay|farm TARGET",
		Description: "Prints a cookie value as an application would set it, signed with the " +
			"first key of [cookie]:\n" +
			"  stick TARGET  send the client's requests to this member, whatever its state\n" +
			"  stay TARGET   send them to this member while it is eligible and reachable\n" +
			"  farm TARGET   send them to this farm\n" +
			"To try it:\n" +
			"  curl -b \"athena=$(backhand cookie stick app1)\" http://www.example.com/\n" +
			"With --verify and no arguments, decodes a value and exits with 1 if it is not valid.",
		Flags: []cli.Flag{
			configFlag(),
			&cli.StringFlag{
				Name:  "key-file",
				Usage: "read the keys from `FILE` instead of the configured key file",
			},
			&cli.DurationFlag{
				Name: "for", Value: time.Hour,
				Usage: "the `DURATION` for which the cookie is valid, from 1s to 9600h",
			},
			&cli.StringFlag{Name: "verify", Usage: "verify this cookie `VALUE`"},
		},
		Action: withArgs(0, 2, func(c *cli.Context) error {
			switch n := c.Args().Len(); {
			case c.IsSet("verify") && n > 0:
				return usagef("cookie: --verify takes no arguments: remove %q", c.Args().First())
			case c.IsSet("verify"):
				return verifyCookie(c)
			case n < 2:
				return usagef("cookie: missing argument, want %s; see 'backhand cookie --help'",
					c.Command.ArgsUsage)
			}
			return signCookie(c)
		}),
	}
}

// loadCookieConfig loads the cookie signing keys from --key-file or the configuration file.
func loadCookieConfig(c *cli.Context) (*proxy.Cookie, error) {
	if file := c.String("key-file"); file != "" {
		return config.ReadCookie(file)
	}
	return config.CookieOf(c.String("config"))
}

func signCookie(c *cli.Context) error {
	cookie, err := loadCookieConfig(c)
	if err != nil {
		return err
	}
	now := time.Now()
	value, err := cookie.Sign(proxy.Instruction{
		Do: c.Args().Get(0), Target: c.Args().Get(1), Expires: now.Add(c.Duration("for")),
	}, now)
	if err != nil {
		return usagef("cookie: %v", err)
	}
	fmt.Fprintln(c.App.Writer, value)
	return nil
}

func verifyCookie(c *cli.Context) error {
	cookie, err := loadCookieConfig(c)
	if err != nil {
		return err
	}
	in, err := cookie.Verify(c.String("verify"), time.Now())
	switch {
	case err != nil && in.Do == "":
		return fmt.Errorf("cookie: %w", err)
	case err != nil:
		return fmt.Errorf("cookie: %s: %w", formatCookieInstruction(in.Do, in.Target, in.Expires), err)
	}
	fmt.Fprintln(c.App.Writer, formatCookieInstruction(in.Do, in.Target, in.Expires))
	return nil
}

func formatCookieInstruction(do, target string, expires time.Time) string {
	return do + " " + human.Printable(target) + ", until " + expires.UTC().Format("2006-01-02 15:04:05 UTC")
}
