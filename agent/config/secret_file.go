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

	"backhand/gossip/text/document"
	"backhand/gossip/text/human"
	"backhand/gossip/wire"
)

// secretKind describes a kind of secret file for messages.
type secretKind struct {
	noun          string // "key", "token" or "secret"
	examplePath   string
	createCommand string // command that creates such a file, if any
}

// readSecretSetting passes the secret file that key names to parse, and returns its path, or "" if
// the key is unset or a problem was recorded. An *[document.Errors] from parse refers to lines of that file.
// A value that is not a path is never shown, because it may be the secret itself.
func (p *parser) readSecretSetting(s *section, key string, kind secretKind, parse func(file string, text []byte) error) string {
	file, ok := s.String(key, strconv.Quote(kind.examplePath))
	if !ok {
		return ""
	}
	line, name := s.LineOf(key), s.FullKey(key)
	if !path.IsAbs(file) {
		example := fmt.Sprintf("a file such as %q", kind.examplePath)
		if kind.createCommand != "" {
			example = fmt.Sprintf("the %s file created by '%s %s'", kind.noun, kind.createCommand, kind.examplePath)
		}
		p.Errorf(line, "%s is not an absolute path: "+
			"use the path of %s; never put the %s itself in the configuration file", name, example,
			kind.noun)
		return ""
	}
	text, perm, err := p.env.ReadSecret(file)
	if err != nil {
		if e, isPath := errors.AsType[*fs.PathError](err); isPath {
			err = e.Err
		}
		p.reportUnreadable(s, key, file, err)
		return ""
	}
	text = decodeSecretText(text)
	for _, err := range []error{kind.checkMode(file, perm), parse(file, text)} {
		if errs, isList := errors.AsType[*document.Errors](err); isList {
			p.otherFileErrors = append(p.otherFileErrors, *errs...)
		} else if err != nil {
			p.Errorf(line, "%s: %v", name, err)
		}
		ok = ok && err == nil
	}
	if !ok {
		return ""
	}
	// Gossip keys are base64, and their parser strips quotes.
	if n, decoration := findSecretDecoration(text); n > 0 && kind != gossipKeyFile {
		p.Warnf(line, "%s: line %d of %s has %s, which is read as part of the secret: "+
			"keep only the %s, unless all its users include that text too", name, n, file,
			fmt.Sprintf(decoration, kind.noun), kind.noun)
	}
	return file
}

// decodeSecretText converts text to UTF-8. An oversized file was read only in part, and is left
// unchanged for its parser to reject.
func decodeSecretText(text []byte) []byte {
	if len(text) > wire.MaxKeyFile {
		return text
	}
	return human.Decode(text)
}

var assignmentPattern = regexp.MustCompile(`^[A-Za-z_]+=[^=]`)

// findSecretDecoration returns the first line with quotes or NAME= around a secret, or 0, and a
// format string that describes it.
func findSecretDecoration(text []byte) (line int, format string) {
	for l := range strings.Lines(string(text)) {
		line++
		for word := range strings.FieldsSeq(l) {
			if word[0] == '#' {
				break
			}
			if document.InQuotes(strings.TrimRight(word, ",;")) {
				return line, "quotes around a %s"
			}
			if assignmentPattern.MatchString(word) {
				return line, "NAME= before a %s"
			}
		}
	}
	return 0, ""
}

// read returns the decoded contents of a secret file, and an error if its permissions are unsafe.
func (k secretKind) read(file string) ([]byte, error) {
	text, perm, err := readSecret(file)
	if err != nil {
		return nil, fmt.Errorf("%s file: %w", k.noun, err)
	}
	return decodeSecretText(text), k.checkMode(file, perm)
}

// forbiddenSecretPerms are write access for the group and any access for others.
const forbiddenSecretPerms fs.FileMode = 0o027

func (k secretKind) checkMode(file string, perm fs.FileMode) error {
	if perm.Perm()&forbiddenSecretPerms == 0 {
		return nil
	}
	return fmt.Errorf("%s has mode %04o, which lets other users read it or its group write it: "+
		"run chmod 640 %[1]s; if it may have been exposed, create a new %[3]s", file, perm.Perm(),
		k.noun)
}

// readSecret reads a regular file up to a size limit, and returns its permissions at that time.
func readSecret(file string) (text []byte, perm fs.FileMode, err error) {
	f, err := os.OpenFile(file, os.O_RDONLY|unix.O_NONBLOCK, 0) // do not block on a pipe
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
