package setup

import (
	"context"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"

	"backhand/agent/config"
	"backhand/gossip/doctor"
	"backhand/status"
)

// DefaultOriginURL is where setup looks for a web server, and where it offers to move one.
const DefaultOriginURL = "http://127.0.0.1:8080"

// Options holds the flags of 'backhand setup', whose help describes them.
type Options struct {
	ConfigPath    string // absolute
	Cluster, Farm string
	Address       string
	Port          int
	Peers         []string

	Balancer            bool
	Shared              []string
	Origin              string
	Announce, NoClients bool
	WatchOnly           bool
	Servers             []string

	Domains                      []string
	Email, ACMEDirectory, ACMECA string

	AddPeers, RemovePeers []string

	Behind                                     string
	DNSProvider, DNSKey, DNSServer, DNSKeyName string
	DNSKeyAlgorithm                            string
	DNSNames                                   []string

	KeepCopies bool

	Keys   string
	NoKeys bool

	Move, Start, DryRun bool

	// These report whether the flag was given, even with its default value.
	HasCluster, HasFarm, HasOrigin, HasKeys, HasPort bool
}

// isStandalone reports whether the host only balances static servers, and shares nothing.
func (o Options) isStandalone() bool {
	return len(o.Servers) > 0 && len(o.Peers)+len(o.Shared)+len(o.Domains) == 0 &&
		!o.HasOrigin && !o.HasKeys && !o.HasCluster && o.Address+o.DNSProvider == ""
}

// changesFile reports whether the flags ask for a change to an existing configuration.
func (o Options) changesFile() bool {
	_, err := os.Lstat(o.ConfigPath)
	fitsBoth := o.Behind+o.DNSProvider != "" || o.KeepCopies || len(o.Shared) > 0 || o.namesSite() // a new file and an existing one
	meansExistingFile := err == nil && fitsBoth && !o.hasFlagsForNewFile()
	return len(o.AddPeers)+len(o.RemovePeers) > 0 || meansExistingFile
}

// namesSite reports whether the flags name a site, or a farm for this host to serve.
func (o Options) namesSite() bool { return len(o.Domains) > 0 || (o.HasOrigin && o.HasFarm) }

// hasFlagsForNewFile reports whether a flag is set that applies only to a new configuration.
func (o Options) hasFlagsForNewFile() bool {
	setsRole := o.Announce || o.NoClients || (o.WatchOnly && len(o.AddPeers) == 0)
	setsCluster := o.HasKeys || o.NoKeys || len(o.Servers) > 0
	if setsRole || setsCluster {
		return true
	}
	describesSite := o.HasOrigin || o.HasFarm || o.Move || (o.Start && len(o.Shared) == 0)
	describesHost := o.Balancer || o.HasCluster || o.HasPort || len(o.Peers) > 0 || o.Address+o.Email+o.ACMEDirectory+o.ACMECA != ""
	return (describesSite || describesHost) && !o.namesSite() // otherwise see checkHostFlags
}

// Env connects the wizard to the terminal and to the other commands. No field may be nil.
type Env struct {
	Stdin      io.Reader
	Stdout     io.Writer
	IsTerminal bool // Stdin is a terminal

	ServiceConfigPath string // the file that backhand.service reads
	KeyFileHeader     string // the comment that starts a new key file

	// Sanitize makes untrusted text safe to print.
	Sanitize func(string) string
	// Check runs 'backhand check' and prints its output.
	Check func(ctx context.Context, file string) error
	// Doctor runs 'backhand doctor' for the duration d.
	Doctor func(ctx context.Context, file string, d time.Duration) (*doctor.Report, error)
	// Reload runs 'backhand reload' and prints its output.
	Reload func(ctx context.Context, file string) error
	// View returns the status of the agent that runs the file.
	View func(ctx context.Context, file string) (status.View, error)
	// CheckDNS tests the zone and the credentials of DNS failover.
	CheckDNS func(context.Context, *config.Config) []doctor.Result
	// DoctorConfig extracts the settings that are needed to look for other hosts.
	DoctorConfig func(*config.Config) doctor.Config
	// GuardMove calls move. A signal must cancel its context and let it roll back.
	GuardMove func(ctx context.Context, move func(context.Context) error) error
}

// UsageError is an error in the options or in the user's answers.
type UsageError string

func (e UsageError) Error() string { return string(e) }

func usagef(format string, args ...any) error { return UsageError(fmt.Sprintf(format, args...)) }

// parsePort returns the port number in text, or 0 if it is not one.
func parsePort(text string) uint16 {
	n, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return 0
	}
	return uint16(n)
}

// splitList splits an answer at spaces and commas.
func splitList(text string) []string { return strings.Fields(strings.ReplaceAll(text, ",", " ")) }

// completeURL turns a port, or a host with a port, into a URL.
func completeURL(text string) string {
	switch {
	case parsePort(text) != 0:
		return "http://127.0.0.1:" + text
	case strings.HasPrefix(text, "/"):
		return "unix:" + text
	case text != "" && !strings.Contains(text, ":/"):
		return "http://" + text
	}
	return text
}
