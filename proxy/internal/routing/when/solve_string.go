package when

import (
	"encoding/binary"
	"fmt"
	"net/url"
	"regexp/syntax"
	"slices"
	"strings"
	"unicode"

	"backhand/proxy/internal/message/urlpath"
)

// findString returns a string that meets all constraints: one of likely, or else a shortest one.
//
// It searches breadth-first and runs the automata of the constraints alongside. Strings that leave
// all automata in the same states are equivalent, so only the first is extended and the search is
// finite.
func (s *Solver) findString(all []constraint, likely []string, isPath bool) (string, bool) {
	meetsAll := func(v string) bool {
		return !slices.ContainsFunc(all, func(c constraint) bool { return !c.allows(v) })
	}
	if i := slices.IndexFunc(likely, meetsAll); i >= 0 {
		return likely[i], true
	}
	type candidate struct {
		text   string
		states []nfaState
	}
	automata := s.newAutomata(all)
	symbols := representativeSymbols(automata, isPath)
	start := candidate{states: make([]nfaState, len(automata))}
	if i := slices.IndexFunc(all, func(c constraint) bool { return c.alias != nil }); i >= 0 {
		// The two paths differ only in their beginnings, so the search starts after these.
		start.text = all[i].alias.From
		for i, a := range automata {
			beginning := start.text
			if a.alias != nil {
				beginning = a.alias.To
			}
			start.states[i] = a.advance(nfaState{}, beginning)
		}
	}
	queue := []candidate{start}
	seen := map[string]bool{}
	states := make([]nfaState, len(automata))
	var key []byte
	for ; len(queue) > 0; queue = queue[1:] {
		c := queue[0]
		if meetsAll(c.text) {
			return c.text, true
		}
	nextSymbol:
		for _, symbol := range symbols {
			key = key[:0]
			for i, a := range automata {
				if !s.step(1 + len(c.states[i].threads)/8) {
					return "", false
				}
				states[i] = a.advance(c.states[i], symbol)
				if a.isDeadEnd(states[:i+1]) {
					continue nextSymbol
				}
				key = states[i].appendKey(key)
			}
			if !seen[string(key)] {
				seen[string(key)] = true
				queue = append(queue, candidate{c.text + symbol, slices.Clone(states)})
			}
		}
	}
	return "", false
}

// automaton matches the pattern of one constraint incrementally.
type automaton struct {
	constraint
	prog     *syntax.Prog
	anchored bool
	decoded  bool // it reads the decoded path
}

// newAutomata returns an automaton for each constraint, followed by one for the decoded path where
// that counts too. The last constraints come first, because they are the most specific.
func (s *Solver) newAutomata(all []constraint) (automata []automaton) {
	for _, c := range slices.Backward(all) {
		prog := s.compile(c.pattern)
		a := automaton{constraint: c, prog: prog, anchored: prog.StartCond()&syntax.EmptyBeginText != 0}
		automata = append(automata, a)
		a.decoded = true
		if c.operand.alsoDecoded {
			automata = append(automata, a)
		}
	}
	return automata
}

func (s *Solver) compile(pattern string) *syntax.Prog {
	if s.programs[pattern] == nil {
		re, err := syntax.Parse(pattern, syntax.Perl)
		if err != nil { // a constant with invalid UTF-8
			re = &syntax.Regexp{Op: syntax.OpEmptyMatch}
		}
		if s.programs == nil {
			s.programs = map[string]*syntax.Prog{}
		}
		s.programs[pattern], _ = syntax.Compile(re.Simplify()) // never fails
	}
	return s.programs[pattern]
}

// nfaState is the state of an automaton. The zero value is the state before any input.
type nfaState struct {
	threads []uint32 // sorted instructions that wait for input
	last    rune     // the class of the previous character, for \b and ^; 0 at the start
	matched bool
}

func (st nfaState) appendKey(key []byte) []byte {
	if st.matched {
		return append(key, 0)
	}
	key = binary.AppendUvarint(append(key, byte(st.last)), uint64(len(st.threads)))
	for _, pc := range st.threads {
		key = binary.AppendUvarint(key, uint64(pc))
	}
	return key
}

