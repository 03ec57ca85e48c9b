package status

import (
	"cmp"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
)

// An Explainer says what would become of a GET of that client, and changes nothing.
type Explainer func(host, target string, client netip.Addr) Explanation

// Explanation is where a request would go, and why. Its texts print, see node.Printable.
type Explanation struct {
	Route, Farm string   // "" if none applies
	Chosen      string   // name of the member; "" if none is asked
	Answer      string   // what the client gets then, in a sentence
	Notes       []string // forwards that were followed, and what was done since the chain left nobody
	Stages      []Stage
}

// Stage is what a step made of the candidates.
type Stage struct {
	Step          string
	Kept, Dropped []Remark
}

// Remark is a member, and why it was dropped or what it was ordered by.
type Remark struct{ Name, Note string }

// explainInput explains what a viewer has explainInput: a path on the host of the page, or a URL with or without its scheme.
func (explain Explainer) explainInput(text string, r *http.Request) *Explanation {
	text, _, _ = strings.Cut(strings.TrimSpace(text), "#")
	if !strings.HasPrefix(text, "/") && !strings.HasPrefix(text, "http://") && !strings.HasPrefix(text, "https://") {
		text = "http://" + text
	}
	u, err := url.ParseRequestURI(text)
	if err != nil {
		return &Explanation{Answer: "Invalid URL. Examples: /cart, www.example.org/cart."}
	}
	client, _ := netip.ParseAddrPort(r.RemoteAddr) // whose address is none was refused before
	return new(explain(cmp.Or(u.Host, r.Host), u.RequestURI(), client.Addr().Unmap()))
}

// formatRemarks names the first few: "www1 (3 busy of 8), www2 and 4 more".
func formatRemarks(all []Remark) string {
	var words []string
	for i, r := range all[:min(len(all), 2)] {
		if i == 0 && len(all) > 1 && all[1].Note == r.Note {
			r.Note = "" // once for both
		}
		words = append(words, strings.TrimSpace(truncate(r.Name, maxCellWidth)+" "+parenthesize(r.Note)))
	}
	text := strings.Join(words, ", ")
	if more := len(all) - len(words); more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}
