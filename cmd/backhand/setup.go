package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"
	"golang.org/x/sys/unix"

	"backhand/agent"
	"backhand/agent/config"
	"backhand/agent/control"
	"backhand/cmd/backhand/internal/setup"
	"backhand/gossip/doctor"
	"backhand/status"
)

func setupCommand() *cli.Command {
	return &cli.Command{
		Name: "setup", Usage: "write this host's configuration file, or add a site or a host",
		Description: "Writes a short configuration file and a key, runs 'backhand check' and " +
			"'backhand doctor', and prints the commands for the other hosts. In a terminal it " +
			"asks for the host's role, unless you give --balancer, --origin, --server, " +
			"--announce or --watch-only. It " +
			"never overwrites an existing configuration or key file.\n\n" +
			"On a host that is set up, --origin with --domain adds a site as a file in conf.d, or " +
			"updates it. On a front, --domain alone adds HTTPS to its site, or with --farm " +
			"adds a further site. On a member, --origin with --farm joins a further farm. These " +
			"flags, --add-peer, --remove-peer, --shared, --behind, --keep-copies and the " +
			"--dns flags keep your edits, reload the agent, and print the steps for the other hosts.\n\n" +
			"With --domain, the host balances HTTPS and redirects HTTP to it. The fronts " +
			"obtain and share the certificates, which accepts the CA's terms of service. If a " +
			"--peer has a public address, requests between agents use TLS.\n\n" +
			"With --origin, setup edits a local nginx or Apache to pass on each visitor's address " +
			"and scheme. With --announce, the web server is not changed, and fronts " +
			"connect to it directly.\n\n" +
			"If nginx or Apache uses port 80, setup shows the changes that move it to the port " +
			"of --origin. HTTPS sites with certificates from certbot move too. It applies the " +
			"changes only with --move or after you type \"yes\". It adds the new ports, starts " +
			"the agent, then hands it ports 80 and 443. If a step fails, all changes are rolled " +
			"back. If it cannot keep HTTPS working, it changes nothing.",
		Flags: []cli.Flag{
			configFlag(),
			&cli.BoolFlag{Name: "balancer", Usage: "make this host a front (load balancer)"},
			&cli.StringFlag{
				Name:  "origin",
				Usage: "make this host a member, with its web server at `URL`, such as " + setup.DefaultOriginURL,
			},
			&cli.StringSliceFlag{
				Name:  "server",
				Usage: "balance the existing server at `URL`, which needs no agent; may be repeated",
			},
			&cli.StringSliceFlag{
				Name:  "domain",
				Usage: "balance HTTPS for `NAME`, with an automatic certificate; repeat it for each name of one site",
			},
			&cli.StringFlag{Name: "email", Usage: "the contact `ADDRESS` for the certificate authority (CA)"},
			&cli.StringFlag{Name: "acme-directory", Usage: "the directory `URL` of the CA", DefaultText: "Let's Encrypt"},
			&cli.StringFlag{
				Name: "acme-ca", Usage: "verify the CA's own server with the certificates in `FILE`",
				DefaultText: "the system's",
			},
			&cli.BoolFlag{
				Name:  "announce",
				Usage: "make this host a member whose web server keeps its port; the agent does not proxy",
			},
			&cli.BoolFlag{
				Name:  "watch-only",
				Usage: "only show this host's load and disks, as for a database; with --add-peer, the added host's",
			},
			&cli.BoolFlag{
				Name:  "no-clients",
				Usage: "accept requests only from fronts, even after --move",
			},
			&cli.StringSliceFlag{
				Name:  "shared",
				Usage: "an unused IP `ADDRESS` for the fronts to share; may be repeated",
			},
			&cli.StringFlag{
				Name: "cluster", Value: "web",
				Usage: "the name of the `CLUSTER`, the same on all hosts",
			},
			&cli.StringFlag{
				Name: "farm", Value: "web",
				Usage: "the `FARM` (backend pool) to serve or balance; a further site's is named for its domain",
			},
			&cli.StringFlag{
				Name:        "address",
				Usage:       "the `ADDRESS` at which other hosts reach this one, or its network",
				DefaultText: "detected",
			},
			&cli.IntFlag{Name: "port", Value: 80, Usage: "the agent's `PORT` or, with --announce, the web server's"},
			&cli.StringSliceFlag{
				Name: "peer",
				Usage: "the `ADDRESS` of a cluster host, for networks without multicast; repeat " +
					"for each host; PRIVATE+PUBLIC also gives its address for DNS failover",
			},
			&cli.StringSliceFlag{Name: "add-peer", Usage: "add the host at `ADDRESS` to the existing file; may be repeated"},
			&cli.StringSliceFlag{Name: "remove-peer", Usage: "remove the host at `ADDRESS` from the existing file; may be repeated"},
			&cli.StringFlag{Name: "behind", Usage: "trust the `PROXY` in front of the site, which must be cloudflare"},
			&cli.BoolFlag{
				Name:  "keep-copies",
				Usage: "show readers saved copies of public pages while the application fails, or a crowd wants them",
			},
			&cli.StringFlag{Name: "dns-provider", Usage: "keep dead hosts out of DNS at `PROVIDER`: cloudflare or rfc2136"},
			&cli.StringFlag{Name: "dns-key", Usage: "copy the provider's API token or TSIG secret from `FILE`; - is standard input"},
			&cli.StringFlag{Name: "dns-server", Usage: "the zone's primary name `SERVER`, for rfc2136"},
			&cli.StringFlag{Name: "dns-key-name", Usage: "the `NAME` of the TSIG key, for rfc2136"},
			&cli.StringFlag{Name: "dns-key-algorithm", Usage: "the `ALGORITHM` of the TSIG key, for rfc2136", DefaultText: "hmac-sha256"},
			&cli.StringSliceFlag{
				Name: "dns-name", Usage: "maintain the address records of `NAME`; may be repeated",
				DefaultText: "each --domain that is no CNAME, or a random name with --behind",
			},
			&cli.StringFlag{
				Name: "keys",
				Usage: "copy the cluster's keys from `FILE`, followed by acme.secret for --domain " +
					"and dns.key for --dns-provider; - is standard input",
				DefaultText: "the file named keys next to the configuration file, created if missing",
			},
			&cli.BoolFlag{Name: "no-keys", Usage: "set up a cluster without keys"},
			&cli.BoolFlag{
				Name:  "move",
				Usage: "move nginx or Apache off ports 80 and 443 without asking; implies --start",
			},
			&cli.BoolFlag{Name: "start", Usage: "enable and start the services"},
			&cli.BoolFlag{
				Name: "dry-run", Aliases: []string{"n"},
				Usage: "show the new file, or the changes to the existing one and the web server, without applying them",
			},
		},
		Action: noArgs(runSetup),
	}
}

