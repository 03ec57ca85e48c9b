package apply

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/rogpeppe/go-internal/diff"

	"backhand/gossip/text/human"
)

// listChanges returns the sorted names whose files differ between two trees.
func listChanges(old, next tree) []string {
	names := slices.AppendSeq(slices.Collect(maps.Keys(old)), maps.Keys(next))
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool {
		before, existed := old[name]
		after, exists := next[name]
		return existed == exists && before.equal(after)
	})
}

// describeChanges returns a line for each changed file. The lines of a TOML file follow, if all users
// may read it, and without the values that may be secret.
func describeChanges(old, next tree) string {
	var b strings.Builder
	for _, name := range listChanges(old, next) {
		before, existed := old[name]
		after, exists := next[name]
		switch {
		case before.Mode.IsDir() || after.Mode.IsDir():
			continue
		case !exists:
			fmt.Fprintf(&b, "delete %s\n", name)
			continue
		case !existed:
			fmt.Fprintf(&b, "add %s\n", name)
		case string(before.Data) == string(after.Data):
			fmt.Fprintf(&b, "change the permissions of %s\n", name)
			continue
		default:
			fmt.Fprintf(&b, "change %s\n", name)
		}
		isPublic := func(f file) bool { return f.Mode.IsRegular() && f.Mode&0o004 != 0 }
		if strings.HasSuffix(name, ".toml") && isPublic(after) && (!existed || isPublic(before)) {
			hidden := secrets{}
			for line := range strings.Lines(string(diff.Diff("", hidden.hide(before.Data), "", hidden.hide(after.Data)))) {
				if !strings.HasPrefix(line, "diff ") && line != "--- \n" && line != "+++ \n" {
					b.WriteString("  " + line)
				}
			}
		}
	}
	return b.String()
}

var (
	// These match a header and the start of a setting, also in a comment.
	tableStart   = regexp.MustCompile(`^[\s#]*\[\[?\s*([\w."'-]+)\s*\]\]?\s*(#.*)?$`)
	settingStart = regexp.MustCompile(`^[\s#]*([\w."'-]+)\s*=\s`)

	secretName    = regexp.MustCompile(`(?i)header|secret|token|passw|authorization|key|notify|tracing|mirror|body`)
	secretComment = regexp.MustCompile(`(?i)(key|secret|token|passw)\w*\s*[:=]`)
	secretValue   = regexp.MustCompile(`(?i)://[^/\s]*@|\b(header|cookie|query)\w*\s*\(|\?\S+=|bearer|secret|token|passw`)
)

// secrets numbers the hidden values, so that a difference still shows which of them have changed.
type secrets map[string]int

// hide replaces the values that may be secret: headers, credentials in URLs, conditions that compare a
// header or a cookie, and settings whose names suggest a secret.
func (s secrets) hide(saved []byte) []byte {
	var b strings.Builder
	table, isInSecret := "", false
	for line := range strings.Lines(string(human.Decode(saved))) {
		line = strings.TrimRight(line, "\r\n")
		kept, isComment := "", strings.HasPrefix(strings.TrimSpace(line), "#")
		if m := tableStart.FindStringSubmatch(line); m != nil {
			if !isComment {
				table, isInSecret = m[1], false
			}
			b.WriteString(line + "\n")
			continue
		}
		isSecret := isInSecret && !isComment
		if m := settingStart.FindStringSubmatch(strings.Replace(line, "=", "= ", 1)); m != nil {
			kept = line[:strings.Index(line, "=")+1] + " "
			isSecret = secretName.MatchString(table+"."+m[1]) || (isInSecret && line[0] <= ' ')
			isInSecret = isSecret
		} else if isComment {
			isSecret = secretComment.MatchString(line) || (strings.ContainsAny(line, `"/`) && secretValue.MatchString(line))
		}
		if strings.TrimSpace(line) != "" && (isSecret || ((kept != "" || !isComment) && secretValue.MatchString(line))) {
			if s[line] == 0 {
				s[line] = len(s) + 1
			}
			line = fmt.Sprintf("%s<hidden %d>", kept, s[line])
		}
		b.WriteString(line + "\n")
	}
	return []byte(b.String())
}
