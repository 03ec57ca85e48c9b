package convert

import (
	"fmt"
	"slices"
	"strings"
)

// word reads the one that text begins with. It ends at a blank or at one of ends, outside of quotes. A backslash stays, as
// patterns need it, unless it stands before one of escaped.
func word(text, ends, escaped string) (w, rest string, closed bool) {
	var b strings.Builder
	var quote byte
	for i := 0; i < len(text); i++ {
		switch ch := text[i]; {
		case ch == '\\' && i+1 < len(text):
			if i++; strings.IndexByte(escaped, text[i]) < 0 {
				b.WriteByte(ch)
			}
			b.WriteByte(text[i])
		case i == 0 && (ch == '"' || ch == '\''):
			quote = ch
		case quote != 0 && ch == quote:
			return b.String(), text[i+1:], true
		case quote == 0 && i > 0 && strings.IndexByte(" \t\n"+ends, ch) >= 0 && text[i-1:i+1] != "${":
			return b.String(), text[i:], true
		default:
			b.WriteByte(ch)
		}
	}
	return b.String(), "", quote == 0
}

// wordsOf returns those of a line, and the line without its comment.
func wordsOf(line, ends, escaped string) (words []string, _ string) {
	for rest := line; ; {
		if rest = strings.TrimLeft(rest, " \t\n"); rest == "" || rest[0] == '#' {
			return words, line[:len(line)-len(rest)]
		}
		var w string
		w, rest, _ = word(rest, ends, escaped)
		words = append(words, w)
	}
}

// tree is the blocks that are open.
type tree []*directive

func (t *tree) add(d *directive, opens bool) error {
	in := (*t)[len(*t)-1]
	if in.block = append(in.block, d); opens {
		*t = append(*t, d)
	}
	if len(*t) > maxDepth {
		return fmt.Errorf("%s:%d: blocks are nested more than %d deep: close some",
			d.file, d.line, maxDepth)
	}
	return nil
}

func (t tree) end() ([]*directive, error) {
	if d := t[len(t)-1]; len(t) > 1 {
		return nil, fmt.Errorf("%s:%d: %s is never closed: add the closing tag or brace",
			d.file, d.line, d.text)
	}
	return t[0].block, nil
}

func parseApache(file, text string) ([]*directive, error) {
	open, lines := tree{{}}, strings.Split(text, "\n")
	for i := 0; i < len(lines); i++ {
		first := i
		for strings.HasSuffix(lines[i], `\`) && i+1 < len(lines) {
			lines[i] = strings.TrimSuffix(lines[i], `\`)
			i++
		}
		line := strings.TrimSpace(strings.Join(lines[first:i+1], ""))
		bare, opens := line, strings.HasPrefix(line, "<")
		if end := strings.LastIndexByte(line, '>'); opens && end > 0 {
			bare = line[:end]
		}
		words, _ := wordsOf(bare, "", `"'`)
		if words == nil {
			continue
		}
		words[0] = strings.NewReplacer("!", "", "?", "").Replace(words[0]) // what a wiki makes of such names
		d := newDirective(file, first+1, line, words)
		if name, closes := strings.CutPrefix(d.name, "</"); closes {
			if open[len(open)-1].name != "<"+name {
				return nil, fmt.Errorf("%s:%d: %s does not close the last section that was opened: correct one of them", d.file, d.line, d.text)
			}
			open = open[:len(open)-1]
		} else if err := open.add(d, opens); err != nil {
			return nil, err
		}
	}
	return open.end()
}

func parseNginx(file, text string) ([]*directive, error) {
	open, line, first := tree{{}}, 1, 0
	var words, shown []string
	for text != "" {
		rest := text[1:]
		switch ch := text[0]; {
		case ch == ' ' || ch == '\t' || ch == '\n':
		case ch == '#':
			_, rest, _ = strings.Cut(text, "\n")
		case ch == '}' && words != nil:
			return nil, fmt.Errorf("%s:%d: missing ; at the end of %.40q", file, first, words[0])
		case ch == '}' && len(open) > 1:
			open = open[:len(open)-1]
		case words == nil && (ch == '}' || ch == ';' || ch == '{'):
			return nil, fmt.Errorf("%s:%d: unexpected %c: remove it", file, line, ch)
		case ch == ';' || ch == '{':
			d := newDirective(file, first, strings.Join(shown, " "), words)
			foreign := ch == '{' && d.is("types *_by_lua_block") // what is in them are no directives
			for depth := 1; foreign && depth > 0 && rest != ""; rest = rest[1:] {
				depth += strings.Count(rest[:1], "{") - strings.Count(rest[:1], "}")
			}
			if err := open.add(d, ch == '{' && !foreign); err != nil {
				return nil, err
			}
			words, shown = nil, nil
		default:
			w, after, closed := word(text, ";{", `"'\`)
			if !closed {
				return nil, fmt.Errorf("%s:%d: a quote is never closed: add the closing quote", file, line)
			}
			if words == nil {
				first = line
			}
			words, shown, rest = append(words, w), append(shown, text[:len(text)-len(after)]), after
		}
		line, text = line+strings.Count(text[:len(text)-len(rest)], "\n"), rest
	}
	if words != nil {
		return nil, fmt.Errorf("%s:%d: missing ; at the end of %.40q", file, first, words[0])
	}
	return open.end()
}

var haproxySections = strings.Fields("global defaults frontend backend listen userlist peers resolvers mailers cache program ring http-errors fcgi-app log-forward crt-store")

func parseHAProxy(file, text string) (all []*directive, _ error) {
	for i, line := range strings.Split(text, "\n") {
		words, line := wordsOf(line, "#", `"'\ #`)
		if words == nil {
			continue
		}
		if d := newDirective(file, i+1, line, words); all == nil || slices.Contains(haproxySections, d.name) {
			all = append(all, d)
		} else {
			all[len(all)-1].block = append(all[len(all)-1].block, d)
		}
	}
	return all, nil
}
