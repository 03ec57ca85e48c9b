package when

import (
	"cmp"
	"math/bits"
	"regexp/syntax"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
	"unsafe"
)

// Index rules out most of a long list of conditions without evaluating them. It knows a keyword of
// each, such as "/old/" for path matches `^/old/(\d+)$`, and looks for all of them at once.
type Index struct {
	size     int
	always   []int // the conditions without a keyword
	subjects []indexedSubject
	// The keywords form a trie of folded characters, with a root for each subject.
	edges map[trieEdge]int32
	// keywords numbers the nodes at which a keyword ends from 1, and has 0 for the others.
	keywords   []int32
	conditions [][]int // by the number of their keyword
}

type indexedSubject struct {
	subject
	values valuesFunc
	root   int32
}

type trieEdge struct {
	from int32
	char rune
}

// keyword is text that a part of the request contains, in any case.
type keyword struct {
	subject subject
	text    string
}

// choice lists keywords of which a request must have at least one.
type choice []keyword

// NewIndex indexes conditions. A nil condition always holds.
func NewIndex(conditions []*Condition) *Index {
	ix := &Index{size: len(conditions), edges: map[trieEdge]int32{}, conditions: [][]int{nil}}
	uses := map[keyword]int{}
	for i, c := range conditions {
		choices := c.choices()
		if len(choices) == 0 {
			ix.always = append(ix.always, i)
			continue
		}
		// Many patterns have a common part, which would rule out none of them.
		for _, k := range bestChoice(choices, uses) {
			uses[k]++
			ix.add(k, i)
		}
	}
	return ix
}

func (ix *Index) add(k keyword, condition int) {
	newNode := func() int32 {
		ix.keywords = append(ix.keywords, 0)
		return int32(len(ix.keywords) - 1)
	}
	i := slices.IndexFunc(ix.subjects, func(s indexedSubject) bool { return s.subject == k.subject })
	if i < 0 {
		i = len(ix.subjects)
		ix.subjects = append(ix.subjects, indexedSubject{k.subject, operand{subject: k.subject}.valuesGetter(), newNode()})
	}
	node := ix.subjects[i].root
	for _, char := range k.text {
		edge := trieEdge{node, foldCase(char)}
		if ix.edges[edge] == 0 {
			ix.edges[edge] = newNode()
		}
		node = ix.edges[edge]
	}
	if ix.keywords[node] == 0 {
		ix.keywords[node] = int32(len(ix.conditions))
		ix.conditions = append(ix.conditions, nil)
	}
	n := ix.keywords[node]
	ix.conditions[n] = append(ix.conditions[n], condition)
}

// Visit calls yield with the index of each condition that r may meet, in ascending order. It stops
// and returns false if yield does. It allocates nothing for up to 8,000 conditions and keywords.
func (ix *Index) Visit(r *Request, yield func(int) bool) bool {
	var candidateBuf, foundBuf [128]uint64
	candidates, found := newBitSet(candidateBuf[:], ix.size), newBitSet(foundBuf[:], len(ix.conditions))
	for _, s := range ix.subjects {
		r.values = s.values(r.values[:0], r)
		for _, value := range r.values {
			ix.findKeywords(found, s.root, value)
			if s.name == "path" && strings.Contains(value, "%") {
				r.decoded = appendDecoded(r.decoded[:0], value)
				ix.findKeywords(found, s.root, unsafe.String(unsafe.SliceData(r.decoded), len(r.decoded)))
			}
		}
	}
	candidates.add(ix.always...)
	for n := range found.all {
		candidates.add(ix.conditions[n]...)
	}
	for i := range candidates.all {
		if !yield(i) {
			return false
		}
	}
	return true
}

func (ix *Index) findKeywords(found bitSet, root int32, value string) {
	for start := range value {
		node := root
		for _, char := range value[start:] {
			node = ix.edges[trieEdge{node, foldCase(char)}]
			if node == 0 {
				break
			}
			found.add(int(ix.keywords[node]))
		}
	}
}

// foldCase returns the same character for all that (?i), lower or upper can make equal.
func foldCase(char rune) rune {
	if char < utf8.RuneSelf {
		return unicode.ToUpper(char)
	}
	char = unicode.ToLower(unicode.ToUpper(char))
	least := char
	for other := unicode.SimpleFold(char); other != char; other = unicode.SimpleFold(other) {
		least = min(least, other)
	}
	return least
}

// choices returns choices that every request fulfills if it meets c, which may be nil.
func (c *Condition) choices() []choice {
	switch {
	case c == nil || c.op == opNot:
		return nil
	case c.op != opPredicate:
		return combineChoices(c.children, c.op == opAny, (*Condition).choices)
	}
	p := c.predicate
	if !p.want || p.accepts == nil || p.alias != nil {
		return nil
	}
	re, err := syntax.Parse(p.pattern, syntax.Perl)
	if err != nil {
		return nil // the comparison is with bytes that are not UTF-8
	}
	return p.operand.subject.choices(re)
}

// choices returns choices that the subject fulfills if it matches re.
func (s subject) choices(re *syntax.Regexp) []choice {
	switch re.Op {
	case syntax.OpLiteral:
		return []choice{{{s, string(re.Rune)}}}
	case syntax.OpConcat, syntax.OpCapture, syntax.OpPlus, syntax.OpAlternate:
		return combineChoices(re.Sub, re.Op == syntax.OpAlternate, s.choices)
	}
	return nil
}

// combineChoices returns the choices of a conjunction of parts, or else of their disjunction.
func combineChoices[T any](parts []T, isDisjunction bool, choicesOf func(T) []choice) (all []choice) {
	var either choice
	for _, part := range parts {
		switch choices := choicesOf(part); {
		case !isDisjunction:
			all = append(all, choices...)
		case len(choices) == 0:
			return nil
		default:
			either = append(either, bestChoice(choices, nil)...)
		}
	}
	if isDisjunction {
		return []choice{either}
	}
	return all
}

// bestChoice returns the choice whose keywords have the fewest uses, and then the longest.
func bestChoice(choices []choice, uses map[keyword]int) choice {
	cost := func(c choice) (sum float64) {
		for _, k := range c {
			sum += float64(uses[k]) + 1/float64(len(k.text))
		}
		return sum
	}
	return slices.MinFunc(choices, func(a, b choice) int { return cmp.Compare(cost(a), cost(b)) })
}

type bitSet []uint64

// newBitSet returns an empty set for numbers below size. It uses buf, which is zero, if it fits.
func newBitSet(buf []uint64, size int) bitSet {
	if words := size/64 + 1; words > len(buf) {
		return make(bitSet, words)
	}
	return buf[:size/64+1]
}

func (s bitSet) add(numbers ...int) {
	for _, n := range numbers {
		s[n/64] |= 1 << (n % 64)
	}
}

func (s bitSet) all(yield func(int) bool) {
	for i, word := range s {
		for ; word != 0; word &= word - 1 {
			if !yield(64*i + bits.TrailingZeros64(word)) {
				return
			}
		}
	}
}
