package config

import (
	"bytes"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"strings"
	texttemplate "text/template"

	"github.com/hashicorp/go-sockaddr"
	"github.com/hashicorp/go-sockaddr/template"
)

// isTemplate reports whether s contains a go-sockaddr template.
func isTemplate(s string) bool { return strings.Contains(s, "{{") }

// ambiguousAddressError reports that a template matched several addresses where one is needed.
type ambiguousAddressError struct{ ifs sockaddr.IfAddrs }

func (e *ambiguousAddressError) Error() string {
	return "matches several addresses: " + formatInterfaces(e.ifs)
}

// execTemplate runs a go-sockaddr template on this host's interfaces. Where one address is needed
// and several match, the library picks the first, which depends on interface order. Here that is an
// error, unless all but one are virtual IPs; virtual then holds all the matches.
func (e Env) execTemplate(text string) (out string, virtual sockaddr.IfAddrs, err error) {
	ifs := e.Interfaces
	attr := func(name string, in any) (string, error) {
		all, _ := in.(sockaddr.IfAddrs)
		all = withoutLinkLocal(all)
		if len(all) == 1 {
			return template.Attr(name, all)
		}
		if len(all) > 1 {
			own, ok := e.soleNonVirtualAddr(all)
			if !ok {
				return "", &ambiguousAddressError{all}
			}
			virtual = all
			return template.Attr(name, own)
		}
		return template.Attr(name, in)
	}
	first := func(list func() (sockaddr.IfAddrs, error)) func() (string, error) {
		return func() (string, error) {
			all, err := list()
			if err != nil || len(all) == 0 {
				return "", err
			}
			return attr("address", all)
		}
	}
	t, err := texttemplate.New("template").Option("missingkey=error").
		Funcs(template.SourceFuncs).Funcs(template.SortFuncs).Funcs(template.FilterFuncs).Funcs(template.HelperFuncs).
		Funcs(texttemplate.FuncMap{
			"attr":             attr,
			"GetAllInterfaces": func() (sockaddr.IfAddrs, error) { return ifs, nil },
			"GetPrivateIP":     first(sockaddr.GetPrivateInterfaces),
			"GetPublicIP":      first(sockaddr.GetPublicInterfaces),
			"GetInterfaceIP": func(name string) (string, error) {
				all, _, err := sockaddr.IfByName(name, ifs)
				if err != nil {
					return "", err
				}
				return first(func() (sockaddr.IfAddrs, error) { return filterForwardable(all) })()
			},
		}).Parse(text)
	if err != nil {
		return "", nil, err
	}
	var b bytes.Buffer
	if err := t.Execute(&b, ifs); err != nil {
		return "", nil, err
	}
	return b.String(), virtual, nil
}

// withoutLinkLocal drops IPv6 link-local addresses, which other hosts cannot use.
func withoutLinkLocal(all sockaddr.IfAddrs) (out sockaddr.IfAddrs) {
	for _, i := range all {
		if !isLinkLocal(interfaceAddr(i)) {
			out = append(out, i)
		}
	}
	return out
}

// filterForwardable drops link-local and similar addresses, like the library's GetInterfaceIP.
func filterForwardable(ifs sockaddr.IfAddrs) (sockaddr.IfAddrs, error) {
	out, _, err := sockaddr.IfByFlag("forwardable", ifs)
	return out, err
}

// templateAction matches an action. templateEnd detects a conditional, whose output may
// legitimately be only literal text.
var templateAction, templateEnd = regexp.MustCompile(`(?s)\{\{.*?\}\}`), regexp.MustCompile(`\{\{[- ]*end\b`)

// evalTemplate returns the words that a template yields, or none after recording a problem.
func (p *parser) evalTemplate(key string, line int, text string) []string {
	out, several, err := p.env.execTemplate(text)
	var ambiguous *ambiguousAddressError
	words := strings.Fields(out)
	switch {
	case errors.As(err, &ambiguous):
		p.Errorf(line, "%s: the template %v: "+
			`narrow it with include, or use join "string" " " if the setting accepts a list`, key,
			ambiguous)
		return nil
	case err != nil:
		p.Errorf(line, "%s: cannot evaluate the template: %v: see the go-sockaddr documentation", key,
			err)
		return nil
	// An empty action counts as no match: "www-{{ ... }}" must not yield "www-".
	case len(words) == 0, !templateEnd.MatchString(text) && out == templateAction.ReplaceAllString(text, ""):
		words = nil
		p.reportAbsentAddress(key, line, text, "%s: the template matches no address: this host has %s", key,
			formatInterfaces(p.env.Interfaces))
	case several != nil:
		p.warnVirtualIPsSkipped(key, line, several, words[0])
	}
	return words
}

func (p *parser) warnVirtualIPsSkipped(key string, line int, several sockaddr.IfAddrs, own string) {
	p.Warnf(line, "%s: the template matches %s: using %s, because the others are virtual IPs that "+
		"can move to another host; use include or exclude to select another address", key,
		formatInterfaces(several), own)
}

