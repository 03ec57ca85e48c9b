package setup

import (
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"

	"backhand/agent/config"
)

// originalFile is the configuration before setup changes it. Messages name its lines, because the
// operator never sees those of a change that is refused.
type originalFile struct {
	path     string
	text     configText
	parsed   *config.Config
	settings []setting         // of the file and of those that it includes
	patterns []string          // of include, absolute
	contents map[string]string // of all files, by path
}

// setting is the line of a key or a table's header.
type setting struct {
	file string
	line int
	key  string // with its tables, as in "proxy.idle"
}

func readOriginal(path string, content string) *originalFile {
	text := configText(toLineFeeds.Replace(content))
	f := &originalFile{path: path, text: text, settings: listSettings(path, string(text))}
	f.contents = map[string]string{path: content}
	for _, pattern := range text.listStrings("include") {
		pattern = os.ExpandEnv(pattern)
		if !filepath.IsAbs(pattern) {
			pattern = filepath.Join(filepath.Dir(path), pattern)
		}
		f.patterns = append(f.patterns, pattern)
		files, _ := filepath.Glob(pattern) // parsing reports a bad pattern, and an unreadable file
		for _, file := range files {
			included, err := os.ReadFile(file)
			if err != nil || file == path || strings.HasPrefix(filepath.Base(file), ".") {
				continue
			}
			f.contents[file] = string(included)
			f.settings = append(f.settings, listSettings(file, toLineFeeds.Replace(string(included)))...)
		}
	}
	return f
}

func (f *originalFile) includes(file string) bool {
	return slices.ContainsFunc(f.patterns, func(pattern string) bool {
		matches, _ := filepath.Match(pattern, file)
		return matches
	})
}

var (
	settingLine    = regexp.MustCompile(`^\x{feff}?[ \t]*(?:\[\[?([\w."' \t-]+)\]\]?[ \t]*(?:#|$)|([\w."' \t-]+)=)`)
	keyPunctuation = strings.NewReplacer(`"`, "", "'", "", " ", "", "\t", "")
)

func listSettings(file, text string) (all []setting) {
	table := ""
	for i, line := range strings.Split(text, "\n") {
		m := settingLine.FindStringSubmatch(line)
		switch {
		case m == nil:
		case m[1] != "":
			table = keyPunctuation.Replace(m[1]) + "."
			all = append(all, setting{file, i + 1, strings.TrimSuffix(table, ".")})
		default:
			all = append(all, setting{file, i + 1, table + keyPunctuation.Replace(m[2])})
		}
	}
	return all
}

// locate returns the file and line of a key or, without one, of its table or the file.
func (f *originalFile) locate(key string) string {
	for _, matches := range []func(setting) bool{
		func(s setting) bool { return s.key == key },
		func(s setting) bool { return strings.HasPrefix(s.key, key+".") },
		func(s setting) bool { return strings.HasPrefix(key, s.key+".") },
	} {
		if i := slices.IndexFunc(f.settings, matches); i >= 0 {
			return fmt.Sprintf("%s:%d", f.settings[i].file, f.settings[i].line)
		}
	}
	return f.path
}

// refuse returns the error for a change that a setting is in the way of.
func (f *originalFile) refuse(key, problem, remedy string) error {
	return fmt.Errorf("setup: nothing was changed, because %s (%s) %s: %s", key, f.locate(key), problem, remedy)
}

// checkForms refuses text if it repeats a table or a setting, because the original has that in a
// form that configText does not know, or in another file. f may be nil.
func (f *originalFile) checkForms(text configText) error {
	if f == nil {
		return nil
	}
	counts := map[string]int{}
	for _, s := range f.settings {
		if s.file == f.path {
			counts[s.key]++
		}
	}
	for _, s := range listSettings(f.path, string(text)) {
		counts[s.key]--
		isRepeated := slices.ContainsFunc(f.settings, func(old setting) bool {
			return old.key == s.key || strings.HasPrefix(old.key, s.key+".")
		})
		isInArray := strings.HasPrefix(s.key, "route.") || strings.HasPrefix(s.key, "serve.")
		if counts[s.key] < 0 && isRepeated && !isInArray {
			return f.refuse(s.key, "is in another file, or in a form that setup cannot edit",
				"add these settings by hand, or extend the existing ones:"+f.listAddedLines(text))
		}
	}
	return nil
}

// listAddedLines returns the settings and headers that are new in text, each on an indented line.
func (f *originalFile) listAddedLines(text configText) (list string) {
	for line := range strings.Lines(string(text)) {
		isComment := strings.HasPrefix(line, "#") || strings.TrimSpace(line) == ""
		if !isComment && !slices.Contains(slices.Collect(strings.Lines(string(f.text))), line) {
			list += "\n  " + strings.TrimSuffix(line, "\n")
		}
	}
	return list
}

// printReplacedValues names the settings that have lost their value. A list that only grows has
// not.
func (f *originalFile) printReplacedValues(w io.Writer, text configText) {
	before, after := decodeValues(f.text), decodeValues(text)
	for _, key := range slices.Sorted(maps.Keys(before)) {
		isLost := func(value string) bool { return !slices.Contains(after[key], value) }
		switch {
		case key == "hosts", !slices.ContainsFunc(before[key], isLost):
		case after[key] == nil:
			fmt.Fprintf(w, "%s was %s, and is removed.\n", key, strings.Join(before[key], ", "))
		default:
			fmt.Fprintf(w, "%s was %s, and becomes %s.\n", key, strings.Join(before[key], ", "), strings.Join(after[key], ", "))
		}
	}
}

// decodeValues returns the elements of each setting outside the arrays of tables, as they are
// written.
func decodeValues(text configText) map[string][]string {
	values := map[string][]string{}
	var add func(key string, value any)
	add = func(key string, value any) {
		switch v := value.(type) {
		case map[string]any:
			for name, inner := range v {
				add(strings.TrimPrefix(key+"."+name, "."), inner)
			}
		case []any:
			for _, element := range v {
				add(key, element)
			}
		case string:
			values[key] = append(values[key], fmt.Sprintf("%q", v))
		}
	}
	var top map[string]any
	_, _ = toml.Decode(string(text), &top) // it has been parsed before
	add("", top)
	return values
}
