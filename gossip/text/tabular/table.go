package tabular

import (
	"bufio"
	"slices"
	"strings"

	"backhand/gossip/text/human"
)

// Column is a column of a terminal table.
type Column struct {
	Title      string
	AlignRight bool
	// If a table is too wide, the columns with the highest DropPriority go first. 0 is never dropped.
	DropPriority int
	// IsFixed keeps a column that has no value.
	IsFixed bool
	// IsSentence marks a last column whose cells move below their rows if they do not fit.
	IsSentence bool
	// MinWidth, if it is not 0, lets a table that is too wide cut the cells to that many columns.
	MinWidth int
	Help     string // for the legend; columns with the same help share a line
}

const (
	// compactWidth is the width up to which tables leave out their detail columns.
	compactWidth = 100
	// Columns with at least this DropPriority are dropped before a long name gets its own line.
	OptionalColumn = 10
	// Columns with at least this DropPriority are details.
	DetailColumn = 20
	// shortCellWidth is the width up to which a cell stays in line at the cost of other columns.
	shortCellWidth = 24

	columnGap = "  "
)

// Table is a table before layout. Each row has one cell per column.
type Table struct {
	Columns []Column
	Rows    [][]string
	// ClipSentences truncates the last column instead of adding lines.
	ClipSentences bool
}

// AddRow appends a row, and makes its cells printable.
func (g *Table) AddRow(cells ...string) {
	row := make([]string, len(cells))
	for i, cell := range cells {
		row[i] = human.Printable(cell)
	}
	g.Rows = append(g.Rows, row)
}

// PlacedColumn is a column that is shown.
type PlacedColumn struct {
	Column
	index, width int
}

func isEmptyCell(cell string) bool { return cell == "" || cell == Missing }

// widestCell returns the width of a column, ignoring the cells that are wider than limit.
func (g *Table) widestCell(column, limit int) int {
	widest := Width(g.Columns[column].Title)
	for _, row := range g.Rows {
		if n := Width(row[column]); n <= limit {
			widest = max(widest, n)
		}
	}
	return widest
}

// tableWidth returns the width of the columns, not counting a sentence.
func tableWidth(columns []PlacedColumn) int {
	n := -len(columnGap)
	for _, c := range columns {
		if !c.IsSentence {
			n += len(columnGap) + c.width
		}
	}
	return n
}

// layOut chooses the columns and their widths. A width of 0 means unlimited. It leaves out columns
// without any value. A column may be narrower than its longest cells; see writeRow.
func (g *Table) layOut(width int) (columns []PlacedColumn) {
	const unlimited = 1 << 30
	for i, c := range g.Columns {
		hasValue := slices.ContainsFunc(g.Rows, func(row []string) bool { return !isEmptyCell(row[i]) })
		if i == 0 || c.IsFixed || (hasValue && (c.DropPriority < DetailColumn || width <= 0 || width > compactWidth)) {
			columns = append(columns, PlacedColumn{c, i, g.widestCell(i, unlimited)})
		}
	}
	drop := func(minPriority int) bool {
		worst := slices.MaxFunc(columns, func(a, b PlacedColumn) int { return a.DropPriority - b.DropPriority })
		if worst.DropPriority < minPriority {
			return false
		}
		columns = slices.DeleteFunc(columns, func(c PlacedColumn) bool { return c.index == worst.index })
		return true
	}
	narrow := func(minWidth int) bool {
		var widest *PlacedColumn
		for i := range columns {
			c := &columns[i]
			if !c.IsSentence && c.width > max(minWidth, len(c.Title)) && (widest == nil || c.width > widest.width) {
				widest = c
			}
		}
		if widest != nil {
			widest.width = g.widestCell(widest.index, widest.width-1)
		}
		return widest != nil
	}
	for width > 0 && tableWidth(columns) > width {
		if !clipWidest(columns) && !drop(OptionalColumn) && !narrow(shortCellWidth) && !drop(1) && !narrow(0) {
			break // writeRow wraps the rest
		}
	}
	return columns
}

// clipWidest narrows the column that exceeds its MinWidth most, and reports whether there is one.
func clipWidest(columns []PlacedColumn) bool {
	var widest *PlacedColumn
	for i := range columns {
		c := &columns[i]
		if c.MinWidth > 0 && c.width > c.MinWidth && (widest == nil || c.width*widest.MinWidth > widest.width*c.MinWidth) {
			widest = c
		}
	}
	if widest != nil {
		widest.width--
	}
	return widest != nil
}

// Lines returns the titles and each row as a string without a final newline. The table must have
// no sentence.
func (g *Table) Lines(width int) (all []string) {
	columns := g.layOut(width)
	for _, row := range slices.Concat([][]string{g.titles()}, g.Rows) {
		var text strings.Builder
		b := bufio.NewWriter(&text)
		writeRow(b, columns, row, width)
		_ = b.Flush() // a Builder does not fail
		all = append(all, strings.TrimSuffix(text.String(), "\n"))
	}
	return all
}

func (g *Table) titles() (all []string) {
	for _, c := range g.Columns {
		all = append(all, c.Title)
	}
	return all
}

// Write writes the table and returns the columns that it shows.
func (g *Table) Write(b *bufio.Writer, width int) []PlacedColumn {
	columns := g.layOut(width)
	last, inLine := &columns[len(columns)-1], columns
	sentenceWidth := width - tableWidth(columns) - len(columnGap)
	sentenceBelow := false
	if last.IsSentence && width > 0 && last.width > sentenceWidth {
		last.width = sentenceWidth
		if !g.ClipSentences || sentenceWidth < len(last.Title) {
			inLine, sentenceBelow = columns[:len(columns)-1], !g.ClipSentences
		}
	}
	writeRow(b, inLine, g.titles(), width)
	for _, row := range g.Rows {
		writeRow(b, inLine, row, width)
		if sentence := row[last.index]; sentenceBelow && !isEmptyCell(sentence) {
			WriteWrapped(b, ContinuationIndent+strings.ToLower(last.Title)+": "+sentence, width)
		}
	}
	return columns
}

// writeRow writes one row. Without a MinWidth, a cell that is too wide is not cut, because the rest
// could be all that tells two names apart. It ends the line, and the row continues on the next.
func writeRow(b *bufio.Writer, columns []PlacedColumn, cells []string, width int) {
	line, start := "", 0
	flush := func() {
		line = strings.TrimRight(line, " ")
		if line != "" {
			WriteWrapped(b, line, width)
		}
		line = ""
	}
	for _, c := range columns {
		cell := cells[c.index]
		if c.IsSentence || c.MinWidth > 0 {
			cell = Truncate(cell, c.width)
		}
		padding := c.width - Width(cell)
		if width > 0 && start+Width(cell) > width {
			flush()
			line = ContinuationIndent[:min(start, len(ContinuationIndent))] + cell
		} else {
			if !c.AlignRight {
				padding = min(padding, 0)
			}
			line += strings.Repeat(" ", start-Width(line)+max(padding, 0)) + cell
		}
		if padding < 0 || (width > 0 && start+c.width > width) {
			flush()
		}
		start += c.width + len(columnGap)
	}
	flush()
}

const Missing = "–"

// Align returns the rows, which have equally many cells, as lines with aligned columns. It makes
// the cells printable, and shortens none.
func Align(rows [][]string) string {
	if len(rows) == 0 {
		return ""
	}
	t := Table{Columns: make([]Column, len(rows[0]))}
	for _, row := range rows {
		t.AddRow(row...)
	}
	return strings.Join(t.Lines(0)[1:], "\n") + "\n"
}
