package config

import (
	"fmt"
	"strings"
)

// Mistake is something in a file that is wrong, or odd, and what to do about it.
type Mistake struct {
	File    string
	Line    int // counted from 1
	Message string
}

// String returns one line in the form that editors jump to: "backhand.toml:12: message".
func (m Mistake) String() string { return fmt.Sprintf("%s:%d: %s", m.File, m.Line, m.Message) }

// Errors are all mistakes of a file, but no more than the first 500, by line. A pointer to it is the error that [Parse]
// and [Load] return about what a file says.
type Errors []Mistake

// Error returns a line for each mistake.
func (e Errors) Error() string {
	lines := make([]string, len(e))
	for i, m := range e {
		lines[i] = m.String()
	}
	return strings.Join(lines, "\n")
}

// orNil returns the mistakes as an error, if there is one.
func (e Errors) orNil() error {
	if len(e) == 0 {
		return nil
	}
	return &e
}
