package config

import (
	"fmt"
	"hash/fnv"
	"io"
	"os"

	"backhand/agent/config/internal/document"
	"backhand/candidacy"
)

// MaxSize is the most bytes a file may have.
const MaxSize = 256 << 10

// Option changes what a file is checked for.
type Option func(*parser)

// ForRun is for an agent that takes requests: there must be a [[listen]].
func ForRun() Option { return func(p *parser) { p.forRun = true } }

// ForAnnounce is for an agent that measures and announces only: node.address is then that of the web server itself,
// [[listen]] does not count, and there must be something to announce and somewhere to send it.
func ForAnnounce() Option { return func(p *parser) { p.announceOnly = true } }

// WithAdvice also warns of what is wrong only in a busy cluster. It is for 'backhand check': a running agent knows how busy
// the cluster is, and says so itself.
func WithAdvice() Option { return func(p *parser) { p.withAdvice = true } }

// Load reads the file and checks it against this host. Mistakes in what it says come as *[Errors], all of them; any other
// error means that it could not be read.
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

// Parse reads a file's text, whose name is only for messages, and checks it. The error is always an *[Errors].
func Parse(name string, text []byte, env Env, reg *candidacy.Registry, opts ...Option) (*Config, error) {
	if len(text) > MaxSize {
		return nil, &Errors{{File: name, Line: 1, Message: fmt.Sprintf("the configuration file is "+
			"too large: the maximum is %d bytes", MaxSize)}}
	}
	top := document.Read(name, text, env.LookupEnv)
	top.UnknownKeyHint = foreignSettingHint
	p := &parser{Diagnostics: top.Diagnostics, env: env, registry: reg, cfg: &Config{Hash: hashOf(text)}}
	p.networkFiles = map[string]networkFile{}
	for _, o := range opts {
		o(p)
	}
	p.parse(top)
	if err := append(collectErrors(p.Diagnostics), p.otherFileErrors...).orNil(); err != nil {
		return nil, err
	}
	for _, w := range p.Warnings() {
		p.cfg.Warnings = append(p.cfg.Warnings, Mistake(w).String())
	}
	p.cfg.redact = newRedactor(p.Variables)
	return p.cfg, nil
}

func hashOf(text []byte) uint64 {
	h := fnv.New64a()
	h.Write(text)
	return h.Sum64()
}

// section is a table of the file.
type section = document.Section

// parser reads one file.
type parser struct {
	*document.Diagnostics
	otherFileErrors []Mistake // in files that this one names, in their order

	env                 Env
	registry            *candidacy.Registry
	forRun              bool
	announceOnly        bool
	withAdvice          bool
	inspectOnly         bool // see Elsewhere
	lenient             bool
	gossipAddressAbsent bool // an address is to come without which there are no other nodes
	hasUnixListener     bool // a [[listen]] that was read is a Unix socket
	cfg                 *Config
	listeners           []listener

	networkFiles map[string]networkFile // by path

	// The tables as they were read, for the lines of what is judged after all of them; serve, farm and route have the order
	// that cfg has.
	statusTable                          *section
	nodeTable, gossipTable               *section
	heartbeatTable                       *section // nil: there is none
	agentCheckTable                      *section // nil: there is none
	athenaTable                          *section // nil: there is none
	athenaListeners                      []listener
	serveTables, farmTables, routeTables []*section
	memberTables                         [][]*section    // by farm
	rewriteTargets                       []rewriteTarget // by route; of those that do not rewrite, the zero value
	sendLines                            []int           // of cfg.Gossip.Send
	peerLines                            []int           // of cfg.Gossip.Peers
	acceptLines                          []int           // of cfg.Gossip.Accept
}

// parse reads table after table, and then judges what takes several of them to know.
func (p *parser) parse(top *section) {
	p.readCluster(top)
	addresses := top.Section("addresses")
	p.readAddresses(addresses)
	p.nodeTable, p.gossipTable = top.Section("node"), top.Section("gossip")
	p.readNode(p.nodeTable)
	p.readGossip(p.gossipTable)
	p.serveTables, p.farmTables, p.routeTables = top.Sections("serve"), top.Sections("farm"), top.Sections("route")
	for _, s := range p.serveTables {
		p.readServe(s)
	}
	for _, s := range p.farmTables {
		p.readFarm(s)
	}
	for _, s := range p.routeTables {
		p.readRoute(s)
	}
	for _, s := range top.Sections("listen") {
		p.readListen(s)
	}
	p.readACME(top.Section("acme"))
	p.cfg.HTTPSPort, p.statusTable = p.httpsPort(), top.Section("status")
	p.readStatus(p.statusTable)
	p.readLog(top.Section("log"))
	p.readProxy(top.Section("proxy"))
	p.readHeartbeat(top.Section("heartbeat"))
	p.readAgentCheck(top.Section("agent_check"))
	p.readAthena(top.Section("athena"))
	p.readCookie(top.Section("cookie"))
	p.readMirrors(top.Sections("mirror"))
	p.resolveRewriteTargets()
	if !p.HasSyntaxError { // otherwise what looks like a table may be a piece of something else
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
	p.addWarnings()
	p.requireUsableListener()
	p.disableGossipIfAddressAbsent()
	p.disableUnprotected()
	p.addClosedTLSListeners()
}

// readConfigFile returns a file, or of one that is too large a little more than MaxSize bytes.
func readConfigFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("read configuration file: %w", err)
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, MaxSize+1))
	if err != nil {
		return nil, fmt.Errorf("read configuration file: %w", err)
	}
	return text, nil
}

// checkRequiredForMode notes what an agent lacks that takes requests, or one that only announces.
func (p *parser) checkRequiredForMode(top *section) {
	if p.forRun && (!top.Has("listen") || top.IsEmptyList("listen")) && p.athenaTable == nil {
		p.Errorf(1, "there is no [[listen]], so the agent cannot accept requests: "+
			`add [[listen]] address = ":80"; only 'backhand announce' runs without one`)
	}
	if p.announceOnly && len(p.serveTables) == 0 {
		p.Errorf(1, "there is no [[serve]], so there is nothing to announce: "+
			`add [[serve]] farm = "web", origin = "http://127.0.0.1:80"`)
	}
	if p.announceOnly && !p.sendsBeats() && !p.reportsLoadExternally() {
		p.Errorf(p.gossipTable.Line(), "there is no gossip.send and no gossip.peers, "+
			`so beats have no destination: set [gossip] send = ["239.255.221.20:4445,1"]`)
	}
}

// addWarnings notes what works and is most likely not meant.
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
	for i, r := range p.cfg.Route {
		p.warnRoute(p.routeTables[i], r)
	}
	for i, f := range p.cfg.Farm {
		p.warnFarm(p.farmTables[i], f)
	}
}

// CheckSyntax returns what keeps any text from being TOML as *[Errors], with what to write instead; nil if nothing does.
func CheckSyntax(name string, text []byte) error {
	return collectErrors(document.Read(name, text, nil).Diagnostics).orNil()
}

func collectErrors(f *document.Diagnostics) (all Errors) {
	for _, m := range f.Errors() {
		all = append(all, Mistake(m))
	}
	return all
}
