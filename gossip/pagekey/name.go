package pagekey

import (
	"net/url"
	"regexp"
	"slices"
	"strings"

	"backhand/gossip/text/human"
)

// Name is what may be stored about a page, and shown to the whole network. It has * in place of
// each part that may name a person or unlock something.
type Name struct {
	Segments []string // of the path, after its first slash
	// Parameter is like "action=history" for a view, and like "q=" otherwise. It may be "".
	Parameter string
	// Owner is the hidden owner of a repository on a forge, or "".
	Owner string
}

const wildcard = "*"

// NameOf returns the name of the page at a target.
func NameOf(target string) Name {
	if u, err := url.ParseRequestURI(target); err == nil { // an absolute one may have a password
		target = u.RequestURI()
	}
	path, query, _ := strings.Cut(target, "?")
	n := Name{Segments: strings.Split(strings.TrimPrefix(human.RedactPath(path), "/"), "/")}
	n.hidePrivate()
	switch s := findSelector(path, query); {
	case s.isListed:
		n.Parameter = s.name + "=" + human.RedactPath(s.view)
	case s.name != "":
		n.Parameter = human.RedactPath(s.name) + "="
	}
	return n
}

// MaxDescription is the length in bytes to which [Describe] cuts its result.
const MaxDescription = 100

// Describe returns the method and the name of a page, such as "GET /reset/*".
func Describe(method, target string) string {
	n := NameOf(target)
	text := method + " /" + strings.Join(n.Segments, "/")
	if n.Parameter != "" && !strings.HasSuffix(n.Parameter, "=") {
		text += "?" + n.Parameter
	}
	return human.Truncate(text, MaxDescription)
}

var (
	// privateSegment matches a phrase, a name with a dot, a home directory and a wiki's user page.
	privateSegment = regexp.MustCompile(`^([^-_]+[-_]){2,}[^-_.]+$|^\pL+\.\pL{5,}$|^~|^(?i:user(_talk)?:)`)
	// privateParent matches the directories of users and of shared links.
	privateParent = regexp.MustCompile(`^(s|u|users?|authors?|profiles?|members?|people|orgs?|shared?|invit\w+|join|token)$`)
	// accountAction matches the pages that applications have there beside them.
	accountAction = regexp.MustCompile(`^(log|sign)[-_]?(in|out|up)$|^(register|settings|password|new|edit|me|search|events)$`)
	// repositoryPage matches what follows /OWNER/REPOSITORY on a forge, such as Gitea.
	repositoryPage = regexp.MustCompile(`^(-|issues|pulls?|src|raw|blob|tree|blame|commits?|compare|branches|tags|releases|archive|actions|activity|wiki|git-\w+-pack)$`)
)

// hidePrivate replaces the segments of n that may be private by the wildcard.
func (n *Name) hidePrivate() {
	segments, parent := n.Segments, ""
	if i := findOwner(segments); i >= 0 && i+1 < len(segments) {
		n.Owner, segments[i], segments[i+1] = segments[i], wildcard, wildcard
	}
	for i, s := range segments {
		if privateSegment.MatchString(s) || (privateParent.MatchString(parent) && !accountAction.MatchString(s)) {
			segments[i] = wildcard
		}
		parent = s
	}
}

// findOwner returns the index of a repository's owner in the path of a forge, or -1.
func findOwner(segments []string) int {
	if i := slices.Index(segments, "repos"); i >= 0 { // in its API
		return i + 1
	}
	hasRepository := len(segments) > 2 && (repositoryPage.MatchString(segments[2]) || strings.HasSuffix(segments[1], ".git"))
	if hasRepository && segments[0] != "api" && segments[0] != "admin" {
		return 0
	}
	return -1
}
