package status

import (
	"bytes"
	"cmp"
	"embed"
	"fmt"
	"html/template"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"
)

// assets are the files of the page. Nothing is loaded from anywhere else.
//
//go:embed *.tmpl style.css page.js icon.svg
var assets embed.FS

func parsePage() (*template.Template, error) {
	t, err := template.New("page.html.tmpl").Funcs(template.FuncMap{
		"clock": clock, "highWater": highWater, "join": strings.Join, "number": number, "percent": percent, "plural": plural, "rate": rate,
		"brief": brief, "cells": cells, "span": span, "since": since, "count": func(n int) string { return number(uint64(n)) },

		"bad": Event.bad, "lasted": Event.lasted, "place": Event.place, "who": Cause.who, "fault": Finding.fault, "forHow": View.forHow,
		"headline": (*KeyView).headline, "herd": RouteView.herd, "k": RouteView.k, "stream": RouteView.stream, "farm": RouteView.farm,
		"room": FarmFigures.room, "charts": FarmFigures.charts, "word": Condition.word, "ends": Certificate.ends,
		"to": RouteView.to, "ribbon": ribbon, "rim": rim, "bars": bars, "commands": Row.commands, "census": View.headline, "remarks": remarks,
	}).ParseFS(assets, "*.tmpl")
	if err != nil {
		return nil, fmt.Errorf("page template: %w", err)
	}
	return t, nil
}

// frame is a view that several pages may be written of, with the parts that are long and the same in many of them.
type frame struct {
	View
	made   time.Time
	prefix string // of the page, here and most likely on the other nodes

	mu    sync.Mutex
	parts map[partKey]template.HTML
}

type partKey struct {
	name   string
	choice choice
}

// maxParts is how many a frame keeps.
const maxParts = 64

// page is what the templates are given.
type page struct {
	*frame
	Choice    choice
	Viewer    string
	Explains  bool         // it can
	Explained *Explanation // nil: nobody asked

	templates *template.Template
}

// render returns the whole page, or an error and nothing of it.
func (p page) render(t *template.Template) ([]byte, error) {
	var b bytes.Buffer
	p.templates = t
	if err := t.Execute(&b, p); err != nil {
		return nil, fmt.Errorf("page: %w", err)
	}
	return b.Bytes(), nil
}

// Part is what the template of that name writes, and so has escaped. It runs once for all viewers who have chosen the same, whatever
// details they have open, and may not use Part itself.
func (p page) Part(name string) (template.HTML, error) {
	p.Choice.Member, p.Choice.URL, p.Viewer, p.Explained = "", "", "", nil
	key := partKey{name, p.Choice}
	p.mu.Lock()
	defer p.mu.Unlock()
	if done, ok := p.parts[key]; ok {
		return done, nil
	}
	var b strings.Builder
	if err := p.templates.ExecuteTemplate(&b, name, p); err != nil {
		return "", err
	}
	if p.parts == nil || len(p.parts) == maxParts {
		p.parts = map[partKey]template.HTML{}
	}
	p.parts[key] = template.HTML(b.String())
	return p.parts[key], nil
}

// Old reports whether the agent answers, but has had no news itself.
func (p page) Old() bool { return p.Snapshot > noNewsAfter.Seconds() }

// link leads somewhere.
type link struct{ Text, To string }

// Others are the maps of a few other agents that were heard last, fronts first.
func (p page) Others() (out []link) {
	for _, front := range []bool{true, false} {
		for i := 0; i < len(p.Rows) && len(out) < 4; i++ {
			r := &p.Rows[i]
			if r.Host == nil || r.Self || r.Direct || r.Untrusted || r.Address == "" || front != (r.Farm == "" || r.Host.Dispatched > 0) ||
				r.State != Up && r.State != Down && r.State != Draining {
				continue
			}
			to := url.URL{Scheme: "http", Host: r.Address, Path: p.prefix}
			if host, secure := strings.CutPrefix(r.Address, "https://"); secure {
				to.Scheme, to.Host = "https", host
			}
			if l := (link{cut(r.Name, maxCell), to.String()}); !slices.Contains(out, l) {
				out = append(out, l)
			}
		}
	}
	return out
}

// chip counts the members of one condition.
type chip struct {
	Condition Condition
	N         int
}

// Chips are the conditions that occur, and the one that is chosen.
func (p page) Chips() (out []chip) {
	n := map[Condition]int{}
	for i := range p.Rows {
		n[p.Rows[i].Condition]++
	}
	for _, c := range conditions() {
		if n[c] > 0 || c == p.Choice.Only {
			out = append(out, chip{c, n[c]})
		}
	}
	return out
}

// word is what the page calls it.
func (c Condition) word() string {
	switch c {
	case Aside:
		return "in maintenance"
	case Lost:
		return "unavailable"
	}
	return string(c)
}

// Found returns the rows that filter and search leave.
func (p page) Found() (out []*Row) {
	for i := range p.Rows {
		if p.Choice.finds(&p.Rows[i]) {
			out = append(out, &p.Rows[i])
		}
	}
	return out
}

// some are the first of a list.
type some[T any] struct {
	List []T
	More int
}

// firstOf returns so many of the list, or all if the viewer has asked for them by that name.
func firstOf[T any](list []T, n int, c choice, name string) some[T] {
	if c.All == name || len(list) <= n {
		return some[T]{List: list}
	}
	return some[T]{list[:n], len(list) - n}
}

// Causes are those that the head of the page has room for.
func (p page) Causes() some[Cause] { return firstOf(p.Verdict.Causes, 3, p.Choice, "causes") }

// Lately are the events that last, and those of the last quarter of an hour.
func (p page) Lately() some[Event] {
	list := slices.Clone(p.Events)
	if p.Choice.All != "events" {
		list = slices.DeleteFunc(list, func(e Event) bool { return !e.Until.IsZero() && p.Now.Sub(e.Until) > steps*step })
		slices.SortStableFunc(list, func(a, b Event) int { return cmp.Compare(truth(b.Until.IsZero()), truth(a.Until.IsZero())) })
		list = list[:min(len(list), 6)]
	}
	return some[Event]{list, len(p.Events) - len(list)}
}

// LookOut are findings, the outlook and warnings, the worst first.
func (p page) LookOut() some[Finding] {
	all := slices.Concat(p.Findings, p.Outlook)
	for _, w := range p.Warnings {
		all = append(all, Finding{Kind: "warning", Text: w})
	}
	slices.SortStableFunc(all, func(a, b Finding) int { return cmp.Compare(b.Level, a.Level) })
	return firstOf(all, 12, p.Choice, "findings")
}

// Streams are the routes, as the file has them.
func (p page) Streams() some[RouteView] { return firstOf(p.Routes, 12, p.Choice, "routes") }

// Ending are the certificates that need a look first.
func (p page) Ending() some[Certificate] { return p.urgentCertificates(p.Choice) }
