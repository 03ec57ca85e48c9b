// Package convert translates an Apache, nginx or HAProxy configuration into a backhand one.
//
// It parses the source into a tree of directives, from which a converter for each format builds
// sites, farms and listeners. A site has a list of rules, where the first match wins. The rules
// become routes, and the resulting TOML is validated with the agent's own parser.
//
// No directive is dropped silently: it appears next to a line of the result or in the list of
// remarks. An unconverted directive that could deny requests fails closed: all requests in its
// scope get 403, and the scope is said to be closed.
//
// # Values that are not constant
//
// The environment can override HAProxy's presetenv and ${NAME-default}, so these are used only
// where they cannot admit a request. A .if that depends on anything but numbers and known variables
// closes the sections that it touches, unless it only has settings such as timeouts. An nginx
// variable is no constant if an if, a named capture, a script or an auth_request could change it,
// or if break or limit_except could skip its set.
//
// For a single site file, the main file is located only to resolve relative includes, and is not
// read. A wildcard or optional include without matches closes nothing, unless its directory cannot
// be read or located.
package convert

import (
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"backhand/agent/config"
)

// Options configures a conversion.
type Options struct {
	Format string // "apache", "nginx" or "haproxy"; detected if empty
	Origin string // new URL of the local web server; default: first unused loopback port from 8080
}

// RemarkKind is the outcome for a directive that has no exact equivalent.
type RemarkKind string

// The kinds of remarks, most severe first.
const (
	NotConverted    RemarkKind = "not converted"
	Approximated    RemarkKind = "converted with a difference"
	LeftToWebServer RemarkKind = "left to the web server"
	NotNeeded       RemarkKind = "not needed"
)

var kindsBySeverity = []RemarkKind{NotConverted, Approximated, LeftToWebServer, NotNeeded}

// Remark reports a directive that was not converted exactly. Its strings are safe to print.
type Remark struct {
	Kind   RemarkKind `json:"kind"`
	File   string     `json:"file"`
	Line   int        `json:"line"`
	Text   string     `json:"text"`
	Reason string     `json:"why,omitempty"`
	// ClosedScope names the scope that responds with 403 because the directive could deny requests.
	// Such remarks are of kind NotConverted and are listed first.
	ClosedScope string `json:"closed,omitempty"`
}

// Heading returns the title under which the remark is listed.
func (r Remark) Heading() string {
	if r.ClosedScope != "" {
		return "closed with 403"
	}
	return string(r.Kind)
}

// String formats the remark as one line, without its kind.
func (r Remark) String() string {
	s := strings.TrimSuffix(fmt.Sprintf("%s:%d: %s -- %s", r.File, r.Line, r.Text, r.Reason), " -- ")
	if r.ClosedScope != "" {
		s += "; closes " + r.ClosedScope
	}
	return s
}

func (r Remark) sortOrder() int {
	if r.ClosedScope != "" {
		return -1
	}
	return slices.Index(kindsBySeverity, r.Kind)
}

// Result holds the converted configuration and the remarks, which are also appended to the TOML.
type Result struct {
	Format  string   `json:"from"`
	TOML    string   `json:"toml"`
	Origin  string   `json:"origin,omitempty"` // new URL of the local web server, if it is needed
	Remarks []Remark `json:"remarks"`
}

// dialect describes one source format.
type dialect struct {
	parse   func(file, text string) ([]*directive, error)
	convert func(*converter, *directive)
	canDeny func(*directive) bool // reports whether the directive is an access rule
	reasons []unsupportedReason

	// Directive patterns, in the syntax of directive.matches.
	redirectDirectives string // redirect a request or change its path
	localDirectives    string // affect only requests that the web server serves itself
	filterDirectives   string // run in the web server, and also affect proxied requests
	ignoredDirectives  string
}

var dialects = map[string]dialect{
	"apache": {
		parseApache, convertApache, apacheCanDeny, apacheReasons,
		apacheRedirectDirectives, apacheLocalDirectives, apacheFilterDirectives, apacheIgnoredDirectives,
	},
	"nginx": {
		parseNginx, convertNginx, nginxCanDeny, nginxReasons,
		nginxRedirectDirectives, nginxLocalDirectives, nginxFilterDirectives, nginxIgnoredDirectives,
	},
	"haproxy": {parseHAProxy, convertHAProxy, haproxyCanDeny, haproxyReasons, "", "", "", haproxyIgnoredDirectives},
}

// converter holds the format-independent state of one conversion.
type converter struct {
	Options
	dialect           dialect
	baseDir           string   // base of relative paths
	includeDirs       []string // searched after baseDir for a site file's relative includes
	rootGuessed       bool     // the main configuration file was not found
	glob              func(pattern string) ([]string, error)
	includedFileCount int
	apacheModules     []string          // from LoadModule
	apacheDefines     map[string]string // from Define
	tables            []*table
	firstTables       map[string]*table // by header
	farmNames         map[string]bool
	memberNames       map[string]bool
	sites             []*site
	farms             map[string]*farm
	listeners         map[netip.AddrPort]*table
	routeBytes        int // minimum size of the routes so far; limited to config.MaxFileSize

	parsed        *config.Config // the latest result, without hostDependentSettings
	hasExceptions bool           // declareExceptions has marked a route
}