// readTemplatedString reads a string, evaluating it if it is a template, and reports success.
func (p *parser) readTemplatedString(s *section, key, example string) (string, bool) {
	text, ok := s.ExactString(key, example)
	if !ok || !isTemplate(text) {
		return text, ok
	}
	words := p.evalTemplate(s.FullKey(key), s.LineOf(key), text)
	return strings.Join(words, " "), len(words) > 0
}

// evalTemplateAddr returns the single address that a template yields.
func (p *parser) evalTemplateAddr(key string, line int, text string) (netip.Addr, bool) {
	words := p.evalTemplate(key, line, text)
	if own, ok := p.env.soleNonVirtualAddr(p.env.lookupInterfaceAddrs(words)); ok && len(words) > 1 {
		p.warnVirtualIPsSkipped(key, line, p.env.lookupInterfaceAddrs(words), interfaceAddr(own).String())
		return interfaceAddr(own), true
	}
	if len(words) > 1 {
		p.Errorf(line,
			"%s: the template matches several addresses, %s: narrow it with include to one of %s",
			key, strings.Join(words, " "), formatInterfaces(p.env.Interfaces))
	}
	if len(words) != 1 {
		return netip.Addr{}, false
	}
	a, err := netip.ParseAddr(words[0])
	if err != nil {
		p.Errorf(line,
			`%s: the template returns %q, which is not an address: end it with attr "address"`, key,
			words[0])
		return netip.Addr{}, false
	}
	return a.Unmap(), true
}

// splitTemplate splits "{{ ... }}:80" into template and port. The template is evaluated alone,
// because an empty result would otherwise leave ":80", which means all addresses.
func splitTemplate(s string) (template, port string, err error) {
	end := strings.LastIndex(s, "}}")
	if end < 0 {
		return "", "", fmt.Errorf("the template is not closed: add }}")
	}
	template, rest := s[:end+2], s[end+2:]
	if t, ok := strings.CutPrefix(template, "["); ok {
		if r, ok := strings.CutPrefix(rest, "]"); ok {
			template, rest = t, r
		}
	}
	port, ok := strings.CutPrefix(rest, ":")
	if !ok {
		return "", "", fmt.Errorf("missing port after the template: use {{ ... }}:80")
	}
	return template, port, nil
}

// soleNonVirtualAddr returns the only address in several that is not a virtual IP, such as those
// that keepalived moves between hosts.
func (e Env) soleNonVirtualAddr(several sockaddr.IfAddrs) (own sockaddr.IfAddr, ok bool) {
	n := 0
	for _, i := range several {
		if !e.isVirtualIP(i) {
			own = i
			n++
		}
	}
	return own, n == 1
}

// isVirtualIP reports whether i is a /32 or /128 address alongside one of a wider network, or a
// secondary IPv4 address: one in the same network as an earlier address of its interface.
func (e Env) isVirtualIP(i sockaddr.IfAddr) bool {
	p := interfacePrefix(i)
	before := true
	for _, o := range e.Interfaces {
		w, same := interfacePrefix(o), o.Name == i.Name
		switch {
		case same && w == p:
			before = false
		case !w.IsValid() || w.Addr().Is4() != p.Addr().Is4() || w.Addr().IsLoopback() || isLinkLocal(w.Addr()):
		case p.IsSingleIP():
			if !w.IsSingleIP() && (same || w.Contains(p.Addr())) {
				return true
			}
		case before && same && p.Addr().Is4() && w.Masked() == p.Masked():
			return true
		}
	}
	return false
}

// interfacePrefix returns the address of i with its prefix length.
func interfacePrefix(i sockaddr.IfAddr) netip.Prefix {
	a, ip := interfaceAddr(i), sockaddr.ToIPAddr(i.SockAddr)
	if !a.IsValid() {
		return netip.Prefix{}
	}
	return netip.PrefixFrom(a, (*ip).Maskbits())
}

// lookupInterfaceAddrs maps each word to an interface address. It returns nil if one has no match.
func (e Env) lookupInterfaceAddrs(words []string) (out sockaddr.IfAddrs) {
	for _, w := range words {
		a, err := netip.ParseAddr(w)
		n := len(out)
		for _, i := range e.Interfaces {
			if err == nil && len(out) == n && interfaceAddr(i) == a.Unmap() {
				out = append(out, i)
			}
		}
		if len(out) == n {
			return nil
		}
	}
	return out
}

// widenToInterfaceNetwork returns an interface's network if x is its base address, which is all
// that a template's attr "network" yields. Otherwise it returns x.
func (e Env) widenToInterfaceNetwork(x netip.Prefix) netip.Prefix {
	for _, i := range e.Interfaces {
		if w := interfacePrefix(i); x.IsSingleIP() && w.IsValid() && w.Addr() != x.Addr() && w.Masked().Addr() == x.Addr() {
			return w.Masked()
		}
	}
	return x
}

// readLiteral reads a string that does not support templates, and warns if it looks like one.
func readLiteral(s *section, key, example string) (string, bool) {
	text, ok := s.ExactString(key, example)
	if isTemplate(text) {
		s.Warnf(s.LineOf(key), "%s is %q, braces included, because it does not support templates: "+
			"use a literal value, or ${NAME} for an environment variable", s.FullKey(key), text)
	}
	return text, ok
}
