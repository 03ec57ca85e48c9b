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
func ForRun() Option { return func(p *parser) { p.run = true } }

// ForAnnounce is for an agent that measures and announces only: node.address is then that of the web server itself,
// [[listen]] does not count, and there must be something to announce and somewhere to send it.
func ForAnnounce() Option { return func(p *parser) { p.announce = true } }

// WithAdvice also warns of what is wrong only in a busy cluster. It is for 'backhand check': a running agent knows how busy
// the cluster is, and says so itself.
func WithAdvice() Option { return func(p *parser) { p.advice = true } }

// Load reads the file and checks it against this host. Mistakes in what it says come as *[Errors], all of them; any other
// error means that it could not be read.
func Load(path string, reg *candidacy.Registry, opts ...Option) (*Config, error) {
	text, err := read(path)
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
	top.Instead = instead
	p := &parser{Findings: top.Findings, env: env, reg: reg, cfg: &Config{Hash: hashOf(text)}}
	p.networkFiles = map[string]networkFile{}
	for _, o := range opts {
		o(p)
	}
	p.parse(top)
	if err := append(mistakesOf(p.Findings), p.elsewhere...).orNil(); err != nil {
		return nil, err
	}
	for _, w := range p.Warnings() {
		p.cfg.Warnings = append(p.cfg.Warnings, Mistake(w).String())
	}
	p.cfg.hide = hider(p.Variables)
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
	*document.Findings
	elsewhere []Mistake // in files that this one names, in their order

	env      Env
	reg      *candidacy.Registry
	run      bool
	announce bool
	advice   bool
	looks    bool // see Elsewhere
	lenient  bool
	alone    bool // an address is to come without which there are no other nodes
	atSocket bool // a [[listen]] that was read is a Unix socket
	cfg      *Config
	listens  []listener

	networkFiles map[string]networkFile // by path

	// The tables as they were read, for the lines of what is judged after all of them; serve, farm and route have the order
	// that cfg has.
	status             *section
	node, gossip       *section
	heartbeat          *section // nil: there is none
	agentCheck         *section // nil: there is none
	athena             *section // nil: there is none
	athenaAt           []listener
	serve, farm, route []*section
	member             [][]*section // by farm
	goals              []goal       // by route; of those that do not rewrite, the zero value
	sendLines          []int        // of cfg.Gossip.Send
	peerLines          []int        // of cfg.Gossip.Peers
	acceptLines        []int        // of cfg.Gossip.Accept
}

// parse reads table after table, and then judges what takes several of them to know.
func (p *parser) parse(top *section) {
	p.readCluster(top)
	addresses := top.Section("addresses")
	p.readAddresses(addresses)
	p.node, p.gossip = top.Section("node"), top.Section("gossip")
	p.readNode(p.node)
	p.readGossip(p.gossip)
	p.serve, p.farm, p.route = top.Sections("serve"), top.Sections("farm"), top.Sections("route")
	for _, s := range p.serve {
		p.readServe(s)
	}
	for _, s := range p.farm {
		p.readFarm(s)
	}
	for _, s := range p.route {
		p.readRoute(s)
	}
	for _, s := range top.Sections("listen") {
		p.readListen(s)
	}
	p.readACME(top.Section("acme"))
	p.cfg.HTTPSPort, p.status = p.httpsPort(), top.Section("status")
	p.readStatus(p.status)
	p.readLog(top.Section("log"))
	p.readProxy(top.Section("proxy"))
	p.readHeartbeat(top.Section("heartbeat"))
	p.readAgentCheck(top.Section("agent_check"))
	p.readAthena(top.Section("athena"))
	p.readCookie(top.Section("cookie"))
	p.readMirrors(top.Sections("mirror"))
	p.setGoals()
	if !p.Broken { // otherwise what looks like a table may be a piece of something else
		top.Close()
		p.checkNode()
		p.checkSource()
		p.checkPeers()
		p.checkUse(top)
		p.checkHeartbeat()
		p.checkAddresses(addresses)
		p.checkWhenEmpty()
		p.checkRules()
		p.checkForwards()
	}
	p.checkOverlaps()
	p.nameRoutes()
	p.checkOrigins()
	p.checkTaken()
	p.checkAccess()
	p.warn()
	p.closedListeners()
	p.standAlone()
	p.closeUnprotected()
	p.countClosed()
}

// read returns a file, or of one that is too large a little more than MaxSize bytes.
func read(path string) ([]byte, error) {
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

// checkUse notes what an agent lacks that takes requests, or one that only announces.
func (p *parser) checkUse(top *section) {
	if p.run && (!top.Has("listen") || top.Empty("listen")) && p.athena == nil {
		p.Wrong(1, "there is no [[listen]], so the agent cannot accept requests: "+
			`add [[listen]] address = ":80"; only 'backhand announce' runs without one`)
	}
	if p.announce && len(p.serve) == 0 {
		p.Wrong(1, "there is no [[serve]], so there is nothing to announce: "+
			`add [[serve]] farm = "web", origin = "http://127.0.0.1:80"`)
	}
	if p.announce && !p.sends() && !p.tells() {
		p.Wrong(p.gossip.Line(), "there is no gossip.send and no gossip.peers, "+
			`so beats have no destination: set [gossip] send = ["239.255.221.20:4445,1"]`)
	}
}

// warn notes what works and is most likely not meant.
func (p *parser) warn() {
	p.warnTrust()
	p.warnAccept()
	p.warnReach()
	if p.advice {
		p.warnCapacity()
	}
	p.warnAthena()
	p.warnChains()
	p.warnLiterals()
	p.warnMisplacedSettings()
	for i, r := range p.cfg.Route {
		p.warnRoute(p.route[i], r)
	}
	for i, f := range p.cfg.Farm {
		p.warnFarm(p.farm[i], f)
	}
}

// CheckSyntax returns what keeps any text from being TOML as *[Errors], with what to write instead; nil if nothing does.
func CheckSyntax(name string, text []byte) error {
	return mistakesOf(document.Read(name, text, nil).Findings).orNil()
}

func mistakesOf(f *document.Findings) (all Errors) {
	for _, m := range f.Mistakes() {
		all = append(all, Mistake(m))
	}
	return all
}
