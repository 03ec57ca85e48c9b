package header

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"backhand/gossip/text/regex"
	"backhand/proxy/h1"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/routing/filter/template"
)

// This file has the rules that remove headers by prefix, or replace text in them.

// A header line that exceeds one of these limits is removed, so that it never passes half edited.
const (
	maxMatches = 256
	maxGrowth  = 8 << 10 // bytes
)

var foreignGroup = regexp.MustCompile(`[$\\]\{?(\d)\}?|\{(\d)\}`)

// compilePattern sets the rule's prefix or regex, if it has one.
func (e *Rule) compilePattern() (err error) {
	prefix, rest, isPrefix := strings.Cut(e.lowerName, "*")
	switch {
	case isPrefix && (prefix == "" || rest != "" || e.Value != "" || e.Regex != "" || e.Add):
		return errors.New(`wildcards can only remove headers by prefix: use the form "X-Debug-*" = ""`)
	case isPrefix:
		e.prefix, e.hasPattern = prefix, true
	case e.Regex != "":
		if m := foreignGroup.FindStringSubmatch(e.Value); m != nil {
			return fmt.Errorf("use {value.%s} instead of %s", m[1]+m[2], m[0])
		}
		e.regex, err = regex.Compile(e.Regex)
		if errors.Is(err, regex.ErrTooLarge) {
			return err
		}
		if err != nil {
			return fmt.Errorf("%w: use RE2 syntax", err)
		}
		e.hasPattern = true
	}
	return nil
}

// matches reports whether the rule applies to a header. A prefix spares the headers that no rule
// can change.
func (e *Rule) matches(name []byte) bool {
	if e.prefix == "" {
		return headers.SameName(name, e.lowerName)
	}
	if len(name) < len(e.prefix) || !filter.HasName([]string{e.prefix}, name[:len(e.prefix)]) {
		return false
	}
	id := h1.IDOf(name)
	return !isSetByAgent(id) && !isFraming(id)
}

// replace returns old with each match replaced. It changes neither old nor r.
func (e *Rule) replace(r *filter.Request, member string, old []byte) []byte {
	matches := e.regex.FindAllSubmatchIndex(old, maxMatches+1)
	if len(matches) > maxMatches {
		return nil
	} else if matches == nil {
		return old
	}
	var b []byte
	end := 0
	for _, m := range matches {
		capture := func(p template.Part) string { // a group outside the match has the indexes -1
			return headers.UnsafeString(old[max(m[2*p.Group], 0):max(m[2*p.Group+1], 0)])
		}
		b = append(b, old[end:m[0]]...)
		b, end = e.value.Append(b, r, template.Options{Member: member, Old: old, Capture: capture}), m[1]
		if len(b) > end+maxGrowth {
			return nil
		}
	}
	return bytes.Trim(append(b, old[end:]...), " \t")
}

// editLines applies the rule to the request's header lines in b[from:].
func (e *Rule) editLines(r *filter.Request, member string, b []byte, from int) []byte {
	out := b[:from]
	var edited []byte
	for line := range bytes.Lines(b[from:]) {
		name, value, _ := bytes.Cut(line, []byte(":"))
		if !e.matches(name) {
			out = append(out, line...)
		} else if e.regex != nil {
			value = e.replace(r, member, bytes.Trim(value, " \t\r\n"))
			if len(value) > 0 {
				edited = h1.AppendField(edited, headers.UnsafeString(name), value)
			}
		}
	}
	return append(out, edited...)
}

// editFields applies the rule to a response.
func (e *Rule) editFields(r *filter.Request, member string, head *h1.Response) {
	for i := range head.Fields {
		if f := &head.Fields[i]; !f.Named && e.matches(f.Name) {
			if e.regex != nil {
				f.Value = e.replace(r, member, f.Value)
			}
			f.Named = e.regex == nil || len(f.Value) == 0 // drops it
		}
	}
}
