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
	From   string // "apache", "nginx" or "haproxy"; "": as the text looks
	Origin string // URL at which this host's web server will be; "": the first port of loopback from 8080 on that the file leaves free
}

// Kind is what became of a directive that is not simply said.
type Kind string

// The kinds, the gravest first.
const (
	Lost     Kind = "not converted"
	Differs  Kind = "converted with a difference"
	Stays    Kind = "left to the web server"
	Needless Kind = "not needed"
)

var kinds = []Kind{Lost, Differs, Stays, Needless}

// Remark is an entry of the list. Its texts are printable.
type Remark struct {
	Kind Kind   `json:"kind"`
	File string `json:"file"`
	Line int    `json:"line"`
	Text string `json:"text"`
	Why  string `json:"why,omitempty"`
	// Closed names the scope that answers 403 because the directive could deny requests and is not
	// converted. Such remarks are of kind Lost and come first.
	Closed string `json:"closed,omitempty"`
}

// Heading returns the title under which the remark is listed.
func (r Remark) Heading() string {
	if r.Closed != "" {
		return "closed with 403"
	}
	return string(r.Kind)
}

// String returns it as one line, without its kind.
func (r Remark) String() string {
	s := strings.TrimSuffix(fmt.Sprintf("%s:%d: %s -- %s", r.File, r.Line, r.Text, r.Why), " -- ")
	if r.Closed != "" {
		s += "; closes " + r.Closed
	}
	return s
}

func (r Remark) rank() int {
	if r.Closed != "" {
		return -1
	}
	return slices.Index(kinds, r.Kind)
}

// Result is the new file, and the list that also stands at its end.
type Result struct {
	From    string   `json:"from"`
	TOML    string   `json:"toml"`
	Origin  string   `json:"origin,omitempty"` // to which the web server of this host must move; "": it is not needed
	Remarks []Remark `json:"remarks"`
}

// dialect is one of the programs.
type dialect struct {
	parse   func(file, text string) ([]*directive, error)
	convert func(*converter, *directive)
	denies  func(*directive) bool // reports whether the directive is an access rule
	reasons []reason

	// Patterns of directives, separated by spaces.
	diverts  string // redirect a request or change its path
	files    string // affect only requests that the web server serves itself
	filters  string // are carried out by the web server, also for proxied requests
	needless string
}

var dialects = map[string]dialect{
	"apache": {
		parseApache, convertApache, apacheDenies, apacheReasons,
		apacheDiverts, apacheFiles, apacheFilters, apacheNeedless,
	},
	"nginx": {
		parseNginx, convertNginx, nginxDenies, nginxReasons,
		nginxDiverts, nginxFiles, nginxFilters, nginxNeedless,
	},
	"haproxy": {parseHAProxy, convertHAProxy, haproxyDenies, haproxyReasons, "", "", "", haproxyNeedless},
}

// converter is one conversion.
type converter struct {
	Options
	dialect     dialect
	dir         string   // of which relative paths are
	roots       []string // where the relative includes of a site file are tried, after dir
	rootGuessed bool     // the main configuration file was not found
	glob        func(pattern string) ([]string, error)
	files       int               // that were included
	modules     []string          // that Apache loads
	defined     map[string]string // by its Define
	tables      []*table
	sites       []*site
	farms       map[string]*farm
	sockets     map[netip.AddrPort]*table
	size        int // of the conditions that keep rules in order
}

// Convert converts the text of a file, and reads the files that it includes. An error means that it cannot be read at all.
func Convert(file string, text []byte, opt Options) (*Result, error) {
	return (&converter{Options: opt, glob: filepath.Glob}).run(file, text)
}

func (c *converter) run(file string, text []byte) (_ *Result, err error) {
	c.farms, c.sockets = map[string]*farm{}, map[netip.AddrPort]*table{}
	if c.dir, err = filepath.Abs(filepath.Dir(file)); err != nil {
		return nil, err
	}
	top := &directive{}
	if top.block, err = c.read(filepath.Base(file), text, nil); err != nil {
		return nil, err
	}
	for port := 8080; c.Origin == ""; port++ {
		if !top.has(func(d *directive) bool { return usesPort(d, port) }) {
			c.Origin = fmt.Sprint("http://127.0.0.1:", port)
		}
	}
	top.link(new(int))
	c.dialect = dialects[c.From]
	c.dialect.convert(c, top)
	if err := c.finish(top); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	r := &Result{From: c.From, Remarks: []Remark{}}
	if c.farms[ownServer] != nil || c.find("[[serve]]") != nil {
		r.Origin = c.Origin
	}
	said := map[*directive]bool{}
	for _, l := range c.lines() {
		for _, d := range l.from {
			said[d] = true
		}
	}
	c.list(top.block, said, r)
	slices.SortStableFunc(r.Remarks, func(a, b Remark) int { return a.rank() - b.rank() })
	r.TOML = c.text(filepath.Base(file), r)
	return r, nil
}

// finish closes the scopes of unconverted access rules and writes the routes. It repeats until an
// agent accepts the result, because a rejected setting can close another scope.
func (c *converter) finish(top *directive) error {
	for _, r := range c.rules() {
		for _, block := range r.scope {
			block.hasRules = true
		}
	}
	c.closeScopes(top)
	c.separateAddresses()
	for range maxRounds {
		if err := c.writeSites(); err != nil {
			return err
		}
		if changed, err := c.check(); err != nil || !changed && !c.closeScopes(top) {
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

// list adds the remarks about directives, and one for each that nobody has seen to.
func (c *converter) list(block []*directive, said map[*directive]bool, r *Result) {
	for _, d := range block {
		switch known := c.dialect; {
		case said[d] || d.notes != nil || d.frame:
		case d.spare != note{}:
			d.note(d.spare.kind, d.spare.why)
		case d.converted:
			d.note(Needless, "its requests get 403, or match an earlier rule or another site")
		case d.is(known.needless):
			d.note(Needless, "")
		case d.is(known.files), d.is(known.filters):
			d.note(Stays, "")
		case d.parent.closed != "":
			d.note(Lost, "it is part of "+d.parent.text+", which is closed")
		default:
			d.note(Lost, c.reasonFor(d))
		}
		for _, n := range d.notes {
			remark := Remark{Kind: n.kind, File: d.file, Line: d.line, Text: d.text, Why: n.why}
			if n.kind == Stays {
				n = c.webServerNote(d, n.why)
				remark.Kind, remark.Why = n.kind, n.why
			} else if n.kind == Lost {
				remark.Closed = d.closed
			}
			r.Remarks = append(r.Remarks, remark)
		}
		c.list(d.block, said, r)
	}
}
