// Command wordpress compares backhand with HAProxy and nginx in front of WordPress, on four hosts
// that are cgroups with CPU quotas. See ../README.md.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"backhand/contrib/internal/proc"
	"backhand/contrib/internal/repo"
)

// prefixVariable passes the prefix of the cgroups' names to the process in the namespaces.
const prefixVariable = "BACKHAND_WORDPRESS_CGROUP"

type options struct {
	binary                  string
	scenarios               []scenario
	balancers               []string
	seeds                   []uint64
	capacity, cores, length float64
}

func main() {
	opt, err := parseFlags(os.Args[1:], os.Stderr)
	if err == nil {
		if prefix := os.Getenv(prefixVariable); prefix != "" && os.Getpid() == 1 {
			err = runBenchmark(opt, newCgroupTree(prefix), os.Stdout)
		} else {
			err = runInNamespaces(opt)
		}
	}
	if err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "wordpress:", err)
		os.Exit(1)
	}
}

// runInNamespaces re-executes this program as the first process of new namespaces. However that
// process ends, the kernel kills its servers and frees its files, so only the cgroups need removal.
func runInNamespaces(opt options) (err error) {
	ctx, stop := signal.NotifyContext(context.Background(),
		os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE)
	defer stop()
	if err := checkPackages("/"); err != nil {
		return err
	}
	if os.Geteuid() != 0 {
		return errors.New("namespaces and cgroups need root: run it as root")
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "backhand-wordpress-")
	if err != nil {
		return err
	}
	tree := newCgroupTree(filepath.Base(dir))
	defer func() { err = errors.Join(err, tree.remove(), os.RemoveAll(dir)) }()
	client, err := tree.createHost("client", opt.cores)
	if err != nil {
		return fmt.Errorf("%w (the cpu controller must be writable; with cgroup v2, "+
			"write +cpu to /sys/fs/cgroup/cgroup.subtree_control)", err)
	}
	binary, commit, err := repo.EnsureBinary(ctx, opt.binary, dir, os.Stderr)
	if err != nil {
		return err
	}
	fmt.Printf("backhand %s; %s, cgroup v%d\n", commit, proc.DescribeMachine(), tree.version)
	argv := append([]string{self}, os.Args[1:]...)
	cmd := exec.CommandContext(ctx, "sh", client.shellArgs(append(argv, "-backhand", binary))...)
	cmd.Env = append(os.Environ(), prefixVariable+"="+tree.prefix, "TMPDIR="+workDir)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:   syscall.CLONE_NEWPID | syscall.CLONE_NEWNET,
		Unshareflags: syscall.CLONE_NEWNS, // unlike Cloneflags, also makes all mounts private
		Setsid:       true,
		Pdeathsig:    syscall.SIGKILL,
	}
	err = cmd.Run()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// checkPackages returns an error that names the Debian packages whose files are missing under root.
func checkPackages(root string) error {
	var missing []string
	for _, p := range []struct{ name, pattern string }{
		{"haproxy", "/usr/sbin/haproxy"},
		{"iproute2", "/sbin/ip"},
		{"mariadb-server-core", "/usr/sbin/mariadbd"},
		{"nginx", "/usr/sbin/nginx"},
		{"php", "/usr/bin/php"},
		{"php-fpm", fpmPattern},
		{"php-mysql", "/usr/lib/php/*/mysqli.so"},
		{"wordpress", wordpressDir + "/index.php"},
		{"wordpress-theme-twentytwentyone", wordpressDir + "/wp-content/themes/twentytwentyone"},
	} {
		if found, _ := filepath.Glob(filepath.Join(root, p.pattern)); len(found) == 0 {
			missing = append(missing, p.name)
		}
	}
	if len(missing) > 0 {
		return errors.New("missing Debian packages: run apt-get install --no-install-recommends " +
			strings.Join(missing, " "))
	}
	return nil
}

func parseFlags(args []string, usage io.Writer) (o options, err error) {
	var names []string
	for _, s := range allScenarios() {
		names = append(names, s.name)
	}
	f := flag.NewFlagSet("wordpress", flag.ContinueOnError)
	f.SetOutput(usage)
	scenarios := f.String("scenarios", strings.Join(names, ","), "scenarios to run")
	balancers := f.String("balancers", strings.Join(allBalancers(), ","), "balancers to compare")
	seeds := f.String("seeds", "1,2,3", "random seeds of the visitors, one trial for each")
	f.StringVar(&o.binary, "backhand", "", "a binary to measure, instead of one built from this clone")
	f.Float64Var(&o.capacity, "capacity", 24, "pages per second that the farm can serve")
	f.Float64Var(&o.cores, "cores", 1, "limit on the real cores for all hosts together")
	f.Float64Var(&o.length, "length", 1, "factor for the duration of all phases")
	if err := f.Parse(args); err != nil {
		return o, err
	}
	if f.NArg() > 0 {
		return o, fmt.Errorf("unexpected arguments %q", f.Args())
	}
	for name := range strings.SplitSeq(*scenarios, ",") {
		i := slices.Index(names, name)
		if i < 0 {
			return o, fmt.Errorf("-scenarios: unknown name %q, want one of %v", name, names)
		}
		s := allScenarios()[i]
		for i, p := range s.phases {
			s.phases[i].duration = time.Duration(o.length * float64(p.duration))
		}
		o.scenarios = append(o.scenarios, s)
	}
	for name := range strings.SplitSeq(*balancers, ",") {
		if !slices.Contains(allBalancers(), name) {
			return o, fmt.Errorf("-balancers: unknown name %q, want one of %v", name, allBalancers())
		}
		o.balancers = append(o.balancers, name)
	}
	for word := range strings.SplitSeq(*seeds, ",") {
		seed, err := strconv.ParseUint(word, 10, 64)
		if err != nil {
			return o, fmt.Errorf("-seeds: invalid seed %q, want a list such as 1,2,3", word)
		}
		o.seeds = append(o.seeds, seed)
	}
	return o, errors.Join(checkRange("-capacity", o.capacity, 5, 500),
		checkRange("-cores", o.cores, .2, 8), checkRange("-length", o.length, .1, 20))
}

func checkRange(name string, v, low, high float64) error {
	if v >= low && v <= high {
		return nil
	}
	return fmt.Errorf("%s is %v: want %v to %v", name, v, low, high)
}
