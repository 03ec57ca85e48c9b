// Package cell words the values that both the page and the terminal show: the cells of their tables,
// the legends, and the problems.
package cell
