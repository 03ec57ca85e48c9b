package config

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"regexp"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"backhand/agent/config/internal/document"
	"backhand/gossip/node"
	"backhand/gossip/wire"
)

// secretKind is a kind of file with secrets, in the words that messages have for it.
type secretKind struct {
	thing   string // what stands in it: "key", "token"
	example string // its usual path
	maker   string // the command that makes one at that path, if there is any
}

// secret reads the file with secrets that a key names, has parse read its text, and returns its path; "" if the key is not there, or
// a mistake or its absence was noted. An error of parse that is *[Errors] is about lines of that file. What stands behind the key is never shown, as
// somebody may write the secret itself where its file should be.
func (p *parser) secret(s *section, key string, kind secretKind, parse func(file string, text []byte) error) string {
	file, ok := s.Text(key, strconv.Quote(kind.example))
	if !ok {
		return ""
	}
	line, name := s.LineOf(key), s.Full(key)
	if !path.IsAbs(file) {
		such := fmt.Sprintf("a file such as %q", kind.example)
		if kind.maker != "" {
			such = fmt.Sprintf("the %s file created by '%s %s'", kind.thing, kind.maker, kind.example)
		}
		p.Wrong(line, "%s is not an absolute path: "+
			"use the path of %s; never put the %s itself in the configuration file", name, such,
			kind.thing)
		return ""
	}
	text, perm, err := p.env.ReadSecret(file)
	if err != nil {
		if e, isPath := errors.AsType[*fs.PathError](err); isPath {
			err = e.Err
		}
		p.unreadable(s, key, file, err)
		return ""
	}
	text = plainSecret(text)
	for _, err := range []error{kind.checkMode(file, perm), parse(file, text)} {
		if mistakes, isList := errors.AsType[*Errors](err); isList {
			p.elsewhere = append(p.elsewhere, *mistakes...)
		} else if err != nil {
			p.Wrong(line, "%s: %v", name, err)
		}
		ok = ok && err == nil
	}
	if !ok {
		return ""
	}
	if n, what := wrapped(text); n > 0 && kind != keyFile { // whose keys are base64, and known without quotes
		p.Odd(line, "%s: line %d of %s has %s, which is read as part of the secret: "+
			"keep only the %s, unless all its users include that text too", name, n, file,
			fmt.Sprintf(what, kind.thing), kind.thing)
	}
	return file
}

// plainSecret decodes a file. One that is too large stays so, for its parser to say that: only its beginning was read.
func plainSecret(text []byte) []byte {
	if len(text) > wire.MaxKeyFile {
		return text
	}
	return node.PlainText(text)
}

var assignment = regexp.MustCompile(`^[A-Za-z_]+=[^=]`)

// wrapped returns the first line in which a secret stands as it would in a program or in a file of variables, or 0.
func wrapped(text []byte) (line int, what string) {
	for l := range strings.Lines(string(text)) {
		line++
		for word := range strings.FieldsSeq(l) {
			if word[0] == '#' {
				break
			}
			if document.InQuotes(strings.TrimRight(word, ",;")) {
				return line, "quotes around a %s"
			}
			if assignment.MatchString(word) {
				return line, "NAME= before a %s"
			}
		}
	}
	return 0, ""
}

// read returns the text of such a file on this host, unless others can read it.
func (k secretKind) read(file string) ([]byte, error) {
	text, perm, err := readSecret(file)
	if err != nil {
		return nil, fmt.Errorf("%s file: %w", k.thing, err)
	}
	return plainSecret(text), k.checkMode(file, perm)
}

// tooOpen are the permissions that a file with secrets must not have: writing for the group, and all for others.
const tooOpen fs.FileMode = 0o027

func (k secretKind) checkMode(file string, perm fs.FileMode) error {
	if perm.Perm()&tooOpen == 0 {
		return nil
	}
	return fmt.Errorf("%s has mode %04o, which lets other users read it or its group write it: "+
		"run chmod 640 %[1]s; if it may have been exposed, create a new %[3]s", file, perm.Perm(),
		k.thing)
}

// readSecret reads a regular file of a sensible size, and tells its permissions at that moment.
func readSecret(file string) (text []byte, perm fs.FileMode, err error) {
	f, err := os.OpenFile(file, os.O_RDONLY|unix.O_NONBLOCK, 0) // a pipe shall not keep us waiting
	if err != nil {
		return nil, 0, err
	}
	defer f.Close()
	st, err := f.Stat()
	switch {
	case err != nil:
		return nil, 0, err
	case !st.Mode().IsRegular():
		return nil, 0, fmt.Errorf("%s is not a regular file", file)
	}
	text, err = io.ReadAll(io.LimitReader(f, wire.MaxKeyFile+1))
	return text, st.Mode(), err
}
