package convert

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"unicode"
)

// This file handles the requests that a converted condition judges differently from its source.

const reasonDecodedArgument = "the argument is decoded before it is compared: write the value " +
	"without percent-encoding or +"

// hasEncodedText reports whether a value or pattern for a query argument relies on its encoding.
func hasEncodedText(text string, isPattern bool) bool {
	return strings.Contains(text, "%") || strings.Contains(text, `\+`) || (!isPattern && strings.Contains(text, "+"))
}

// otherSpellingCondition matches the requests in which nginx finds the argument or cookie of a
// placeholder under a spelling that routes do not see. It is "" if there are none.
func otherSpellingCondition(placeholder string) (when string) {
	kind, name, _ := strings.Cut(strings.Trim(placeholder, "{}"), ".")
	var others []string // by the first letter whose case differs
	for i, c := range name {
		if other := unicode.ToLower(c) + unicode.ToUpper(c) - c; other != c {
			others = append(others, strings.TrimSuffix(name[:i]+string(other)+"(?i:"+name[i+1:]+")", "(?i:)"))
		}
	}
	switch {
	case kind == "query" && others != nil:
		when, _ = regexpCondition("query", "(^|&)("+strings.Join(others, "|")+")=", false)
	case kind == "cookie": // nginx also splits at commas, and skips spaces around the =
		names := strings.Join(append(others, name+" "), "|")
		pattern := "(^|;) *((" + names + ") *=|" + name + "= )|, *(?i:" + name + ") *="
		when, _ = regexpCondition(`header("Cookie")`, pattern, false)
	}
	return when
}

// ifRules returns the rules of an if with the condition when. nginx ignores the case of argument
// and cookie names. Routes do not, so they deny the other spellings, which would evade the rules.
func (n nginxConverter) ifRules(s scope, m match, d *directive, when string) []*rule {
	d.isContainer, d.appliesTo.condition = true, when
	rules, words := n.rewriteRules(s.with(d), m.and(when)), ifWords(d)
	if when == "" { // it is always true
		return rules
	}
	p, _ := n.translateVariables(words[0])
	if strings.HasPrefix(p, "{query.") && len(words) == 3 && hasEncodedText(words[2], strings.Contains(words[1], "~")) {
		d.addNote(Approximated, reasonDecodedArgument)
	}
	others := otherSpellingCondition(p)
	if others == "" {
		return rules
	}
	d.appliesTo.condition += " || " + others
	if rules == nil {
		return nil
	}
	r := newRule(m.and(others), d)
	r.deny(d)
	d.addNote(Approximated, "requests with another spelling of the name, such as in upper case, get "+
		"403: write the name as clients send it")
	return append([]*rule{r}, rules...)
}

// presenceCondition converts HAProxy's "-m found". Routes cannot tell an empty value from a missing
// one, so it searches for the name where that is possible.
func presenceCondition(operand, name string) (when string) {
	name = regexp.QuoteMeta(name)
	switch {
	case strings.HasPrefix(operand, "query("):
		when, _ = regexpCondition("query", "(^|[&;?])"+name+"=", false)
	case strings.HasPrefix(operand, "cookie("): // HAProxy ignores an empty cookie at the end
		when, _ = regexpCondition(`header("Cookie")`, `(^|[;,])\s*`+name+`\s*=.`, false)
	default:
		when = operand + ` != ""`
	}
	return when
}

// noteACLDifferences adds remarks to d, a rule that has been converted or closed, for its inexact
// anonymous and named ACLs.
func noteACLDifferences(d *directive, named []*directive) {
	note := func(words []string) {
		if reason := describeACLDifference(&directive{args: words}); reason != "" {
			d.addNote(Approximated, words[0]+": "+reason)
		}
	}
	start := 0
	for i, word := range d.args {
		if strings.TrimLeft(word, "!") == "{" {
			start = i + 1
		} else if word == "}" {
			note(d.args[start:i])
		}
	}
	for _, acl := range named {
		note(acl.argsFrom(1))
	}
}

// unnormalizedText matches the parts of a value or pattern that a normalized path may have lost.
var unnormalizedText = regexp.MustCompile(`[%;]|//|\.\\?\.[^*+]|/\\?\./`)

// describeACLDifference returns how the result of aclCondition differs from the ACL, or "".
func describeACLDifference(acl *directive) string {
	m := haproxyFetch.FindStringSubmatch(strings.Replace(acl.arg(0), "url_beg", "path_beg", 1))
	if m == nil {
		return ""
	}
	p, method := fetchPlaceholder(m[1], m[3]), cmp.Or(acl.argAfter("-m"), m[2])
	switch values, isHeader := strings.Join(acl.argsFrom(1), " ")+" ", strings.HasPrefix(p, "{header."); {
	case method == "found" && (isHeader || p == "{query}"):
		return "an empty value counts as missing: make sure that the application treats it so too"
	case m[1] == "hdr" && isHeader && slices.Contains([]string{"reg", "dom", "dir"}, method):
		return "the pattern sees the whole header, not each element of a list: allow for commas in it"
	case p == "{path}" && unnormalizedText.MatchString(values):
		return "the path is normalized before it is compared, so this may never match: check for " +
			"dot segments, parameters and encodings on the members"
	case strings.HasPrefix(p, "{query.") && hasEncodedText(values, method == "reg"):
		return reasonDecodedArgument
	}
	return ""
}
