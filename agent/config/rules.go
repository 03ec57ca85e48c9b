package config

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"backhand/gossip/node"
	"backhand/proxy"
)

// ruleKeys are those of which a route needs one to be of use without a farm.
var ruleKeys = []string{
	"name", "redirect", "answer", "allow", "client_cert", "rate", "burst", "users", "max_body", "response_head", "request_headers", "response_headers",
	"buffer", "deny", "inherit", "chain",
}

// readRules reads what a route asks of its requests, and changes in them.
func (p *parser) readRules(s *section) proxy.Rules {
	r := proxy.Rules{
		Inherit: readInherit(s), ClientCert: s.Flag("client_cert"), Rate: p.readRate(s), Users: p.readUsers(s),
		MaxBody: s.Size("max_body", 0, 0, 1<<50), ResponseHead: s.Duration("response_head", 0, 100*time.Millisecond, 24*time.Hour),
		RequestFields: p.readFields(s, "request_headers"), ResponseFields: p.readFields(s, "response_headers"),
		Buffer: proxy.Buffering(s.Word("buffer", "", "true", "false", "request", "response")),
	}
	var allowOK, denyOK bool
	r.Allow, allowOK = p.readClientNetworks(s, "allow")
	r.Deny, denyOK = p.readClientNetworks(s, "deny")
	if !allowOK {
		r.Allow = []netip.Prefix{}
	}
	if !denyOK {
		r.Deny = []netip.Prefix{netip.MustParsePrefix("0.0.0.0/0"), netip.MustParsePrefix("::/0")}
	}
	if r.MaxBody == 0 && s.Has("max_body") {
		r.MaxBody = -1
	}
	return r
}

func (p *parser) readRate(s *section) proxy.Rate {
	burst := s.Integer("burst", 0, 1, 1e9)
	text, ok := s.Text("rate", `"10/s"`)
	if !ok {
		if s.Has("burst") && !s.Has("rate") {
			p.Wrong(s.LineOf("burst"), `route.burst requires route.rate: add rate = "10/s"`)
		}
		return proxy.Rate{}
	}
	rate, err := parseRate(text)
	rate.Burst = burst
	if err = cmp.Or(err, rate.Check()); err != nil {
		p.Wrong(s.LineOf("rate"), "route.rate is %q: %v", text, err)
	}
	return rate
}

// In a fraction there are no three figures: "1.000/s" is a thousand to many.
var rateForm = regexp.MustCompile(`^(\d{1,9}(?:\.\d\d?)?) *(?:r|reqs?|requests?)? *(?:/|per|p|in) *([\d.]*) *([a-z]+)$`)

// parseRate reads "10/s", "10r/s", "10 rps", "100/10s", "5 per minute" and "0.5/s".
func parseRate(text string) (proxy.Rate, error) {
	if m := rateForm.FindStringSubmatch(strings.ToLower(text)); m != nil {
		n, _ := strconv.ParseFloat(m[1], 64) // it has the form of one
		if per, err := node.ParseDuration(cmp.Or(m[2], "1") + m[3]); err == nil && n > 0 && per > 0 && per <= 31*24*time.Hour {
			whole := math.Ceil(n)
			return proxy.Rate{Requests: int(whole), Per: time.Duration(float64(per) * (whole / n))}, nil
		}
	}
	return proxy.Rate{}, errors.New(`use requests per period, such as "10/s", ` +
		`"30/m" or "100/10s"; the burst is a separate setting: burst = 20`)
}

// readUsers returns the path of an htpasswd file. An agent starts without it: it lets nobody in there, and says so, until the file is
// mended. What is no path is not shown, as it may be a password.
func (p *parser) readUsers(s *section) string {
	const example = "/etc/backhand/users"
	file, ok := s.Text("users", strconv.Quote(example))
	line, key := s.LineOf("users"), s.Full("users")
	if !ok {
		return ""
	}
	if !path.IsAbs(file) {
		p.Wrong(line, "%s is not an absolute path: "+
			"use the path of an htpasswd file, created with 'htpasswd -cB %s NAME'", key, example)
		return ""
	}
	if p.lenient {
		return file
	}
	text, err := p.env.ReadFile(file)
	if err != nil {
		p.Wrong(line, "%s cannot be read: %v: correct the path, or give the agent's user read access",
			key, err)
		return file
	}
	for _, err := range proxy.CheckUsers(text) {
		p.Wrong(line, "%s %s: %v", key, file, err)
	}
	return file
}

// readFields reads a table of fields. Those that are added stand last, whatever the order of the file: a table has none.
func (p *parser) readFields(s *section, key string) []proxy.Field {
	if v := s.Get(key); v != nil && (v.Raw != nil || v.IsList) {
		s.WrongType(key, v, `a table, such as { "X-Frame-Options" = "DENY", "Server" = "" }`)
		return nil
	}
	var set, added []proxy.Field
	table := s.Section(key)
	for _, written := range table.Keys() {
		wrong := func(what any) { p.Wrong(table.LineOf(written), "%s %q: %v", table.Name(), written, what) }
		name, add := strings.CutPrefix(strings.TrimSpace(written), "+")
		name = strings.TrimSpace(name)
		for i, value := range fieldValues(table, written) {
			f := proxy.Field{Name: name, Value: value, Add: add || i > 0}
			switch err := f.Check(key == "response_headers"); {
			case strings.HasPrefix(name, "-"):
				wrong(fmt.Sprintf(`use %q = "" to remove the header`, name[1:]))
			case strings.Contains(name, "*"):
				wrong("wildcards are not supported: list each header name")
			case err != nil:
				wrong(err)
			case f.Add:
				added = append(added, f)
			case slices.ContainsFunc(set, func(o proxy.Field) bool { return strings.EqualFold(o.Name, name) }):
				wrong("duplicate header (names are case-insensitive): " +
					"remove one, or use a list for several values")
			default:
				set = append(set, f)
			}
		}
	}
	return append(set, added...)
}

var lineBreak = regexp.MustCompile(`\s*\n\s*`)

// fieldValues returns the lines of a field: a text, which may be broken as long policies are, a whole number, true, or a list of such.
func fieldValues(table *section, key string) (values []string) {
	v := table.Get(key)
	if v == nil {
		return nil
	}
	if table.Empty(key) {
		return []string{""}
	}
	for _, e := range v.Elements() {
		_, isNumber := e.Raw.(int64)
		if text, isText := e.Raw.(string); isText {
			values = append(values, lineBreak.ReplaceAllString(strings.TrimSpace(text), " "))
		} else if isNumber || e.Raw == true { // false may mean that it is to go
			values = append(values, fmt.Sprint(e.Raw))
		} else {
			table.WrongType(key, e, `a quoted value, or "" to remove the header`)
		}
	}
	return values
}