// Convert converts text, the contents of file, and the files that it includes. Unsupported
// directives are reported as remarks, not as errors.
func Convert(file string, text []byte, opt Options) (*Result, error) {
	return (&converter{Options: opt, glob: filepath.Glob}).run(file, text)
}

func (c *converter) run(file string, text []byte) (_ *Result, err error) {
	c.farms, c.listeners = map[string]*farm{}, map[netip.AddrPort]*table{}
	c.firstTables = map[string]*table{}
	c.farmNames = map[string]bool{}
	c.memberNames = map[string]bool{}
	c.baseDir, err = filepath.Abs(filepath.Dir(file))
	if err != nil {
		return nil, err
	}
	top := &directive{}
	top.children, err = c.parseWithIncludes(filepath.Base(file), text, nil)
	if err != nil {
		return nil, err
	}
	if c.Origin == "" {
		c.Origin = fmt.Sprint("http://127.0.0.1:", firstUnusedPort(top, 8080))
	}
	top.linkChildren(new(int))
	c.dialect = dialects[c.Format]
	c.dialect.convert(c, top)
	c.convertResponseRules(top)
	if err := c.finalizeRoutes(top); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	if err := c.declareExceptions(); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	r := &Result{Format: c.Format, Remarks: []Remark{}}
	if c.farms[localFarmKey] != nil || c.findTable("[[serve]]") != nil {
		r.Origin = c.Origin
	}
	inOutput := map[*directive]bool{}
	for _, l := range c.outputLines() {
		for _, d := range l.sources {
			inOutput[d] = true
		}
	}
	c.collectRemarks(top.children, inOutput, r)
	slices.SortStableFunc(r.Remarks, func(a, b Remark) int { return a.sortOrder() - b.sortOrder() })
	r.TOML = c.renderTOML(filepath.Base(file), r)
	return r, nil
}

// finalizeRoutes closes the scopes of unconverted access rules and generates the routes. It repeats
// until the result is valid, because dropping an invalid setting can close another scope.
func (c *converter) finalizeRoutes(top *directive) error {
	for _, s := range c.sites {
		for _, r := range s.rules {
			for _, block := range r.scope {
				if n := len(block.sites); n == 0 || block.sites[n-1] != s {
					block.sites = append(block.sites, s)
				}
			}
		}
	}
	c.failClosedScopes(top)
	c.resolveAddressBasedSites()
	for range maxValidationRounds {
		if err := c.writeSites(); err != nil {
			return err
		}
		if changed, err := c.dropInvalidSettings(); err != nil || (!changed && !c.failClosedScopes(top)) {
			return err
		}
	}
	return errors.New("too many converted settings are invalid: convert fewer sites at once")
}

var (
	anyNumber    = regexp.MustCompile(`(\d+)`)
	loopbackPort = regexp.MustCompile(`(?:127\.0\.0\.1|localhost):(\d+)`)
)

// firstUnusedPort returns the first port, starting at port, that no directive listens on or refers
// to on the loopback address.
func firstUnusedPort(top *directive, port int) int {
	used := map[string]bool{}
	top.containsFunc(func(d *directive) bool {
		pattern := loopbackPort
		if d.name == "listen" || d.name == "bind" {
			pattern = anyNumber
		}
		for _, m := range pattern.FindAllStringSubmatch(d.text, -1) {
			used[m[1]] = true
		}
		return false
	})
	for used[fmt.Sprint(port)] {
		port++
	}
	return port
}

// collectRemarks adds the notes of all directives to r, with a default for unhandled directives.
func (c *converter) collectRemarks(block []*directive, inOutput map[*directive]bool, r *Result) {
	for _, d := range block {
		switch dialect := c.dialect; {
		case inOutput[d] || d.notes != nil || d.isContainer:
		case d.defaultNote != conversionNote{}:
			d.addNote(d.defaultNote.kind, d.defaultNote.reason)
		case d.converted:
			d.addNote(NotNeeded, "its requests get 403, or match an earlier rule or another site")
		case d.matches(dialect.ignoredDirectives):
			d.addNote(NotNeeded, "")
		case d.matches(dialect.localDirectives), d.matches(dialect.filterDirectives):
			d.addNote(LeftToWebServer, "")
		case d.parent.closedScope != "":
			d.addNote(NotConverted, "it is part of "+d.parent.text+", which is closed")
		default:
			d.addNote(NotConverted, c.reasonFor(d))
		}
		for _, n := range d.notes {
			remark := Remark{Kind: n.kind, File: d.file, Line: d.line, Text: d.text, Reason: n.reason}
			if n.kind == LeftToWebServer {
				n = c.webServerNote(d, n.reason)
				remark.Kind, remark.Reason = n.kind, n.reason
			} else if n.kind == NotConverted {
				remark.ClosedScope = d.closedScope
			}
			r.Remarks = append(r.Remarks, remark)
		}
		c.collectRemarks(d.children, inOutput, r)
	}
}