func runSetup(c *cli.Context) error {
	file, err := filepath.Abs(c.String("config"))
	if err != nil {
		return err
	}
	opt := setup.Options{
		ConfigPath: file, Cluster: c.String("cluster"), Farm: c.String("farm"),
		Address: c.String("address"), Port: c.Int("port"), Peers: c.StringSlice("peer"),
		Balancer: c.Bool("balancer"), Shared: c.StringSlice("shared"),
		Origin: c.String("origin"), Announce: c.Bool("announce"), NoClients: c.Bool("no-clients"), WatchOnly: c.Bool("watch-only"),
		Servers: c.StringSlice("server"), Domains: c.StringSlice("domain"), Email: c.String("email"),
		ACMEDirectory: c.String("acme-directory"), ACMECA: c.String("acme-ca"),
		AddPeers: c.StringSlice("add-peer"), RemovePeers: c.StringSlice("remove-peer"), Behind: c.String("behind"),
		DNSProvider: c.String("dns-provider"), DNSKey: c.String("dns-key"), DNSServer: c.String("dns-server"),
		DNSKeyName: c.String("dns-key-name"), DNSKeyAlgorithm: c.String("dns-key-algorithm"),
		DNSNames: c.StringSlice("dns-name"),
		Keys:     c.String("keys"), NoKeys: c.Bool("no-keys"), KeepCopies: c.Bool("keep-copies"),
		Move: c.Bool("move"), Start: c.Bool("start"), DryRun: c.Bool("dry-run"),
		HasCluster: c.IsSet("cluster"), HasFarm: c.IsSet("farm"),
		HasOrigin: c.IsSet("origin"), HasKeys: c.IsSet("keys"), HasPort: c.IsSet("port"),
	}
	err = setup.Run(c.Context, opt, setupEnv(c.App))
	if errors.As(err, new(setup.UsageError)) {
		return usagef("%v", err)
	}
	return err
}

func setupEnv(app *cli.App) setup.Env {
	_, terminalErr := unix.IoctlGetTermios(unix.Stdin, unix.TCGETS)
	command := func(name string) func(context.Context, string) error {
		return func(ctx context.Context, file string) error {
			if code := run(ctx, []string{"backhand", name, "--config", file}, app.Writer, app.Writer); code != exitOK {
				return exitCode(code)
			}
			return nil
		}
	}
	return setup.Env{
		Stdin: app.Reader, Stdout: app.Writer, IsTerminal: terminalErr == nil,
		ServiceConfigPath: defaultConfigPath, KeyFileHeader: keyFileHeader,
		Sanitize: sanitizeRemoteText, Doctor: fetchDoctorReport, DoctorConfig: doctorConfig,
		Check: command("check"), Reload: command("reload"),
		View: func(ctx context.Context, file string) (status.View, error) {
			client, err := newAgentClient("", file)
			if err != nil {
				return status.View{}, err
			}
			return fetchView(ctx, client)
		},
		CheckDNS: func(ctx context.Context, cfg *config.Config) []doctor.Result {
			return agent.CheckDNSFailover(ctx, control.NewClient(cfg.Node.StateDir), cfg)
		},
		GuardMove: func(ctx context.Context, move func(context.Context) error) error {
			signal.Ignore(syscall.SIGHUP, syscall.SIGPIPE) // finish even if the terminal disconnects
			return runInterruptible(ctx, func(ctx context.Context) error {
				if err := move(ctx); err != nil {
					// Print the error here, because runInterruptible drops it after a signal.
					fmt.Fprintln(app.ErrWriter, "backhand: setup:", err)
					return exitCode(exitError)
				}
				return nil
			})
		},
	}
}

// fetchDoctorReport runs 'backhand doctor' for the duration d. Failed checks are not an error.
func fetchDoctorReport(ctx context.Context, file string, d time.Duration) (*doctor.Report, error) {
	var out, errOut bytes.Buffer
	words := []string{"backhand", "doctor", "--for", d.String(), "--json", "--config", file}
	code := run(ctx, words, &out, &errOut)
	report := new(doctor.Report)
	if err := json.Unmarshal(out.Bytes(), report); err != nil {
		return nil, fmt.Errorf("setup: doctor exited with %d: %s", code, strings.TrimSpace(errOut.String()))
	}
	return report, nil
}
