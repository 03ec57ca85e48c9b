package status

import (
	"cmp"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// How many members are few, and from where on they are many: so many tanks have no names.
const (
	fewUpTo  = 8
	manyFrom = 61
	// chartedFarms is how many farms have charts although nothing is wrong with them.
	chartedFarms = 8
)

// yard is a farm with its tanks. That of the nodes which serve nothing has no name.
type yard struct {
	FarmFigures
	Told     *FarmView // nil: nothing is said of it
	Class    string
	Charted  bool
	Nameless bool       // its tanks are
	Out      some[tank] // of many, those that are not just up
	Zones    []zone
}

type zone struct {
	Name  string
	Tanks []tank
}

// tank is a member: as wide as it has slots, and as full as it is busy.
type tank struct {
	*Row
	Class, To, Title string
	Short            string // its name, without what all of its farm begin with
	Is               string // a word on it
	Dim              bool   // filter or search leave it out
}

// Scale is few, some or many.
func (p page) Scale() string {
	switch {
	case len(p.Rows) >= manyFrom:
		return "many"
	case len(p.Rows) > fewUpTo:
		return "some"
	}
	return "few"
}

// Yards are the farms, the largest first. Places change only when members are added or forgotten.
func (p page) Yards() []yard {
	rows := map[string][]*Row{}
	for i := range p.Rows {
		rows[p.Rows[i].Farm] = append(rows[p.Rows[i].Farm], &p.Rows[i])
	}
	farms := slices.SortedStableFunc(slices.Values(p.AllFarms), func(a, b FarmFigures) int { return cmp.Compare(b.Members, a.Members) })
	if len(rows[""]) > 0 {
		farms = append(farms, FarmFigures{})
	}
	out := make([]yard, len(farms))
	tanks := 0 // of this farm and all smaller ones
	for i, f := range slices.Backward(farms) {
		y := &out[i]
		y.FarmFigures, y.Class, y.Charted = f, "farm", i < chartedFarms
		if j := slices.IndexFunc(p.Farms, func(v FarmView) bool { return v.Name == f.Name }); j >= 0 {
			y.Told = &p.Farms[j]
		}
		if f.Name == "" {
			y.Class += " fronts"
		} else if j := slices.IndexFunc(p.Verdict.Causes, func(c Cause) bool { return c.Farm == f.Name }); j >= 0 {
			y.Charted = y.Charted || j < chartedFarms
			if p.Verdict.Causes[j].Level == LevelErrors {
				y.Class += " bad"
			}
		}
		if 2*len(rows[f.Name]) > len(p.Rows) {
			y.Class += " wide"
		}
		if tanks += len(rows[f.Name]); tanks >= manyFrom {
			y.Nameless, y.Class = true, y.Class+" nameless"
		}
		p.fillYard(y, rows[f.Name])
	}
	return out
}

func (p page) fillYard(y *yard, rows []*Row) {
	if len(rows) == 0 {
		return
	}
	slices.SortFunc(rows, func(a, b *Row) int { return cmp.Compare(a.slots(), b.slots()) })
	unit, to := rows[len(rows)/2].slots(), p.Choice.toMember()
	slices.SortFunc(rows, func(a, b *Row) int {
		return cmp.Or(cmp.Compare(a.Zone, b.Zone), byNumbers(a.Name, b.Name), cmp.Compare(a.Entry, b.Entry))
	})
	front, back := commonEnds(rows)
	var out []tank
	for i, r := range rows {
		t := p.newTank(r, unit, y.Nameless)
		t.To, t.Short, t.Dim = to+url.QueryEscape(r.Name), cut(r.Name[front:len(r.Name)-back], maxCell), !p.Choice.finds(r)
		if i == 0 || r.Zone != rows[i-1].Zone {
			y.Zones = append(y.Zones, zone{Name: r.Zone})
		}
		z := &y.Zones[len(y.Zones)-1]
		z.Tanks = append(z.Tanks, t)
		if y.Nameless && !t.Dim && (r.Condition != Well || p.Choice.Find != "") {
			out = append(out, t)
		}
	}
	slices.SortStableFunc(out, func(a, b tank) int { return b.Condition.rank() - a.Condition.rank() })
	y.Out = firstOf(out, 8, p.Choice, "out")
}

func (c Condition) rank() int { return slices.Index(conditions(), c) }

// newTank returns that of a row, in a farm whose usual member has unit slots.
func (p page) newTank(r *Row, unit float64, nameless bool) tank {
	t := tank{Row: r, Class: string(r.Condition), Is: r.word()}
	t.Title = r.Name + ": " + t.Is
	if width := int(math.Round(min(max(4*r.slots()/unit, 3-truth(nameless)), 12))); width != 4 {
		t.Class += " w" + strconv.Itoa(width)
	}
	if r.Busy != nil && r.Condition != Lost {
		t.Class += " f" + strconv.Itoa(int(math.Ceil(20**r.Busy-0.1)))
		t.Title += ", " + percent(*r.Busy) + " busy"
	}
	if r.Untrusted {
		t.Title += ", untrusted"
	}
	if r.Why != "" && !nameless {
		t.Title += ", " + r.Why
	}
	switch {
	case r.Condition != Well:
	case r.Farm == "":
		t.Is = rate(r.Host.Dispatched) + "/s"
	case len(p.Rows) <= fewUpTo || r.Busy == nil:
		t.Is = rate(r.Rate) + "/s"
	default:
		t.Is = ""
	}
	return t
}

// word is the state of the row or, if that is up, its condition.
func (r Row) word() string {
	if r.State == Up && r.Condition != "" {
		return r.Condition.word()
	}
	return string(r.State)
}

// slots is how wide its tank is; above 0.
func (r *Row) slots() float64 {
	if r.Service != nil && r.Service.Slots > 0 {
		return r.Service.Slots
	}
	return cmp.Or(r.Capacity, 1)
}

// commonEnds returns how many bytes long names share at their front, up to a stop, and at their back, from a dot on: of
// shop-web-01.example.org and shop-web-02.example.org a tank has room for 01 and 02.
func commonEnds(rows []*Row) (front, back int) {
	if len(rows) < 2 || !slices.ContainsFunc(rows, func(r *Row) bool { return utf8.RuneCountInString(r.Name) > 10 }) {
		return 0, 0
	}
	all := func(has func(name string) bool) bool {
		return !slices.ContainsFunc(rows, func(r *Row) bool { return !has(r.Name) })
	}
	first := rows[0].Name
	if i := strings.IndexByte(first, '.'); i > 0 && all(func(name string) bool { return strings.HasSuffix(name, first[i:]) }) {
		back = len(first) - i
	}
	for i, c := range first {
		if strings.ContainsRune("-_.", c) && all(func(name string) bool { return len(name) > i+1+back && strings.HasPrefix(name, first[:i+1]) }) {
			front = i + 1
		}
	}
	return front, back
}

// byNumbers compares names so that www2 stands before www10.
func byNumbers(a, b string) int {
	digits := func(s string) (n int) {
		for n < len(s) && '0' <= s[n] && s[n] <= '9' {
			n++
		}
		return n
	}
	for a != "" && b != "" {
		i, j := digits(a), digits(b)
		if i == 0 || j == 0 {
			i, j = 1, 1
		}
		if c := cmp.Or(i-j, strings.Compare(a[:i], b[:j])); c != 0 {
			return c
		}
		a, b = a[i:], b[j:]
	}
	return len(a) - len(b)
}
