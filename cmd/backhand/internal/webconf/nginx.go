package webconf

import (
	"fmt"
	"regexp"
	"strings"
)

// MaxDepth limits the nesting of blocks. The file counts as one level.
const MaxDepth = 32

// Span is a range of byte offsets in the input. End is exclusive.
type Span struct{ Begin, End int }

// Word is the name or an argument of a directive. Its span includes any quotes.
type Word struct {
	Span
	Value string // without quotes, and with escapes decoded
}

// Directive is a statement or a block. Its span includes the final semicolon or brace.
type Directive struct {
	Span
	Line     int    // of the name, starting at 1
	Words    []Word // the name, then the arguments
	IsBlock  bool
	Children []*Directive
	RawBody  string // the text after the opening brace of a types or Lua block, which has no children
}

// Name returns the directive's first word.
func (d *Directive) Name() string { return d.Words[0].Value }

// Args returns the words after the name.
func (d *Directive) Args() []string {
	args := make([]string, len(d.Words)-1)
	for i, w := range d.Words[1:] {
		args[i] = w.Value
	}
	return args
}

// SyntaxError describes the first error in a file.
type SyntaxError struct {
	Line    int
	Message string
	Block   *Directive // if not nil, the subject of Message; its arguments may contain passwords
}

func (e *SyntaxError) Error() string {
	if e.Block != nil {
		return fmt.Sprintf("line %d: %.40q %s", e.Line, e.Block.Name(), e.Message)
	}
	return fmt.Sprintf("line %d: %s", e.Line, e.Message)
}

func syntaxErrorf(line int, format string, args ...any) error {
	return &SyntaxError{Line: line, Message: fmt.Sprintf(format, args...)}
}

func unclosedError(block *Directive) error {
	return &SyntaxError{block.Line, "is never closed: add the closing tag or brace", block}
}

// ParseNginx returns the top-level directives of an nginx file, or a [*SyntaxError].
func ParseNginx(text string) ([]*Directive, error) {
	p := nginxParser{text: text, line: 1}
	return p.parseBlock(nil, 1)
}

type nginxParser struct {
	text         string
	offset, line int
}

func (p *nginxParser) rest() string { return p.text[p.offset:] }

func (p *nginxParser) advance(n int) {
	p.line += strings.Count(p.rest()[:n], "\n")
	p.offset += n
}

// peek skips whitespace and comments, and returns the next byte, or "" at the end.
func (p *nginxParser) peek() string {
	for rest := p.rest(); rest != ""; rest = p.rest() {
		switch rest[0] {
		case ' ', '\t', '\r', '\n':
			p.advance(1)
		case '#':
			comment, _, _ := strings.Cut(rest, "\n")
			p.advance(len(comment))
		default:
			return rest[:1]
		}
	}
	return ""
}

// parseBlock parses the children and the closing brace of parent, or the whole file if it is nil.
func (p *nginxParser) parseBlock(parent *Directive, depth int) (children []*Directive, _ error) {
	for {
		switch next := p.peek(); {
		case next == "" && parent == nil:
			return children, nil
		case next == "":
			return nil, unclosedError(parent)
		case next == "}" && parent != nil:
			p.advance(1)
			return children, nil
		case next == "}", next == "{", next == ";":
			return nil, syntaxErrorf(p.line, "unexpected %s: remove it", next)
		}
		d, err := p.parseDirective(depth)
		if err != nil {
			return nil, err
		}
		children = append(children, d)
	}
}

// parseDirective parses the directive whose name is next.
func (p *nginxParser) parseDirective(depth int) (d *Directive, err error) {
	d = &Directive{Begin: p.offset, Line: p.line}
	for next := p.peek(); next != ";" && next != "{"; next = p.peek() {
		if next == "" || next == "}" {
			return nil, syntaxErrorf(d.Line, "missing ; at the end of %.40q", d.Name())
		}
		value, after, closed := ScanWord(p.rest(), ";{\r", `"'\nrt`)
		if !closed {
			return nil, syntaxErrorf(p.line, "a quote is never closed: add the closing quote")
		}
		end := len(p.text) - len(after)
		d.Words = append(d.Words, Word{Span{p.offset, end}, value})
		p.advance(end - p.offset)
	}
	d.IsBlock = p.peek() == "{"
	p.advance(1)
	switch name := strings.ToLower(d.Name()); {
	case !d.IsBlock:
	case name == "types":
		err = p.readRawBody(d, typesToken)
	case strings.HasSuffix(name, "_by_lua_block"):
		err = p.readRawBody(d, luaToken)
	case depth >= MaxDepth:
		err = syntaxErrorf(d.Line, "blocks are nested more than %d deep: close some", MaxDepth)
	default:
		d.Children, err = p.parseBlock(d, depth+1)
	}
	d.End = p.offset
	return d, err
}

// These match braces, and the comments and strings in which braces do not count. Of Lua's long
// strings and comments, such as [=[text]=], luaToken matches the start and captures the level.
var (
	typesToken = regexp.MustCompile(`[{}]|#.*`)
	luaToken   = regexp.MustCompile(`[{}]|(?:--)?\[(=*)\[|--.*|"(?:\\(?s:.)|[^"\\\n])*"?|'(?:\\(?s:.)|[^'\\\n])*'?`)
)

// readRawBody reads the rest of a block that contains no directives.
func (p *nginxParser) readRawBody(d *Directive, token *regexp.Regexp) error {
	rest := p.rest()
	for depth := 1; depth > 0; {
		at := token.FindStringSubmatchIndex(rest)
		if at == nil {
			return unclosedError(d)
		}
		after := rest[at[1]:]
		switch {
		case rest[at[0]] == '{':
			depth++
		case rest[at[0]] == '}':
			depth--
		case len(at) > 2 && at[2] >= 0:
			_, after, _ = strings.Cut(after, "]"+rest[at[2]:at[3]]+"]")
		}
		rest = after
	}
	d.RawBody = strings.TrimSuffix(p.rest(), rest)
	p.advance(len(d.RawBody))
	return nil
}
