package document

import (
	"fmt"
	"maps"
	"slices"
	"sort"
)

// sourceFile is one file of a document.
type sourceFile struct {
	name   string
	offset int // number of lines in the files before it
}

// Include adds the tables of another file to s, which must be the top level. The file is parsed on
// its own, so it cannot continue a table or a string of another file. Other top-level values are
// not added; Include returns their keys and lines.
func (s *Section) Include(name string, data []byte) (settings []Item) {
	root := s.parseFile(name, data)
	for _, key := range slices.Sorted(maps.Keys(root.keys)) {
		v := root.keys[key]
		switch first := s.table.keys[key]; {
		case !v.holdsTables() || (first != nil && !first.holdsTables()):
			settings = append(settings, Item{Text: quoteKeyIfNeeded(key), Line: v.line})
		case first == nil:
			s.table.keys[key] = v
		default:
			first.inLaterFiles = append(first.inLaterFiles, v)
		}
	}
	return settings
}

// holdsTables reports whether v is a table or a list of only tables.
func (v *Value) holdsTables() bool {
	return !slices.ContainsFunc(v.Elements(), func(e *Value) bool { return e.table == nil })
}

// inAllFiles returns v, which may be nil, and the values of the same key in later files.
func (v *Value) inAllFiles() []*Value {
	if v == nil {
		return nil
	}
	return append([]*Value{v}, v.inLaterFiles...)
}

// HasIncludes reports whether the document consists of several files.
func (f *Diagnostics) HasIncludes() bool { return len(f.files) > 1 }

func (f *Diagnostics) isIncluded(line int) bool { return f.HasIncludes() && line > f.files[1].offset }

// locate converts a line of the document to a file and a line of that file.
func (f *Diagnostics) locate(line int) (name string, lineInFile int) {
	line = min(max(line, 1), f.lastLine)
	file := f.files[sort.Search(len(f.files), func(i int) bool { return f.files[i].offset >= line })-1]
	return file.name, line - file.offset
}

// FileOf returns the name of the file that has the line.
func (f *Diagnostics) FileOf(line int) string {
	name, _ := f.locate(line)
	return name
}

// Position formats a line as "site.toml:12".
func (f *Diagnostics) Position(line int) string {
	name, line := f.locate(line)
	return fmt.Sprintf("%s:%d", name, line)
}

// Where formats line for a message that is reported at the line from: "line 12" if both are in the
// same file, and otherwise "site.toml:12".
func (f *Diagnostics) Where(line, from int) string {
	name, lineInFile := f.locate(line)
	if fromName, _ := f.locate(from); name != fromName {
		return f.Position(line)
	}
	return fmt.Sprintf("line %d", lineInFile)
}

// ReportDuplicate records an error about a value that conflicts with the one at the line first. In
// a document of several files, it adds where that one is.
func (f *Diagnostics) ReportDuplicate(line, first int, format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	if f.HasIncludes() {
		text += "; the other is in " + f.Where(first, line)
	}
	f.Errorf(line, "%s", text)
}
