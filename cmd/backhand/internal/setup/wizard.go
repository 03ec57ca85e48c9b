package setup

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/netip"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strings"

	"backhand/agent/config"
	"backhand/agent/healthcheck"
	"backhand/candidacy"
	"backhand/gossip/text/document"
)

// Run sets up this host. It returns the errors of env's functions unchanged.
func Run(ctx context.Context, opt Options, env Env) error {
	w := &wizard{ctx: ctx, opt: opt, env: env, out: env.Stdout, startServices: opt.Start || opt.Move}
	w.newFiles, w.origins = map[string]string{}, map[string]healthcheck.Config{}
	if opt.WatchOnly {
		if err := opt.checkWatchOnlyFlags(); err != nil {
			return err
		}
	}
	if opt.changesFile() {
		return w.amend()
	}
	w.config.IncludeDir = filepath.Join(filepath.Dir(opt.ConfigPath), "conf.d")
	steps := []func() error{
		w.checkPreconditions, w.checkEdgeFlags, w.chooseAddress, w.inspectHost, w.chooseRole, w.chooseKeys,
		w.planMove, w.validateConfig, w.checkServiceAccess, w.editWebServer, w.checkOrigin, w.compareWithCluster, w.describeEncryption,
		w.chooseMove, w.chooseDomains, w.chooseCopies, w.chooseChecks, w.chooseSitemap, w.configureEdge,
	}
	if opt.WatchOnly {
		steps = []func() error{w.checkPreconditions, w.checkEdgeFlags, w.chooseAddress, w.configureWatchOnly, w.chooseKeys, w.validateConfig}
	}
	if err := w.runSteps(steps...); err != nil {
		return err
	}
	if opt.DryRun {
		fmt.Fprintf(w.out, "\nNothing was changed. %s would be:\n\n%s", opt.ConfigPath, w.config.TOML())
		return nil
	}
	if err := w.applyChanges(); err != nil {
		return err
	}
	if err := w.completeMove(); err != nil {
		return err
	}
	return w.startAndVerify()
}

// wizard holds the state of one run of the setup command.
type wizard struct {
	ctx   context.Context
	opt   Options
	env   Env
	out   io.Writer      // env.Stdout
	input *bufio.Scanner // nil if not interactive

	address       interfaceAddress
	network       netip.Prefix // contains the addresses of all hosts; may be unset
	hosts         []netip.Addr // the peers and this host, sorted; empty with multicast
	portOwner     string       // the program that uses the agent's port, if any
	hasSystemd    bool
	hasWebServer  bool // a web server seems to be running
	config        hostConfig
	original      *originalFile         // nil for a new file
	text          configText            // what parsed was made from
	included      map[string]configText // the existing files that it includes, as edited
	siteFile      string                // of a new site; it is in newFiles
	parsed        *config.Config
	newFiles      map[string]string             // contents of the further files to create, by path
	origins       map[string]healthcheck.Config // the web servers that were inspected, by farm
	givenSecret   string                        // the ACME secret that came with the keys, if any
	givenDNSKey   string                        // likewise
	generatedKey  bool                          // the key is new, so this is the first host
	runningPeers  []netip.Addr                  // the other hosts whose beats arrive
	move          *webServerMove                // nil if no move is needed or possible
	moveErr       error                         // why the web server must be moved by hand
	moveApproved  bool
	startServices bool
	originEdits   []*originEdit // those that have been applied
	redirectWaits bool          // the redirect to HTTPS cannot be turned on yet
}

func (w *wizard) validateConfig() error {
	w.text = configText(w.config.TOML())
	return w.parseText()
}

