// Package tabular lays out tables and wraps text for a terminal.
package tabular
