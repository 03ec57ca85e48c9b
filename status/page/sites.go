package page

import (
	"cmp"
	"slices"

	"backhand/status"
	"backhand/status/internal/cell"
)

// FarmLabel names a farm by its sites, if it has any.
func (p page) FarmLabel(farm string) string {
	all := p.cachedView.AllFarms
	if i := slices.IndexFunc(all, func(f status.FarmFigures) bool { return f.Name == farm }); i >= 0 {
		return cmp.Or(all[i].Label, farm)
	}
	return farm
}

// Subject is cell.SubjectOf for the templates.
func (p page) Subject(c status.Cause) string { return cell.SubjectOf(&p.cachedView.View, c) }

// HasSiteList reports whether the page has a list of the sites in place of the map and the routes.
func (p page) HasSiteList() bool { return cell.IsSingleHost(&p.cachedView.View) }

// SiteLines returns that list, or nil if the viewer has asked for members or routes.
func (p page) SiteLines() []cell.SiteLine {
	o := p.Options
	if !cell.IsSingleHost(&p.cachedView.View) || o.Layout+o.Search+o.Farm+o.Route+o.Moment+o.ExplainURL+string(o.ConditionFilter) != "" {
		return nil
	}
	return cell.SiteLines(&p.cachedView.View)
}
