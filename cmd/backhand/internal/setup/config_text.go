package setup

import (
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"backhand/agent/config"
)

// configText is a configuration file. Its methods change single settings, and keep the comments
// and the layout of all others. They know the TOML that setup writes and that people usually add,
// so the caller must parse the result before it saves it.
type configText string

const (
	stringPattern = `"(?:[^"\\\n]|\\.)*"|'[^'\n]*'`
	listPattern   = `\[(?:[^\]#"']|` + stringPattern + `|#.*)*\]`
)

var (
	tableHeader = regexp.MustCompile(`(?m)^[ \t]*(\[\[?)[ \t]*([\w.]+)[ \t]*\]\]?[ \t]*(?:#.*)?\r?$`)
	listToken   = regexp.MustCompile(stringPattern + `|#.*|\n`)
)

// findTable returns the bounds of the text below a table's header. "" is the top of the file.
func (t configText) findTable(name string) (start, end int, ok bool) {
	ok = name == ""
	for _, m := range tableHeader.FindAllStringSubmatchIndex(string(t), -1) {
		if ok {
			return start, m[0], true
		}
		if t[m[2]:m[3]] == "[" && string(t[m[4]:m[5]]) == name {
			start, ok = m[1], true
		}
	}
	return start, len(t), ok
}

// span is the text below a table's header.
type span struct{ start, end int }

// editTables lets edit change the text below each header [[name]].
func (t *configText) editTables(name string, edit func(table *configText)) {
	for _, s := range slices.Backward(t.findTables(name)) {
		table := (*t)[s.start:s.end]
		edit(&table)
		*t = (*t)[:s.start] + table + (*t)[s.end:]
	}
}

// listStrings returns the elements of a setting at the top of the text.
func (t configText) listStrings(key string) (words []string) {
	for _, token := range listToken.FindAllString(t.value("", key), -1) {
		if token[0] == '"' || token[0] == '\'' {
			words = append(words, token[1:len(token)-1])
		}
	}
	return words
}

func (t configText) findTables(name string) (all []span) {
	headers := tableHeader.FindAllStringSubmatchIndex(string(t), -1)
	for i, m := range headers {
		table := span{m[1], len(t)}
		if i+1 < len(headers) {
			table.end = headers[i+1][0]
		}
		if t[m[2]:m[3]] == "[[" && string(t[m[4]:m[5]]) == name {
			all = append(all, table)
		}
	}
	return all
}

// settingBounds are offsets in a configText.
type settingBounds struct {
	start, end           int // of its lines, with the comments directly above them
	valueStart, valueEnd int
}

func (t configText) findSetting(table, key string) (_ settingBounds, ok bool) {
	start, end, ok := t.findTable(table)
	pattern := `(?m)^(?:#.*\n)*[ \t]*` + key + `[ \t]*=[ \t]*(` + listPattern + `|` + stringPattern + `|true|false).*\n?`
	m := regexp.MustCompile(pattern).FindStringSubmatchIndex(string(t[start:end]))
	if !ok || m == nil {
		return settingBounds{}, false
	}
	return settingBounds{start + m[0], start + m[1], start + m[2], start + m[3]}, true
}

// value returns the text of a string, list or boolean, or "".
func (t configText) value(table, key string) string {
	b, _ := t.findSetting(table, key)
	return string(t[b.valueStart:b.valueEnd])
}

// set replaces a value. A new setting follows the last one of its table, with the comment above it.
func (t *configText) set(table, key, value, comment string) {
	if b, ok := t.findSetting(table, key); ok {
		*t = (*t)[:b.valueStart] + configText(value) + (*t)[b.valueEnd:]
		return
	}
	if _, _, ok := t.findTable(table); !ok {
		*t += configText("\n[" + table + "]\n")
	}
	start, end, _ := t.findTable(table)
	added := key + " = " + value + "\n"
	if comment != "" {
		added = "# " + strings.ReplaceAll(comment, "\n", "\n# ") + "\n" + added
	}
	t.appendTo(span{start, end}, added)
}

