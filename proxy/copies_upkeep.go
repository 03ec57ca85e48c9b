package proxy

import (
	"fmt"
	"io"

	"backhand/gossip/finding"
	"backhand/gossip/text/human"
	"backhand/proxy/route"
)

// RenewCopies starts to read the sitemaps and to fetch their pages, as far as that is due. Call it
// every second, until Drain.
func (h *Proxy) RenewCopies(all []route.Sitemap) { h.copies.Renew(all) }

// SaveCopies writes the copies for RestoreCopies. The most useful ones come first.
func (h *Proxy) SaveCopies(w io.Writer) error { return h.copies.Save(w) }

// RestoreCopies adds the saved copies that their ages and the current routes allow. Those before an
// error are kept.
func (h *Proxy) RestoreCopies(r io.Reader, all []route.Sitemap) error {
	return h.copies.Restore(r, all)
}

func (h *Proxy) sitemapFindings() (all []finding.Finding) {
	const maxProblem = 300
	for _, p := range h.copies.Problems() {
		problem := fmt.Sprintf("pages of the sitemap %s may get no copies: %.*s", p.Sitemap, maxProblem, human.Printable(p.Text))
		remedy := "repair it or correct route.sitemap, and run backhand reload"
		if p.IsTooLarge {
			remedy = "set route.sitemap to a file with the most important pages, or see copies.md in the manual for the limit"
		}
		all = append(all, finding.New(finding.Sitemap, problem, remedy, p.Since).About(p.Sitemap))
	}
	return all
}
