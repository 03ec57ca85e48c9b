package apply

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strings"
)

// layout is a tree whose TOML files are divided into tables.
type layout struct {
	tree
	tables map[string][]table
}

func newLayout(t tree) (layout, error) {
	l := layout{t, map[string][]table{}}
	for name, f := range t {
		if f.Mode.IsRegular() && strings.HasSuffix(name, ".toml") {
			all, err := splitTables(f.Data)
			if err != nil {
				return l, fmt.Errorf("%s: %w", name, err)
			}
			l.tables[name] = all
		}
	}
	return l, nil
}

// serves returns the [[serve]] tables by farm.
func (l layout) serves() map[string]table {
	byFarm := map[string]table{}
	for _, all := range l.tables {
		for _, t := range all {
			if t.name == serveTable {
				byFarm[t.farm] = t
			}
		}
	}
	return byFarm
}

// manifest holds a digest of each file that fronts have in common, without a host's own tables.
type manifest map[string]string

func (l layout) manifest() manifest {
	m := manifest{}
	for name, f := range l.tree {
		data := f.Data
		if all, ok := l.tables[name]; ok {
			data = []byte(plainText(sharedTables(all)))
		}
		if !f.Mode.IsDir() && !isOwnFile(l.tables[name]) {
			m[name] = fmt.Sprintf("%.12x", sha256.Sum256(data))
		}
	}
	return m
}

// differences returns the sorted names of the files that are not the same in both.
func (m manifest) differences(other manifest) []string {
	names := slices.Concat(slices.Collect(maps.Keys(m)), slices.Collect(maps.Keys(other)))
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return m[name] == other[name] })
}

// merge returns the files that a front should have instead of old. routed has the farms that the
// routes of source use.
func merge(source, old layout, routed []string) tree {
	result, oldServes := tree{}, old.serves()
	isLikeSource := slices.ContainsFunc(slices.Collect(maps.Keys(source.serves())), func(farm string) bool {
		return oldServes[farm].name != ""
	})
	for name, f := range source.tree {
		all, isTOML := source.tables[name]
		_, exists := old.tree[name]
		own := ownTables(old.tables[name])
		if !exists && isLikeSource { // a new site, which this host serves too
			own = slices.DeleteFunc(ownTables(all), func(t table) bool { return t.name != serveTable || oldServes[t.farm].name != "" })
		}
		switch {
		case isOwnFile(all):
			continue
		case !isTOML, plainText(own) == plainText(ownTables(all)):
		case exists && plainText(sharedTables(all)) == plainText(sharedTables(old.tables[name])):
			f.Data = old.tree[name].Data
		default:
			f.Data = []byte(joinTables(replaceOwnTables(all, own)))
		}
		result[name] = f
	}
	for name, all := range old.tables {
		f := old.tree[name]
		if _, isReplaced := result[name]; isReplaced {
			continue
		}
		if !isOwnFile(all) { // a deleted site takes its [[serve]] along, unless a route still needs that
			all = slices.DeleteFunc(ownTables(all), func(t table) bool { return t.name == serveTable && !slices.Contains(routed, t.farm) })
			f.Data = []byte(joinTables(all))
		}
		if len(all) > 0 {
			result[name] = f
		}
	}
	return result
}

// personalSetting matches the settings in [node] that no other host may have.
var personalSetting = regexp.MustCompile(`(?m)^[ \t]*(name|speed)[ \t]*=.*\n?`)

// adopt returns the files for a host that has none. They give it the address to in place of from.
func adopt(source layout, from, to netip.Addr) tree {
	result := maps.Clone(source.tree)
	literal := regexp.MustCompile(`(?m)^([ \t]*address[ \t]*=[ \t]*["'](?:https?://)?\[?)` + regexp.QuoteMeta(from.String()) + `([]:"'])`)
	for name, all := range source.tables {
		i := slices.IndexFunc(all, func(t table) bool { return t.name == nodeTable })
		if i < 0 {
			continue
		}
		all = slices.Clone(all)
		main, subtables := all[i].text, ""
		if headers := headerLine.FindAllStringIndex(main, 2); len(headers) == 2 {
			main, subtables = main[:headers[1][0]], main[headers[1][0]:]
		}
		all[i].text = literal.ReplaceAllString(personalSetting.ReplaceAllString(main, ""), "${1}"+to.String()+"${2}") + subtables
		f := result[name]
		f.Data = []byte(joinTables(all))
		result[name] = f
	}
	return result
}