// appendTo adds lines after the last setting of a table.
func (t *configText) appendTo(table span, added string) {
	end := table.end
	lines := slices.Collect(strings.Lines(string((*t)[table.start:end])))
	for _, line := range slices.Backward(lines[min(1, len(lines)):]) {
		if text := strings.TrimSpace(line); text != "" && text[0] != '#' {
			break
		}
		end -= len(line)
	}
	if !strings.HasSuffix(string((*t)[:end]), "\n") {
		added = "\n" + added
	}
	*t = (*t)[:end] + configText(added) + (*t)[end:]
}

// remove removes a setting with its comments.
func (t *configText) remove(table, key string) {
	b, _ := t.findSetting(table, key)
	*t = (*t)[:b.start] + (*t)[b.end:]
}

// addToList makes word the first element of a list, unless the list has it.
func (t *configText) addToList(table, key, word, comment string) {
	value, element := t.value(table, key), strconv.Quote(word)
	switch rest, isList := strings.CutPrefix(value, "["); {
	case slices.ContainsFunc(listToken.FindAllString(value, -1), func(token string) bool { return strings.Trim(token, `"'`) == word }):
	case value == "":
		t.set(table, key, "["+element+"]", comment)
	case isList:
		t.set(table, key, "["+element+", "+rest, "")
	default:
		t.set(table, key, "["+element+", "+value+"]", "")
	}
}

var listElement = regexp.MustCompile(`(` + stringPattern + `)(?:[ \t]*,)?[ \t]*|#.*`)

// removeAddress removes the elements of a list of networks that are only addr.
func (t *configText) removeAddress(table, key string, addr netip.Addr) {
	value := t.value(table, key)
	if !strings.HasPrefix(value, "[") {
		return
	}
	rest := listElement.ReplaceAllStringFunc(value, func(element string) string {
		quoted := listElement.FindStringSubmatch(element)[1]
		network, ok := parseNetwork(strings.Trim(quoted, `"'`))
		if ok && network.IsSingleIP() && network.Addr() == addr {
			return ""
		}
		return element
	})
	t.set(table, key, strings.Replace(rest, ", ]", "]", 1), "")
}

// hasHost reports whether the setting hosts spells out an address of h.
func (t configText) hasHost(h config.Host) bool {
	return slices.ContainsFunc(listToken.FindAllString(t.value("", "hosts"), -1), func(token string) bool {
		return token[0] != '#' && slices.ContainsFunc(splitList(strings.Trim(token, `"'`)), func(word string) bool {
			listed, _ := config.ParseHost(word)
			return shareAddress(listed, h)
		})
	})
}

const hostsComment = "All hosts of the cluster. The addresses of [node], [gossip] and DNS failover follow from this\n" +
	"list. 'backhand setup --add-peer ADDRESS' extends it."

// editHosts rewrites the setting hosts with one entry per line. An added host replaces the entries
// with which it shares an address. A comment stays with the entry on its line.
func (t *configText) editHosts(added, removed []config.Host) {
	type line struct{ entry, comment string }
	var lines []line
	isNewLine := true
	for _, token := range listToken.FindAllString(t.value("", "hosts"), -1) {
		switch {
		case token == "\n":
		case token[0] != '#':
			for _, word := range splitList(token[1 : len(token)-1]) {
				lines = append(lines, line{entry: word})
			}
		case isNewLine:
			lines = append(lines, line{comment: token})
		default:
			lines[len(lines)-1].comment = token
		}
		isNewLine = token == "\n" || len(lines) == 0
	}
	matches := func(h config.Host) func(line) bool {
		return func(l line) bool {
			listed, _ := config.ParseHost(l.entry) // a comment or a variable matches nothing
			return shareAddress(listed, h)
		}
	}
	for _, h := range removed {
		lines = slices.DeleteFunc(lines, matches(h))
	}
	for _, h := range added {
		if i := slices.IndexFunc(lines, matches(h)); i >= 0 {
			lines[i].entry = h.String()
		} else {
			lines = append(lines, line{entry: h.String()})
		}
	}
	value := "[\n"
	for _, l := range lines {
		if l.entry != "" {
			l.entry = strconv.Quote(l.entry) + ","
		}
		value += "  " + strings.TrimSpace(l.entry+" "+l.comment) + "\n"
	}
	t.set("", "hosts", value+"]", hostsComment)
}
