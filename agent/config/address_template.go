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

// isTemplate reports whether a text has go-sockaddr templates in it.
func isTemplate(s string) bool { return strings.Contains(s, "{{") }

// ambiguousAddressError is what a template ends in that asks for one address of several.
type ambiguousAddressError struct{ ifs sockaddr.IfAddrs }

func (e *ambiguousAddressError) Error() string {
	return "matches several addresses: " + formatInterfaces(e.ifs)
}

// execTemplate runs a go-sockaddr template over the interfaces of this host. The library takes the first of several addresses where
// one is asked for, so that a host would change its address with the order of its interfaces; here it is an error, unless all but
// one are virtual. Then these are in virtual.
func (e Env) execTemplate(text string) (out string, virtual sockaddr.IfAddrs, err error) {
	ifs := e.Interfaces
	attr := func(name string, in any) (string, error) {
		all, _ := in.(sockaddr.IfAddrs)
		if all = withoutLinkLocal(all); len(all) == 1 {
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

// withoutLinkLocal leaves link-local addresses of IPv6 away, which each interface has, and which mean nothing to other hosts.
func withoutLinkLocal(all sockaddr.IfAddrs) (out sockaddr.IfAddrs) {
	for _, i := range all {
		if !isLinkLocal(interfaceAddr(i)) {
			out = append(out, i)
		}
	}
	return out
}

// filterForwardable leaves link-local addresses and the like away, as the library's GetInterfaceIP does.
func filterForwardable(ifs sockaddr.IfAddrs) (sockaddr.IfAddrs, error) {
	out, _, err := sockaddr.IfByFlag("forwardable", ifs)
	return out, err
}

// What stands in braces, and what ends a condition, of which the text between may be all that is meant.
var templateAction, templateEnd = regexp.MustCompile(`(?s)\{\{.*?\}\}`), regexp.MustCompile(`\{\{[- ]*end\b`)

// evalTemplate returns the words that a template gives, at least one.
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
	case len(words) == 0, !templateEnd.MatchString(text) && out == templateAction.ReplaceAllString(text, ""): // "www-{{ ... }}" is not "www-"
		words = nil
		p.reportAbsentAddress(key, line, text, "%s: the template matches no address: this host has %s", key,
			formatInterfaces(p.env.Interfaces))
	case several != nil:
		p.warnVirtualIPsSkipped(key, line, several, words[0])
	}
	return words
}

// warnVirtualIPsSkipped warns of a template that also matches virtual addresses.
func (p *parser) warnVirtualIPsSkipped(key string, line int, several sockaddr.IfAddrs, own string) {
	p.Warnf(line, "%s: the template matches %s: using %s, because the others are virtual IPs that "+
		"can move to another host; use include or exclude to select another address", key,
		formatInterfaces(several), own)
}

// readTemplatedString returns a string that may be a template, and false if there is none.
func (p *parser) readTemplatedString(s *section, key, example string) (string, bool) {
	text, ok := s.ExactString(key, example)
	if !ok || !isTemplate(text) {
		return text, ok
	}
	words := p.evalTemplate(s.FullKey(key), s.LineOf(key), text)
	return strings.Join(words, " "), len(words) > 0
}

// evalTemplateAddr returns the address that a template gives.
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

// splitTemplate parts "{{ ... }}:80" behind the template, which is to be evaluated alone: one that matches nothing would
// otherwise leave ":80", which is every address.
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

// soleNonVirtualAddr returns the one of several addresses that is the host's soleNonVirtualAddr. The others are virtual: keepalived and the like add them beside it,
// and take them away to another host.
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

// isVirtualIP reports whether an address is that of a network with a single host, /32 or /128, beside one of a wider network; or, as the
// system calls it, secondary: of IPv4, in the very network of one that its interface had before.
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

// interfacePrefix returns an address with the length of its interfacePrefix.
func interfacePrefix(i sockaddr.IfAddr) netip.Prefix {
	a, ip := interfaceAddr(i), sockaddr.ToIPAddr(i.SockAddr)
	if !a.IsValid() {
		return netip.Prefix{}
	}
	return netip.PrefixFrom(a, (*ip).Maskbits())
}

// lookupInterfaceAddrs returns the interfaces' addresses that a template has given as words; nil if one of them is none.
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

// widenToInterfaceNetwork returns the network of an interface for its first address, which is all that a template's attr "network" gives; else what it
// was given.
func (e Env) widenToInterfaceNetwork(x netip.Prefix) netip.Prefix {
	for _, i := range e.Interfaces {
		if w := interfacePrefix(i); x.IsSingleIP() && w.IsValid() && w.Addr() != x.Addr() && w.Masked().Addr() == x.Addr() {
			return w.Masked()
		}
	}
	return x
}

// readLiteral reads a string in which a template would be a name like any other.
func readLiteral(s *section, key, example string) (string, bool) {
	text, ok := s.ExactString(key, example)
	if isTemplate(text) {
		s.Warnf(s.LineOf(key), "%s is %q, braces included, because it does not support templates: "+
			"use a literal value, or ${NAME} for an environment variable", s.FullKey(key), text)
	}
	return text, ok
}
