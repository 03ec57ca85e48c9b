// Package convert makes a file for backhand of an httpd.conf, an nginx.conf or an haproxy.cfg.
//
//	source.go, syntax.go                      the three syntaxes, read into one tree of directives
//	apache*.go, nginx*.go, haproxy*.go        what each program means by them, as sites, farms and listeners
//	site.go, rule.go, farm.go                 those as tables: rules of which the first that matches counts become routes
//	table.go, check.go                        the text, from which goes what an agent would not take
//	closure.go, reasons.go                    the final pass, and why directives are not converted
//
// No directive is dropped silently: it appears beside a line of the result or in the list of
// remarks. A directive that could deny a request and is not converted closes its scope with 403.
package convert

import (
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
)

// Options are what the file does not say.
type Options struct {
	Format string // "apache", "nginx" or "haproxy"; "": as the text looks
	Origin string // URL at which this host's web server will be; "": the first port of loopback from 8080 on that the file leaves free
}

// RemarkKind is what became of a directive that is not simply said.
type RemarkKind string

// The kinds, the gravest first.
const (
	NotConverted    RemarkKind = "not converted"
	Approximated    RemarkKind = "converted with a difference"
	LeftToWebServer RemarkKind = "left to the web server"
	NotNeeded       RemarkKind = "not needed"
)

var kindsBySeverity = []RemarkKind{NotConverted, Approximated, LeftToWebServer, NotNeeded}

// Remark is an entry of the list. Its texts are printable.
type Remark struct {
	Kind   RemarkKind `json:"kind"`
	File   string     `json:"file"`
	Line   int        `json:"line"`
	Text   string     `json:"text"`
	Reason string     `json:"why,omitempty"`
	// ClosedScope names the scope that answers 403 because the directive could deny requests and is not
	// converted. Such remarks are of kind Lost and come first.
	ClosedScope string `json:"closed,omitempty"`
}

// Heading returns the title under which the remark is listed.
func (r Remark) Heading() string {
	if r.ClosedScope != "" {
		return "closed with 403"
	}
	return string(r.Kind)
}

// String returns it as one line, without its kind.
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

// Result is the new file, and the list that also stands at its end.
type Result struct {
	Format  string   `json:"from"`
	TOML    string   `json:"toml"`
	Origin  string   `json:"origin,omitempty"` // to which the web server of this host must move; "": it is not needed
	Remarks []Remark `json:"remarks"`
}

// dialect is one of the programs.
type dialect struct {
	parse   func(file, text string) ([]*directive, error)
	convert func(*converter, *directive)
	canDeny func(*directive) bool // reports whether the directive is an access rule
	reasons []unsupportedReason

	// Patterns of directives, separated by spaces.
	redirectDirectives string // redirect a request or change its path
	localDirectives    string // affect only requests that the web server serves itself
	filterDirectives   string // are carried out by the web server, also for proxied requests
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

// converter is one conversion.
type converter struct {
	Options
	dialect           dialect
	baseDir           string   // of which relative paths are
	includeDirs       []string // where the relative includes of a site file are tried, after dir
	rootGuessed       bool     // the main configuration file was not found
	glob              func(pattern string) ([]string, error)
	includedFileCount int               // that were included
	apacheModules     []string          // that Apache loads
	apacheDefines     map[string]string // by its Define
	tables            []*table
	sites             []*site
	farms             map[string]*farm
	listeners         map[netip.AddrPort]*table
	routeBytes        int // of the conditions that keep rules in order
}

// Convert converts the text of a file, and reads the files that it includes. An error means that it cannot be read at all.
func Convert(file string, text []byte, opt Options) (*Result, error) {
	return (&converter{Options: opt, glob: filepath.Glob}).run(file, text)
}

func (c *converter) run(file string, text []byte) (_ *Result, err error) {
	c.farms, c.listeners = map[string]*farm{}, map[netip.AddrPort]*table{}
	if c.baseDir, err = filepath.Abs(filepath.Dir(file)); err != nil {
		return nil, err
	}
	top := &directive{}
	if top.children, err = c.parseWithIncludes(filepath.Base(file), text, nil); err != nil {
		return nil, err
	}
	for port := 8080; c.Origin == ""; port++ {
		if !top.containsFunc(func(d *directive) bool { return usesPort(d, port) }) {
			c.Origin = fmt.Sprint("http://127.0.0.1:", port)
		}
	}
	top.linkChildren(new(int))
	c.dialect = dialects[c.Format]
	c.dialect.convert(c, top)
	if err := c.finalizeRoutes(top); err != nil {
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

// finalizeRoutes closes the scopes of unconverted access rules and writes the routes. It repeats until an
// agent accepts the result, because a rejected setting can close another scope.
func (c *converter) finalizeRoutes(top *directive) error {
	for _, r := range c.allRules() {
		for _, block := range r.scope {
			block.hasRules = true
		}
	}
	c.failClosedScopes(top)
	c.resolveAddressBasedSites()
	for range maxValidationRounds {
		if err := c.writeSites(); err != nil {
			return err
		}
		if changed, err := c.dropInvalidSettings(); err != nil || !changed && !c.failClosedScopes(top) {
			return err
		}
	}
	return errors.New("too many converted settings are invalid: convert fewer sites at once")
}

// usesPort reports whether a directive listens at a port of loopback, or sends something there.
func usesPort(d *directive, port int) bool {
	if d.name == "listen" || d.name == "bind" {
		return strings.Contains(d.text, fmt.Sprint(port))
	}
	return strings.Contains(d.text, fmt.Sprint("127.0.0.1:", port)) || strings.Contains(d.text, fmt.Sprint("localhost:", port))
}

// collectRemarks adds the remarks about directives, and one for each that nobody has seen to.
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
