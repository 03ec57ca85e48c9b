package pagekey

import "strings"

// selector is the query parameter that belongs to a page. The zero value stands for none.
type selector struct {
	name string // * if the parameter has no value, because it may then be one
	view string // its value, if that selects one of a few views
	// isListed says that common applications select their views by this name, so the view is no secret.
	isListed bool
}

// findSelector returns the first parameter with a listed name, or else the first that does not just
// tell a link's origin.
func findSelector(path, query string) (first selector) {
	for query != "" {
		var parameter string
		parameter, query, _ = strings.Cut(query, "&")
		name, value, hasValue := strings.Cut(parameter, "=")
		switch view := findListedView(name, value); {
		case view != "":
			return selector{name, view, true}
		case first.name != "", name == "", strings.HasPrefix(name, "utm_"), strings.HasSuffix(name, "clid"):
		case !hasValue && strings.Trim(name, "0123456789.") == "": // a number that defeats caches
		case !hasValue, strings.Contains(name, "/"):
			first.name = wildcard
		case isEntryScript(path) && !takesAnyText(name) && isWord(value):
			first = selector{name: name, view: value}
		default:
			first.name, _, _ = strings.Cut(name, "%5B") // as in filter[color]
		}
	}
	return first
}

// findListedView returns the view that a parameter selects in common applications, or "".
func findListedView(name, value string) string {
	switch name {
	case "action", "option", "view", "task", "do", "route", "module", "controller", "wc-ajax":
		if isWord(value) {
			return value
		}
	case "title": // of a wiki
		page, _, _ := strings.Cut(value, "/")
		for _, prefix := range [...]string{"Special:", "Special%3A"} {
			if word, ok := strings.CutPrefix(page, prefix); ok && isWord(word) {
				return page
			}
		}
	}
	return ""
}

// isEntryScript reports whether an application may serve all its pages at this path, and name them
// in the first parameter.
func isEntryScript(path string) bool { return path == "/" || strings.HasSuffix(path, "/index.php") }

func takesAnyText(name string) bool {
	switch name {
	case "s", "q", "search", "query", "title":
		return true
	}
	return false
}

func isWord(text string) bool {
	return text != "" && !strings.ContainsFunc(text, func(c rune) bool {
		return (c|0x20 < 'a' || c|0x20 > 'z') && c != '_' && c != '-' && c != '/'
	})
}
