package setup

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"backhand/cmd/backhand/internal/webconf"
)

// nginxTree is a configuration whose includes can be followed, and the edits to its files.
type nginxTree struct {
	files  configFiles
	parsed [][]*webconf.Directive
	edits  []map[int]textEdit // by their offset, because a file can be included twice
}

// nginxNode is a directive in one of the files.
type nginxNode struct {
	*webconf.Directive
	file int
}

func parseNginxTree(files configFiles) (*nginxTree, error) {
	t := &nginxTree{files: files}
	for _, f := range files {
		directives, err := webconf.ParseNginx(*f.text)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", f.names[0], err)
		}
		t.parsed, t.edits = append(t.parsed, directives), append(t.edits, map[int]textEdit{})
	}
	return t, nil
}

func (t *nginxTree) httpBlocks() []nginxNode { return named(t.expand(0, t.parsed[0], 0), "http") }

// serversAt returns the server blocks that get the requests for an origin.
func (t *nginxTree) serversAt(http nginxNode, o localOrigin) []nginxNode {
	return slices.DeleteFunc(named(t.children(http), "server"), func(server nginxNode) bool {
		listens := named(t.children(server), "listen")
		return (len(listens) > 0 || o.port != 80) && !slices.ContainsFunc(listens, func(d nginxNode) bool { return o.isAt(firstArg(d)) })
	})
}

// locate returns the file and line of a directive.
func (t *nginxTree) locate(n nginxNode) string {
	return fmt.Sprintf("%s:%d", t.files[n.file].names[0], n.Line)
}

// listIncluded returns the files that an include directive loads.
func (t *nginxTree) listIncluded(include nginxNode) (files []int) {
	matches := func(name string) bool {
		ok, _ := filepath.Match(t.files.resolve(firstArg(include)), filepath.Clean(name)) // nginx has accepted the pattern
		return ok
	}
	for i, f := range t.files {
		if i != include.file && slices.ContainsFunc(f.names, matches) {
			files = append(files, i)
		}
	}
	return files
}

// expand returns the directives of a file, with those of the included files in place of each include.
func (t *nginxTree) expand(file int, directives []*webconf.Directive, depth int) (all []nginxNode) {
	for _, d := range directives {
		n := nginxNode{d, file}
		if d.Name() != "include" || depth == webconf.MaxDepth {
			all = append(all, n)
			continue
		}
		for _, i := range t.listIncluded(n) {
			all = append(all, t.expand(i, t.parsed[i], depth+1)...)
		}
	}
	return all
}

// descendants returns the directives in a block, at any depth.
func (t *nginxTree) descendants(block nginxNode, depth int) (all []nginxNode) {
	for _, n := range t.children(block) {
		all = append(all, n)
		if depth < webconf.MaxDepth {
			all = append(all, t.descendants(n, depth+1)...)
		}
	}
	return all
}

func (t *nginxTree) children(n nginxNode) []nginxNode { return t.expand(n.file, n.Children, 0) }

func named(all []nginxNode, name string) []nginxNode {
	return slices.DeleteFunc(all, func(n nginxNode) bool { return n.Name() != name })
}

func firstArg(n nginxNode) string {
	if len(n.Words) < 2 {
		return ""
	}
	return n.Words[1].Value
}

// appendTo adds lines at the end of a block.
func (t *nginxTree) appendTo(block nginxNode, lines ...string) {
	text := *t.files[block.file].text
	outer := leadingWhitespace(text[strings.LastIndexByte(text[:block.Begin], '\n')+1:])
	indent := outer + "\t"
	if len(block.Children) > 0 && block.Children[0].Line > block.Line {
		indent = leadingWhitespace(text[strings.LastIndexByte(text[:block.Children[0].Begin], '\n')+1:])
	}
	end := len(strings.TrimRight(text[:block.End-1], " \t\r\n"))
	added := "\n" + indent + strings.Join(lines, "\n"+indent)
	if !strings.Contains(text[end:block.End], "\n") {
		added += "\n" + outer
	}
	t.edits[block.file][end] = textEdit{end, end, added}
}

// editedText returns a file's text with its edits.
func (t *nginxTree) editedText(file int) string {
	return applyEdits(*t.files[file].text, slices.Collect(maps.Values(t.edits[file])))
}
