package apply

import (
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"

	"backhand/gossip/text/human"
)

// The tables that belong to a host.
const (
	nodeTable  = "node"
	serveTable = "serve"
)

// table is the text of a TOML table, with its subtables and the comments directly above it.
type table struct {
	name string // the first part of its key; "" for the top of the file
	farm string // of a [[serve]]
	text string
	// isBlank is set for a top that has only comments.
	isBlank bool
}

func (t table) isOwn() bool { return t.name == nodeTable || t.name == serveTable }

var (
	headerLine = regexp.MustCompile(`(?m)^((?:[ \t]*#.*\n)*)[ \t]*\[\[?[ \t]*["']?([\w-]+)["']?[ \t]*(\.?)`)
	ownSetting = regexp.MustCompile(`(?m)^[ \t\[]*["']?(node|serve)\b`)
)

// topLevel has the settings of a table's text that matter here.
type topLevel struct {
	Serve []struct{ Farm string }
}

// splitTables divides a TOML file. A line that looks like a header is one if the text before it is
// complete, which it is not inside a string or a list. A file without a host's tables is one piece.
func splitTables(saved []byte) ([]table, error) {
	text := string(human.Decode(saved))
	if !ownSetting.MatchString(text) {
		return []table{{text: text}}, nil
	}
	var all []table
	current, start := table{}, 0
	finish := func(end int) error {
		var top topLevel
		current.text = text[start:end]
		meta, err := toml.Decode(current.text, &top)
		switch {
		case err != nil:
			return err
		case current.name == "" && slices.ContainsFunc(meta.Keys(), func(k toml.Key) bool { return table{name: k[0]}.isOwn() }):
			return errInlineTable
		case len(top.Serve) > 0:
			current.farm = top.Serve[0].Farm
		}
		current.isBlank = len(meta.Keys()) == 0
		all, start = append(all, current), end
		return nil
	}
	for _, m := range headerLine.FindAllStringSubmatchIndex(text, -1) {
		name, isSubtable := text[m[4]:m[5]], m[7] > m[6]
		if isSubtable && name == current.name {
			continue
		}
		if err := finish(m[0]); err == nil {
			current = table{name: name}
		} else if err == errInlineTable {
			return nil, err
		}
	}
	if err := finish(len(text)); err == errInlineTable {
		return nil, err
	} else if err != nil {
		return nil, errors.New("it is no valid TOML: run 'backhand check' there, and correct or remove it")
	}
	return all, nil
}

var errInlineTable = errors.New("it sets node or serve above the first header: write them as [node] and [[serve]]")

func joinTables(all []table) string {
	var b strings.Builder
	for _, t := range all {
		b.WriteString(t.text)
		if t.text != "" && !strings.HasSuffix(t.text, "\n") {
			b.WriteString("\n")
		}
	}
	return b.String()
}

// plainText returns the tables without the space around them, and whatever their line ends.
func plainText(all []table) string {
	var parts []string
	for _, t := range all {
		for line := range strings.Lines(t.text) {
			parts = append(parts, strings.TrimRight(line, "\r\n"))
		}
	}
	return strings.TrimSpace(strings.Join(parts, "\n"))
}

func ownTables(all []table) []table {
	return slices.DeleteFunc(slices.Clone(all), func(t table) bool { return !t.isOwn() })
}

func sharedTables(all []table) []table { return slices.DeleteFunc(slices.Clone(all), table.isOwn) }

// isOwnFile reports whether a file has nothing but a host's tables.
func isOwnFile(all []table) bool {
	return slices.ContainsFunc(all, table.isOwn) && !slices.ContainsFunc(sharedTables(all), func(t table) bool { return !t.isBlank })
}

// replaceOwnTables returns all with other tables of a host, each kind in the place of the old ones.
func replaceOwnTables(all, own []table) (result []table) {
	for _, t := range all {
		if !t.isOwn() {
			result = append(result, t)
			continue
		}
		isSameKind := func(o table) bool { return o.name == t.name }
		for _, o := range own {
			if isSameKind(o) {
				result = append(result, o)
			}
		}
		own = slices.DeleteFunc(slices.Clone(own), isSameKind)
	}
	return append(result, own...)
}