// parseText sets w.parsed.
func (w *wizard) parseText(opts ...config.Option) error {
	if err := w.original.checkForms(w.text); err != nil {
		return err
	}
	env, err := config.System()
	if err != nil {
		return err
	}
	// Substitute what setup will create. Files that are already in IncludeDir are validated too.
	readSecret := env.ReadSecret
	readFile := env.ReadFile
	readDir := env.ReadDir
	env.ReadSecret = func(file string) ([]byte, fs.FileMode, error) {
		if text, isNew := w.newFiles[file]; isNew {
			return []byte(text), 0o640, nil
		}
		return readSecret(file)
	}
	env.ReadFile = func(file string) ([]byte, error) {
		if text, isNew := w.newFiles[file]; isNew {
			return []byte(text), nil
		}
		if text, isIncluded := w.included[file]; isIncluded {
			return []byte(text), nil
		}
		if w.move != nil && slices.Contains(w.config.Certificates, file) {
			return []byte(w.move.Certificates[file]), nil
		}
		return readFile(file)
	}
	env.ReadDir = func(dir string) ([]fs.DirEntry, error) {
		var planned []fs.DirEntry
		for _, file := range w.listNewIncludes() {
			if dir == filepath.Dir(file) {
				planned = append(planned, plannedFile{name: filepath.Base(file)})
			}
		}
		if _, err := os.Lstat(dir); errors.Is(err, fs.ErrNotExist) {
			return planned, nil
		}
		entries, err := readDir(dir)
		return append(entries, planned...), err
	}
	w.parsed, err = config.Parse(w.opt.ConfigPath, []byte(w.text), env, candidacy.Builtin(), append(opts, config.ForRun())...)
	isUnchanged := w.original != nil && len(w.listChanges())+len(w.listNewIncludes()) == 0
	if err == nil && !isUnchanged {
		err = w.parsed.CheckNames() // the agent would refuse to reload the file
	}
	if list, ok := errors.AsType[*document.Errors](err); ok {
		text := "setup: nothing was written, because the configuration would be invalid:"
		if isUnchanged {
			text = "setup: nothing was changed, because the configuration has errors:"
		} else if w.original != nil {
			text = "setup: nothing was changed, because this change would make the configuration invalid:"
		}
		for _, m := range *list {
			if m.File != w.opt.ConfigPath || isUnchanged { // other lines are not those of any file
				m.Message = m.String()
			}
			text += "\n  " + m.Message
		}
		if w.original != nil && os.Geteuid() != 0 && strings.Contains(text, fs.ErrPermission.Error()) {
			text += "\nRun setup with sudo first, because the agent may have files that you cannot read."
		}
		return usagef("%s", text)
	}
	return err
}

// plannedFile is a directory entry that has only a name.
type plannedFile struct {
	fs.DirEntry
	name string
}

func (f plannedFile) Name() string { return f.name }

// createNewFiles creates w.newFiles. It returns the ones that it has created, even with an error.
func (w *wizard) createNewFiles() (created []string, _ error) {
	for _, file := range slices.Sorted(maps.Keys(w.newFiles)) {
		mode := fs.FileMode(0o640)
		if filepath.Ext(file) == ".toml" {
			mode = 0o644
		}
		if err := createFile(file, w.newFiles[file], mode); err != nil {
			return created, fmt.Errorf("setup: %w: run as root, or choose another path with --config", err)
		}
		created = append(created, file)
	}
	return created, nil
}

func removeFiles(names []string) {
	for _, name := range names {
		_ = os.Remove(name)
	}
}

// applyChanges writes the files and moves the web server. On failure it removes the new files, so
// that setup can be run again.
func (w *wizard) applyChanges() (err error) {
	var created []string
	defer func() {
		if err != nil {
			removeFiles(created)
		}
	}()
	created, err = w.createNewFiles()
	if err != nil {
		return err
	}
	cfg := w.config
	if w.moveApproved {
		cfg.Domains, cfg.NoClients, cfg.Edge = nil, false, edgeConfig{Cloudflare: cfg.Edge.Cloudflare} // see completeMove
	}
	if err := createFile(w.opt.ConfigPath, cfg.TOML(), 0o644); err != nil {
		return fmt.Errorf("setup: %w: run as root, or choose another path with --config", err)
	}
	created = append(created, w.opt.ConfigPath)
	if err := createDir(w.config.IncludeDir); err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("setup: %w: run as root, or choose another path with --config", err)
	}
	fmt.Fprintf(w.out, "\nWrote %s.\n", strings.Join(created, ", "))
	if !w.moveApproved {
		return nil
	}
	return w.env.GuardMove(w.ctx, func(ctx context.Context) error {
		return w.move.Run(ctx, w.out, w.opt.ConfigPath, cfg)
	})
}

