package config

import (
	"fmt"
	"hash/fnv"
	"io"
	"os"
	"slices"

	"backhand/candidacy"
	"backhand/gossip/text/document"
	"backhand/proxy/errorpage"
)

// MaxFileSize is the maximum size in bytes of a configuration file with all files that it includes.
const MaxFileSize = 16 << 20

// Option changes how a configuration is validated.
type Option func(*parser)

// ForRun validates for an agent that serves requests, which requires a [[listen]]. If the file sets
// node.announce_only, it is validated as with [ForAnnounce] instead.
func ForRun() Option { return func(p *parser) { p.forRun = true } }

// ForAnnounce validates for an agent that only announces its load. node.address is then the web
// server's address, [[listen]] is ignored, and a [[serve]] and a destination are required.
func ForAnnounce() Option { return func(p *parser) { p.announceOnly = true } }

// WithAdvice adds warnings that matter only in a busy cluster. It is for 'backhand check'; a
// running agent knows the actual load and reports these problems itself.
func WithAdvice() Option { return func(p *parser) { p.withAdvice = true } }

// Load reads a configuration file and the files that it includes, and validates them against this
// host. It returns all validation errors as *[document.Errors]; any other error means that the file at path
// could not be read.
func Load(path string, reg *candidacy.Registry, opts ...Option) (*Config, error) {
	text, err := readConfigFile(path)
	if err != nil {
		return nil, err
	}
	env, err := System()
	if err != nil {
		return nil, err
	}
	c, err := Parse(path, text, env, reg, opts...)
	if err != nil {
		return nil, err
	}
	c.Path = path
	return c, nil
}

// Parse parses and validates text. name is used in messages, and relative include patterns start at
// its directory. Included files are read through env. The error is always *[document.Errors].
func Parse(name string, text []byte, env Env, reg *candidacy.Registry, opts ...Option) (*Config, error) {
	if len(text) > MaxFileSize {
		return nil, &document.Errors{{File: name, Line: 1, Message: fmt.Sprintf("the configuration file is "+
			"too large: the maximum is %d MiB", MaxFileSize>>20)}}
	}
	top := document.Read(name, text, env.LookupEnv)
	top.Instead = foreignSettingHint
	p := &parser{Diagnostics: top.Diagnostics, env: env, registry: reg, cfg: &Config{Hash: hashOf(text)}}
	p.file, p.fileSize = name, len(text)
	p.networkFiles, p.userFiles = map[string]networkFile{}, map[string]bool{}
	for _, o := range opts {
		o(p)
	}
	p.parse(top)
	if err := append(collectErrors(p.Diagnostics), p.otherFileErrors...).OrNil(); err != nil {
		return nil, err
	}
	for _, w := range p.Warnings() {
		p.cfg.Warnings = append(p.cfg.Warnings, w.String())
	}
	p.cfg.redact = newRedactor(p.Variables)
	return p.cfg, nil
}

func hashOf(text []byte) uint64 {
	h := fnv.New64a()
	h.Write(text)
	return h.Sum64()
}

// section is a TOML table.
type section = document.Section

// parser holds the state for parsing one configuration.
type parser struct {
	*document.Diagnostics
	otherFileErrors []document.Diagnostic // errors in referenced files, in the order found

	file     string // name of the main file
	fileSize int

	env                 Env
	registry            *candidacy.Registry
	forRun              bool
	announceOnly        bool
	withAdvice          bool
	inspectOnly         bool // see Elsewhere
	lenient             bool
	gossipAddressAbsent bool // an address that gossip needs is not assigned yet
	hasUnixListener     bool // some [[listen]] is a Unix socket
	forUpgrade          bool
	takesClients        bool // the default of listen.clients
	hasHosts            bool // the file has the setting hosts, which may be invalid
	hostsLine           int
	cfg                 *Config
	listeners           []listener

	networkFiles map[string]networkFile // by path; combined lists by their entries
	userFiles    map[string]bool        // the htpasswd files that were checked
	farms        farmIndex
	sharedChains map[string]*candidacy.Chain // by table name
	dividedSites map[*section]*section       // see mergeRestatedRoutes
	routePaths   map[string]bool             // see hasLongerRoute
	errorPages   map[string]*errorpage.Page  // by path; nil if unusable

	// The parsed tables give line numbers to the cross-table checks. The slices are parallel to
	// those in cfg.
	statusTable, proxyTable              *section
	nodeTable, gossipTable               *section
	heartbeatTable                       *section // nil if absent
	agentCheckTable                      *section // nil if absent
	athenaTable                          *section // nil if absent
	athenaListeners                      []listener
	serveTables, farmTables, routeTables []*section
	memberTables                         [][]*section    // by farm
	rewriteTargets                       []rewriteTarget // by route; zero for routes without "to"
	authTargets                          []authTarget
	sendLines                            []int // line of each cfg.Gossip.Send
	peerLines                            []int // line of each cfg.Gossip.Peers
	acceptLines                          []int // line of each cfg.Gossip.Accept
	mirrorLines                          []int // line of each cfg.Mirror
}

