package config

import (
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"backhand/proxy"
	"backhand/proxy/errorpage"
	"backhand/proxy/route"
)

// responseRuleKeys are the settings that [proxy] and [[route]] share for error pages and
// compression.
var responseRuleKeys = []string{"error_pages", "intercept_errors", "compress", "compress_types", "compress_min_size"}

// readResponseRules returns nil if the table has none of responseRuleKeys.
func (p *parser) readResponseRules(s *section) *route.ResponseRules {
	r := route.ResponseRules{
		ErrorPages: p.readErrorPages(s), Compress: p.readCodings(s), CompressTypes: p.readMediaTypes(s),
		CompressMinSize: s.Size("compress_min_size", 0, 0, 1<<30),
	}
	if r.CompressMinSize == 0 && s.Has("compress_min_size") {
		r.CompressMinSize = 1
	}
	p.readInterceptErrors(s, &r)
	if !slices.ContainsFunc(responseRuleKeys, s.Has) {
		return nil
	}
	return &r
}

var errorPageKey = regexp.MustCompile(`^[45](\d\d|xx)$`)

// readInterceptErrors reads intercept_errors: true, false or a list of statuses.
func (p *parser) readInterceptErrors(s *section, r *route.ResponseRules) {
	const key = "intercept_errors"
	v := s.Get(key)
	if v == nil {
		return
	}
	if !v.IsList && !errorPageKey.MatchString(fmt.Sprint(v.Raw)) {
		r.InterceptErrors = new(s.Bool(key))
		return
	}
	for _, e := range v.Elements() {
		if status := fmt.Sprint(e.Raw); errorPageKey.MatchString(status) {
			r.InterceptStatuses = append(r.InterceptStatuses, status)
		} else {
			p.Errorf(s.LineOf(key), `%s has %s: use statuses from 400 to 599, "4xx" or "5xx"`,
				s.FullKey(key), e.Describe())
		}
	}
	slices.Sort(r.InterceptStatuses) // the order must not make the routes of two agents differ
	r.InterceptErrors = new(r.InterceptStatuses != nil)
}

func (p *parser) readErrorPages(s *section) map[string]*errorpage.Page {
	const key, example = "error_pages", `"/etc/backhand/sorry.html"`
	v := s.Get(key)
	if v == nil {
		return nil
	}
	if v.Raw != nil || v.IsList {
		s.ReportWrongType(key, v, "a table, such as { 5xx = "+example+" }")
		return nil
	}
	pages, table := map[string]*errorpage.Page{}, s.Section(key)
	for _, status := range table.Keys() {
		file, ok := table.String(status, example)
		switch line := table.LineOf(status); {
		case !errorPageKey.MatchString(status):
			p.Errorf(line, "%s has the key %q: use a status from 400 to 599, 4xx or 5xx", table.Name(), status)
		case !ok:
		case file == "":
			pages[status] = nil
		case !path.IsAbs(file):
			p.Errorf(line, "%s is %q: use the absolute path of a file, such as %s",
				table.FullKey(status), file, example)
		default:
			if page := p.loadErrorPage(line, table.FullKey(status), file); page != nil {
				pages[status] = page
			}
		}
	}
	return pages
}

// loadErrorPage reads each file once, however many routes use it. It returns nil for an unusable
// file, without which an agent can still start.
func (p *parser) loadErrorPage(line int, key, file string) *errorpage.Page {
	if page, seen := p.errorPages[file]; seen {
		return page
	}
	var page *errorpage.Page
	content, err := p.env.ReadFile(file)
	if err == nil {
		page, err = proxy.NewErrorPage(file, content)
	}
	if err != nil {
		p.reportAbsent(line, Absent{What: "error_pages " + file, ErrorPage: true},
			"%s %q is unusable: %v: correct the file, its path or its permissions", key, file, err)
	}
	if p.errorPages == nil {
		p.errorPages = map[string]*errorpage.Page{}
	}
	p.errorPages[file] = page
	return page
}

// readCodings reads compress: true, false or a list. It returns nil only if the key is absent.
func (p *parser) readCodings(s *section) []string {
	const key = "compress"
	all := []string{"zstd", "gzip"}
	v := s.Get(key)
	if v == nil {
		return nil
	}
	switch fmt.Sprint(v.Raw) {
	case "true":
		return all
	case "false":
		return []string{}
	}
	codings := []string{}
	for _, it := range s.SplitStrings(key, `"gzip"`) {
		if name := strings.ToLower(it.Text); !slices.Contains(all, name) {
			p.Errorf(it.Line, `%s has %q: use true, false, or a list of "zstd" and "gzip"`, s.FullKey(key), it.Text)
		} else if !slices.Contains(codings, name) {
			codings = append(codings, name)
		}
	}
	return codings
}

func (p *parser) readMediaTypes(s *section) (types []string) {
	const key = "compress_types"
	if s.IsEmptyList(key) {
		p.Errorf(s.LineOf(key), "%s is an empty list: set compress = false instead", s.FullKey(key))
	}
	for _, it := range s.SplitStrings(key, `"text/*"`) {
		pattern := strings.ToLower(it.Text)
		if err := checkMediaTypePattern(pattern); err != nil {
			p.Errorf(it.Line, "%s has %q: %v", s.FullKey(key), it.Text, err)
		} else {
			types = append(types, pattern)
		}
	}
	return types
}

func checkMediaTypePattern(pattern string) error {
	const others = "!#$&-^_.+*"
	kind, subtype, _ := strings.Cut(pattern, "/")
	if kind == "" || subtype == "" || !isAlnumOr(kind, others) || !isAlnumOr(subtype, others) {
		return errors.New(`use a media type without parameters, such as "application/json" or "text/*"`)
	}
	return nil
}

// readForwardStatus reads farm.forward_status.
func (p *parser) readForwardStatus(s *section, f *Farm) {
	const key = "forward_status"
	f.ForwardStatus = s.Integer(key, 0, 400, 599)
	hasURL := f.Forwards.Down.URL != nil || f.Forwards.Off.URL != nil ||
		slices.ContainsFunc(f.Member, func(m Physical) bool {
			return m.Forwards.Down.URL != nil || m.Forwards.Off.URL != nil
		})
	if f.ForwardStatus != 0 && !hasURL {
		p.Warnf(s.LineOf(key), "farm.%s applies only if forward_down or forward_off is a URL: remove it", key)
	}
}
