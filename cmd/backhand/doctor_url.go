package main

import (
	"context"
	"crypto/x509"
	"fmt"
	"net"
	"net/netip"
	"os"

	"github.com/urfave/cli/v2"

	"backhand/agent/control"
	"backhand/cmd/backhand/internal/urlcheck"
	"backhand/gossip/doctor"
)

// runURLDoctor implements 'backhand doctor URL'. It works without an agent or a configuration file.
func runURLDoctor(c *cli.Context) error {
	u, err := urlcheck.ParseURL(c.Args().First())
	if err != nil {
		return usagef("doctor: %v", err)
	}
	opt, err := urlCheckOptions(c)
	if err != nil {
		return err
	}
	var report *doctor.Report
	err = runInterruptible(c.Context, func(ctx context.Context) error {
		report = urlcheck.Run(ctx, u, opt)
		return ctx.Err()
	})
	if err != nil {
		return err
	}
	return printDoctorReport(c, report, nil)
}

func urlCheckOptions(c *cli.Context) (opt urlcheck.Options, err error) {
	opt = urlcheck.Options{Timeout: c.Duration("timeout"), Lookup: net.DefaultResolver.LookupNetIP}
	switch {
	case c.IsSet("for"):
		return opt, usagef("doctor: --for does not apply to a URL: use --timeout")
	case opt.Timeout <= 0:
		return opt, usagef("doctor: --timeout is %v, want a positive duration", opt.Timeout)
	}
	if c.IsSet("resolve") {
		opt.Resolve, err = netip.ParseAddr(c.String("resolve"))
		if err != nil {
			return opt, usagef("doctor: --resolve is %q, want an IP address", c.String("resolve"))
		}
	}
	if c.IsSet("ca") {
		pem, err := os.ReadFile(c.String("ca"))
		if err != nil {
			return opt, usagef("doctor: --ca: %v", err)
		}
		opt.Roots, err = x509.SystemCertPool()
		if err != nil {
			opt.Roots = x509.NewCertPool()
		}
		if !opt.Roots.AppendCertsFromPEM(pem) {
			return opt, usagef("doctor: --ca: %s has no certificate in PEM format", c.String("ca"))
		}
	}
	opt.Trace = func(ctx context.Context, userAgent string) (control.CheckResult, error) {
		client, err := agentClientFromFlags(c)
		if err != nil {
			return control.CheckResult{}, fmt.Errorf("cannot find this host's agent: %w", err)
		}
		ctx, cancel := context.WithTimeout(ctx, opt.Timeout)
		defer cancel()
		return client.Trace(ctx, userAgent)
	}
	return opt, nil
}