// isDeadEnd reports whether no further input can satisfy the constraint. a's own state is last.
func (a automaton) isDeadEnd(states []nfaState) bool {
	last := len(states) - 1
	if !a.accepted {
		return states[last].matched
	}
	failed := func(st nfaState) bool { return a.anchored && !st.matched && len(st.threads) == 0 }
	return failed(states[last]) && (!a.operand.alsoDecoded || (a.decoded && failed(states[last-1])))
}

func (a automaton) advance(st nfaState, symbol string) nfaState {
	if a.decoded && len(symbol) > 1 {
		symbol = string(appendDecoded(nil, symbol))
	}
	for _, r := range a.operand.applyCase(symbol) {
		if !st.matched {
			st = a.advanceRune(st, r)
		}
	}
	return st
}

func (a automaton) advanceRune(st nfaState, r rune) nfaState {
	next := nfaState{last: ' '}
	if syntax.IsWordChar(r) {
		next.last = 'a'
	}
	todo := slices.Clone(st.threads)
	if st.last == 0 || !a.anchored {
		todo = append(todo, uint32(a.prog.Start))
	}
	if st.last == 0 {
		st.last = -1 // the beginning of the text, for package syntax
	}
	visited := make([]bool, len(a.prog.Inst))
	for i := 0; i < len(todo); i++ {
		if visited[todo[i]] {
			continue
		}
		visited[todo[i]] = true
		switch inst := &a.prog.Inst[todo[i]]; inst.Op {
		case syntax.InstMatch:
			return nfaState{matched: true}
		case syntax.InstFail:
		case syntax.InstAlt, syntax.InstAltMatch:
			todo = append(todo, inst.Out, inst.Arg)
		case syntax.InstCapture, syntax.InstNop:
			todo = append(todo, inst.Out)
		case syntax.InstEmptyWidth:
			if inst.MatchEmptyWidth(st.last, r) {
				todo = append(todo, inst.Out)
			}
		default:
			if inst.MatchRune(r) {
				next.threads = append(next.threads, inst.Out)
			}
		}
	}
	slices.Sort(next.threads)
	next.threads = slices.Compact(next.threads)
	return next
}

// representativeSymbols returns one character from each class that the automata distinguish, the
// most readable first. For a path the characters are percent-encoded.
func representativeSymbols(automata []automaton, isPath bool) (symbols []string) {
	seen := map[string]bool{}
	add := func(symbol string) {
		if isPath && symbol != "/" && (len(symbol) > 1 || !urlpath.IsUnreserved(symbol[0])) {
			symbol = urlpath.Normalize("/x" + url.PathEscape(symbol) + "x")
			symbol = symbol[len("/x") : len(symbol)-len("x")]
		}
		if !seen[symbol] {
			seen[symbol], symbols = true, append(symbols, symbol)
		}
	}
	addRunes := func(runes ...rune) {
		for _, r := range runes {
			if unicode.IsPrint(r) {
				add(string(unicode.ToLower(r)))
				add(string(unicode.ToUpper(r)))
			}
		}
	}
	addRunes([]rune("x/1-. ä")...)
	for _, a := range automata {
		for _, inst := range a.prog.Inst {
			addRunes(inst.Rune...)
			for i := 0; i+1 < len(inst.Rune); i += 2 { // the neighbors of each range
				addRunes(inst.Rune[i]-1, inst.Rune[i+1]+1)
			}
		}
	}
	for _, a := range automata {
		if isPath && strings.Contains(a.pattern, "%") {
			addRunes([]rune(string(appendDecoded(nil, strings.ToUpper(a.pattern))))...)
			for c := range 256 {
				if strings.Contains(strings.ToUpper(a.pattern), fmt.Sprintf("%%%X", c>>4)) {
					add(string([]byte{byte(c)}))
				}
			}
		}
	}
	return symbols
}