// startAndVerify starts the services if requested, runs check and doctor, and prints next steps.
func (w *wizard) startAndVerify() error {
	if _, err := user.LookupGroup(keyGroup); err != nil && w.config.KeyFile != "" {
		fmt.Fprintf(w.out, "The agent's user must be able to read %s: see install.md in the "+
			"manual.\n", strings.Join(w.config.SecretFiles(), " and "))
	}
	if w.startServices {
		if err := runSystemctl(w.ctx, w.enableArgs()...); err != nil {
			w.printNextStep(false)
			return fmt.Errorf("setup: wrote the files, but could not start the services: %w", err)
		}
	}
	fmt.Fprintln(w.out, "\n$ backhand check")
	if err := w.env.Check(w.ctx, w.opt.ConfigPath); err != nil {
		return err
	}
	if err := w.runDoctorChecks(); err != nil {
		return err
	}
	w.retryFailedOrders()
	if !w.config.WatchOnly {
		if w.config.Announce {
			fmt.Fprint(w.out, announceAdvice)
		}
		w.printEdgeSteps()
		w.warnAboutStoppedWebServers()
		w.printWayToMap()
	}
	w.printNextStep(w.startServices)
	return nil
}

// checkPreconditions validates the flags, and enables prompts if they give the host no role.
func (w *wizard) checkPreconditions() error {
	if _, err := os.Lstat(w.opt.ConfigPath); err == nil && !w.opt.DryRun {
		return fmt.Errorf(
			"setup: %s already exists: edit it or move it away; --domain adds a site or HTTPS, "+
				"--origin with --farm joins a farm, --add-peer adds a host, and --dry-run shows a new configuration",
			w.opt.ConfigPath)
	}
	switch {
	case w.opt.Port < 1 || w.opt.Port > 65535:
		return usagef("setup: --port is %d, want a number from 1 to 65535", w.opt.Port)
	case w.opt.NoKeys && w.opt.HasKeys:
		return usagef("setup: use --keys or --no-keys, not both")
	case w.startServices && w.opt.ConfigPath != w.env.ServiceConfigPath:
		return usagef("setup: the service reads %s: omit --config, or omit --start and --move",
			w.env.ServiceConfigPath)
	case w.opt.Balancer || w.opt.HasOrigin || w.opt.Announce || w.opt.WatchOnly || len(w.opt.Servers) > 0:
		if len(w.opt.Domains) == 0 && w.opt.Email+w.opt.ACMEDirectory+w.opt.ACMECA != "" {
			return usagef("setup: --email, --acme-directory and --acme-ca are for certificates: add --domain")
		}
		return nil
	}
	if !w.env.IsTerminal {
		return usagef("setup: use --balancer, --origin %s or both, or --server, --announce or --watch-only, "+
			"or run setup in a terminal", DefaultOriginURL)
	}
	w.input = bufio.NewScanner(w.env.Stdin)
	return nil
}

// prompt returns the user's answer, or defaultAnswer if it is empty, or "" if not interactive.
func (w *wizard) prompt(question, defaultAnswer string) (string, error) {
	if w.input == nil {
		return "", nil
	}
	fmt.Fprintf(w.out, "%s [%s] ", question, defaultAnswer)
	if !w.input.Scan() {
		return "", errors.New("setup: no answer; nothing was changed")
	}
	return cmp.Or(strings.TrimSpace(w.input.Text()), defaultAnswer), nil
}

func (w *wizard) confirm(question, defaultAnswer string) (bool, error) {
	for {
		switch answer, err := w.prompt(question, defaultAnswer); strings.ToLower(answer) {
		case "y", "yes":
			return true, nil
		case "n", "no", "":
			return false, err
		}
	}
}
