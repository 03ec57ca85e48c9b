package config

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"backhand/gossip/text/spelling"
)

const exampleInclude = `"/etc/backhand/conf.d/*.toml"`

// readIncludes adds the tables of the included files to top, and their contents to the hash.
func (p *parser) readIncludes(top *section) {
	isInclude := func(key string) bool { return spelling.Nearest(key, []string{"include"}) != "" }
	if !top.Has("include") && !slices.ContainsFunc(top.Keys(), isInclude) {
		p.Asked["include"] = "" // known, but not offered in messages about unrelated keys
		return
	}
	for name, text := range p.includedFiles(top) {
		p.cfg.Hash = hashOf(append(binary.BigEndian.AppendUint64(nil, p.cfg.Hash), text...))
		if len(text) == 0 {
			p.Warnf(top.LineOf("include"), "include: %s is empty, as after a failed write: "+
				"restore or remove the file, or write a comment in it", name)
		}
		for _, it := range top.Include(name, text) {
			switch it.Text {
			case "include":
				p.Errorf(it.Line, "an included file cannot include others: "+
					"add them to include in %s", p.file)
			case "cluster":
				p.Errorf(it.Line, "an included file cannot set cluster: set it in %s", p.file)
			default:
				const remedy = "put it below a header such as [[route]]"
				top.ReportMisplaced(it.Line, it.Text, it.Text+" is not in a table, and an included "+
					"file cannot continue another file's table: "+remedy, remedy)
			}
		}
	}
}

// includedFiles yields the name and contents of each file that the include setting selects, once.
// A file or directory that cannot be read is an error even with [Lenient], because it may hold an
// access rule.
func (p *parser) includedFiles(top *section) iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		fail := func(line int, err error) {
			p.Errorf(line, "include: %v", err)
			p.Broken = true // do not report what the missing tables would have defined
		}
		size, seen := p.fileSize, map[string]bool{absolutePath(p.file): true}
		for _, it := range top.Strings("include", exampleInclude) {
			names, err := p.matchIncludePattern(it.Text)
			if err != nil {
				fail(it.Line, err)
			}
			for _, name := range names {
				if seen[absolutePath(name)] {
					continue
				}
				seen[absolutePath(name)] = true
				text, err := p.env.ReadFile(name)
				size += len(text)
				switch {
				case err != nil:
					fail(it.Line, fmt.Errorf("%w: correct or remove the file, "+
						"or give the agent's user read access", err))
				case size > MaxFileSize:
					fail(it.Line, fmt.Errorf("with %s, the configuration is too large: "+
						"the maximum for all files together is %d MiB", name, MaxFileSize>>20))
					return
				case !yield(name, text):
					return
				}
			}
		}
	}
}

func absolutePath(name string) string {
	if abs, err := filepath.Abs(name); err == nil {
		return abs
	}
	return name
}

// matchIncludePattern returns the files that one element of include selects, sorted. Unlike
// [filepath.Glob], it reports a directory that cannot be read.
func (p *parser) matchIncludePattern(text string) (names []string, _ error) {
	const wildcards = "*?["
	dir, pattern := filepath.Split(text)
	dirHasWildcards := strings.ContainsAny(dir, wildcards)
	if !filepath.IsAbs(dir) {
		dir = filepath.Join(filepath.Dir(p.file), dir)
	}
	dir = filepath.Clean(dir)
	switch _, err := path.Match(pattern, ""); {
	case !strings.HasSuffix(pattern, ".toml"):
		// This excludes backups such as site.toml~, and key files, which errors would quote.
		return nil, fmt.Errorf("%q does not end in .toml: use a pattern such as %s", text, exampleInclude)
	case err != nil:
		return nil, fmt.Errorf("%q is a malformed pattern: close each [ with ]", text)
	case p.env.ReadDir == nil || p.env.ReadFile == nil:
		return nil, errors.New("this program cannot read other files: remove the setting")
	case !strings.ContainsAny(pattern, wildcards):
		return []string{filepath.Join(dir, pattern)}, nil
	}
	entries, err := p.env.ReadDir(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist) && dirHasWildcards:
		return nil, fmt.Errorf("%q has a wildcard in a directory name: list each directory", text)
	case errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("the directory %s does not exist: create it, or correct the path", dir)
	case err != nil:
		return nil, fmt.Errorf("%w: correct the path, or give the agent's user read access", err)
	}
	for _, e := range entries {
		if matches, _ := path.Match(pattern, e.Name()); matches && !strings.HasPrefix(e.Name(), ".") {
			names = append(names, filepath.Join(dir, e.Name()))
		}
	}
	slices.Sort(names)
	return names, nil
}

// scopeName is the term in messages for everything that was read.
func (p *parser) scopeName() string {
	if p.HasIncludes() {
		return "the configuration"
	}
	return "this file"
}
