package config

import (
	"fmt"
	"strings"
)

// Mistake is an error or warning about a line of a file. Its message includes the suggested fix.
type Mistake struct {
	File    string `json:"File"`
	Line    int    `json:"Line"` // 1-based
	Message string `json:"Message"`
}

// String formats m in the form that editors recognize: "backhand.toml:12: message".
func (m Mistake) String() string { return fmt.Sprintf("%s:%d: %s", m.File, m.Line, m.Message) }

// Errors lists the first 500 errors in a configuration, sorted by file and line. [Parse] and [Load]
// return validation errors as *Errors.
type Errors []Mistake

// Error returns one line per error.
func (e Errors) Error() string {
	lines := make([]string, len(e))
	for i, m := range e {
		lines[i] = m.String()
	}
	return strings.Join(lines, "\n")
}

// orNil returns e as an error, or nil if it is empty.
func (e Errors) orNil() error {
	if len(e) == 0 {
		return nil
	}
	return &e
}