// parse reads each table and then runs the checks that involve several tables.
func (p *parser) parse(top *section) {
	p.sharedChains = map[string]*candidacy.Chain{}
	p.readIncludes(top)
	p.readCluster(top)
	addresses := top.Section("addresses")
	p.readAddresses(addresses)
	p.nodeTable, p.gossipTable = top.Section("node"), top.Section("gossip")
	p.readHosts(top)
	p.readNode(p.nodeTable)
	p.readGossip(p.gossipTable)
	p.serveTables = top.Sections("serve")
	p.farmTables = top.Sections("farm")
	p.routeTables = top.Sections("route")
	for _, s := range p.serveTables {
		p.readServe(s)
	}
	for _, s := range p.farmTables {
		p.readFarm(s)
	}
	p.routeTables, p.dividedSites = p.mergeRestatedRoutes(p.routeTables)
	continueCopies(p.routeTables)
	p.cfg.Route = slices.Grow(p.cfg.Route, len(p.routeTables))
	for _, s := range p.routeTables {
		p.readRoute(s)
	}
	listenTables := top.Sections("listen")
	heartbeat, agentCheck := top.Section("heartbeat"), top.Section("agent_check")
	p.takesClients = p.cfg.Gossip.Alone() || len(p.routeTables) > 0 || heartbeat.Has("send") || agentCheck.Has("listen")
	p.readListeners(listenTables)
	p.readACME(top.Section("acme"))
	p.readDNSFailover(top.Section("dns_failover"))
	p.cfg.HTTPSPort, p.statusTable = p.httpsPort(), top.Section("status")
	p.cfg.redirectsWait = p.mayRedirectsWait()
	p.readStatus(p.statusTable)
	p.readNotify(top.Section("notify"))
	p.readLog(top.Section("log"))
	p.readTracing(top.Section("tracing"))
	p.proxyTable = top.Section("proxy")
	p.readProxy(p.proxyTable)
	p.readHeartbeat(heartbeat)
	p.readAgentCheck(agentCheck)
	p.readAthena(top.Section("athena"))
	p.readCookie(top.Section("cookie"))
	p.readMirrors(top.Sections("mirror"))
	p.resolveRewriteTargets()
	p.resolveAuthTargets()
	p.collectSites()
	p.collectSitemaps()
	if !p.Broken { // after a syntax error, tables may be missing or misread
		top.ReportUnknownKeys()
		p.checkNode()
		p.checkSourceFamily()
		p.checkPeerFamilies()
		p.checkRequiredForMode(top)
		p.checkHeartbeat()
		p.checkAddresses(addresses)
		p.checkWhenEmpty()
		p.checkRoutesAgainstListeners()
		p.checkAllFallbacks()
	}
	p.checkDuplicateRoutes()
	p.nameRoutes()
	p.checkProxyLoops()
	p.checkPortConflicts()
	p.checkAccess()
	p.closeClientCertRules()
	p.addWarnings()
	p.warnUncoveredSites(listenTables)
	p.requireUsableListener()
	p.disableGossipIfAddressAbsent()
	p.disableUnprotected()
	p.addClosedTLSListeners()
}

// readConfigFile reads at most MaxFileSize+1 bytes, so that callers can detect an oversized file.
func readConfigFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("read configuration file: %w", err)
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, MaxFileSize+1))
	if err != nil {
		return nil, fmt.Errorf("read configuration file: %w", err)
	}
	return text, nil
}

// checkRequiredForMode reports missing settings that [ForRun] or [ForAnnounce] requires.
func (p *parser) checkRequiredForMode(top *section) {
	if p.forRun && (!top.Has("listen") || top.IsEmptyList("listen")) && p.athenaTable == nil {
		p.Errorf(1, "there is no [[listen]], so the agent cannot accept requests: "+
			`add [[listen]] address = ":80"; only 'backhand announce' runs without one`)
	}
	if p.cfg.Node.AnnounceOnly && (top.Has("listen") || len(p.routeTables) > 0) {
		p.Warnf(p.nodeTable.LineOf("announce_only"), "[[listen]] and [[route]] have no effect with "+
			"node.announce_only, so no access rules apply on this host: remove them")
	}
	if p.announceOnly && len(p.serveTables) == 0 && !p.cfg.Node.AnnounceOnly { // with that setting, the host is only watched
		p.Errorf(1, "there is no [[serve]], so there is nothing to announce: "+
			`add [[serve]] farm = "web", origin = "http://127.0.0.1:80"`)
	}
	if p.announceOnly && !p.sendsBeats() && !p.reportsLoadExternally() {
		p.Errorf(p.gossipTable.Line(), "there is no gossip.send and no gossip.peers, "+
			`so beats have no destination: set [gossip] send = ["239.255.221.20:4445,1"]`)
	}
}

// addWarnings warns about settings that are valid but probably unintended.
func (p *parser) addWarnings() {
	p.warnUnauthenticatedGossip()
	p.warnAccept()
	p.warnUnreachableNode()
	if p.withAdvice {
		p.warnCapacity()
	}
	p.warnAthena()
	p.warnChains()
	p.warnPatternLikeValues()
	p.warnMisplacedSettings()
	p.warnForgeableClients()
	p.warnAnnouncedOrigins()
	p.warnRoutesWithoutSite()
	for i, r := range p.cfg.Route {
		p.warnRoute(p.routeTables[i], r)
	}
	for i, f := range p.cfg.Farm {
		p.warnFarm(p.farmTables[i], f)
	}
}

// CheckSyntax returns the TOML syntax errors in text, with suggested fixes, as *[document.Errors], or nil.
func CheckSyntax(name string, text []byte) error {
	return collectErrors(document.Read(name, text, nil).Diagnostics).OrNil()
}

func collectErrors(f *document.Diagnostics) (all document.Errors) {
	for _, m := range f.Errors() {
		all = append(all, m)
	}
	return all
}
