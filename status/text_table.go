package status

import (
	"bufio"
	"fmt"
	"slices"
	"strings"
)

// textColumn is a column of a terminal table.
type textColumn struct {
	title      string
	alignRight bool
	// If a table is too wide, the columns with the highest dropPriority go first. 0 is never dropped.
	dropPriority int
	// isSentence marks a last column whose cells move below their rows if they do not fit.
	isSentence bool
	help       string // for the legend; columns with the same help share a line
}

const (
	// compactWidth is the width up to which tables leave out their detail columns.
	compactWidth = 100
	// Columns with at least this dropPriority are dropped before a long name gets its own line.
	optionalColumn = 10
	// Columns with at least this dropPriority are details.
	detailColumn = 20
	// shortCellWidth is the width up to which a cell stays in line at the cost of other columns.
	shortCellWidth = 24

	columnGap = "  "
)

// textTable is a table before layout. Each row has one cell per column.
type textTable struct {
	columns []textColumn
	rows    [][]string
	// clipSentences truncates the last column instead of adding lines.
	clipSentences bool
}

func (g *textTable) addRow(cells ...string) { g.rows = append(g.rows, sanitizeAll(cells)) }

// placedColumn is a column that is shown.
type placedColumn struct {
	textColumn
	index, width int
}

func isEmptyCell(cell string) bool { return cell == "" || cell == missingValue }

// widestCell returns the width of a column, ignoring the cells that are wider than limit.
func (g *textTable) widestCell(column, limit int) int {
	widest := displayWidth(g.columns[column].title)
	for _, row := range g.rows {
		if n := displayWidth(row[column]); n <= limit {
			widest = max(widest, n)
		}
	}
	return widest
}

// tableWidth returns the width of the columns, not counting a sentence.
func tableWidth(columns []placedColumn) int {
	n := -len(columnGap)
	for _, c := range columns {
		if !c.isSentence {
			n += len(columnGap) + c.width
		}
	}
	return n
}

// layOut chooses the columns and their widths. A width of 0 means unlimited. It leaves out columns
// without any value. A column may be narrower than its longest cells; see writeRow.
func (g *textTable) layOut(width int) (columns []placedColumn) {
	const unlimited = 1 << 30
	for i, c := range g.columns {
		hasValue := slices.ContainsFunc(g.rows, func(row []string) bool { return !isEmptyCell(row[i]) })
		if i == 0 || (hasValue && (c.dropPriority < detailColumn || width <= 0 || width > compactWidth)) {
			columns = append(columns, placedColumn{c, i, g.widestCell(i, unlimited)})
		}
	}
	drop := func(minPriority int) bool {
		worst := slices.MaxFunc(columns, func(a, b placedColumn) int { return a.dropPriority - b.dropPriority })
		if worst.dropPriority < minPriority {
			return false
		}
		columns = slices.DeleteFunc(columns, func(c placedColumn) bool { return c.index == worst.index })
		return true
	}
	narrow := func(minWidth int) bool {
		var widest *placedColumn
		for i := range columns {
			c := &columns[i]
			if !c.isSentence && c.width > max(minWidth, len(c.title)) && (widest == nil || c.width > widest.width) {
				widest = c
			}
		}
		if widest != nil {
			widest.width = g.widestCell(widest.index, widest.width-1)
		}
		return widest != nil
	}
	for width > 0 && tableWidth(columns) > width {
		if !drop(optionalColumn) && !narrow(shortCellWidth) && !drop(1) && !narrow(0) {
			break // writeRow wraps the rest
		}
	}
	return columns
}

// write writes the table and returns the columns that it shows.
func (g *textTable) write(b *bufio.Writer, width int) []placedColumn {
	columns := g.layOut(width)
	last, inLine := &columns[len(columns)-1], columns
	sentenceWidth := width - tableWidth(columns) - len(columnGap)
	sentenceBelow := false
	if last.isSentence && width > 0 && last.width > sentenceWidth {
		last.width = sentenceWidth
		if !g.clipSentences || sentenceWidth < len(last.title) {
			inLine, sentenceBelow = columns[:len(columns)-1], !g.clipSentences
		}
	}
	titles := make([]string, len(g.columns))
	for i, c := range g.columns {
		titles[i] = c.title
	}
	writeRow(b, inLine, titles, width)
	for _, row := range g.rows {
		writeRow(b, inLine, row, width)
		if sentence := row[last.index]; sentenceBelow && !isEmptyCell(sentence) {
			writeWrapped(b, continuationIndent+strings.ToLower(last.title)+": "+sentence, width)
		}
	}
	return columns
}

// writeRow writes one row. A cell that is too wide for its column is never cut, because the rest
// could be all that tells two names apart. It ends the line, and the row continues on the next.
func writeRow(b *bufio.Writer, columns []placedColumn, cells []string, width int) {
	line, start := "", 0
	flush := func() {
		line = strings.TrimRight(line, " ")
		if line != "" {
			writeWrapped(b, line, width)
		}
		line = ""
	}
	for _, c := range columns {
		cell := cells[c.index]
		if c.isSentence {
			cell = truncate(cell, c.width)
		}
		padding := c.width - displayWidth(cell)
		if width > 0 && start+displayWidth(cell) > width {
			flush()
			line = continuationIndent[:min(start, len(continuationIndent))] + cell
		} else {
			if !c.alignRight {
				padding = min(padding, 0)
			}
			line += strings.Repeat(" ", start-displayWidth(line)+max(padding, 0)) + cell
		}
		if padding < 0 || (width > 0 && start+c.width > width) {
			flush()
		}
		start += c.width + len(columnGap)
	}
	flush()
}

// writeLegend explains the columns that have help.
func writeLegend(b *bufio.Writer, columns []placedColumn, width int) {
	var legend []legendEntry
	for _, c := range columns {
		legend = addToLegend(legend, c.title, c.help)
	}
	if len(legend) > 0 {
		fmt.Fprintln(b)
	}
	for _, e := range legend {
		writeWrapped(b, sanitize(e.Titles+": "+e.Help), width)
	}
}
