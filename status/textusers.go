package status

import (
	"bufio"
	"bytes"
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"
)

// writeVerdict writes the head of the page. The view of an older agent has none.
func (v *View) writeVerdict(b *bufio.Writer, width int) {
	if v.Verdict.Text == "" {
		return
	}
	wrap(b, clean(v.Verdict.Text), width)
	for _, c := range v.Verdict.Causes {
		when := since(c.Since, v.Now)
		if !c.Until.IsZero() {
			when = "ended at " + clock(c.Until, v.Now)
		}
		wrap(b, clean(fmt.Sprintf("- %s: %s (%s)", cmp.Or(c.who(), v.Agent.Name), c.What, when)), width)
	}
	errors := rate(v.Errors) + " errors/s"
	if !v.ErrorFree.IsZero() {
		errors = "no errors " + since(v.ErrorFree, v.Now)
	}
	wrap(b, fmt.Sprintf("%s requests/s at %s, %s", rate(v.Rate), plural(v.Fronts, "load balancer"), errors), width)
	fmt.Fprintln(b)
}

// userCells is the table of how the users of each farm fare.
func (v *View) userCells() grid {
	g := grid{columns: []column{
		{title: "TRAFFIC TO"},
		{title: "REQUESTS/S", right: true, rank: 2},
		{title: "ERRORS/S", right: true},
		{title: "P50", right: true, rank: 5},
		{title: "P99", right: true, rank: 3},
		{title: "AVAILABLE", right: true, rank: 1},
		{title: "BUSY", right: true, rank: 6},
		{title: "SPARE", right: true, rank: 4},
	}}
	for _, f := range v.AllFarms {
		busy, spare := none, none
		if f.Busy != nil {
			busy = percent(*f.Busy)
		}
		if f.Spare != nil {
			spare = strconv.Itoa(*f.Spare)
		}
		g.rows = append(g.rows, []string{
			cut(clean(f.Name), maxCell), rate(f.Rate), rate(f.Errors), wait(f.P50), wait(f.P99), fmt.Sprintf("%d of %d", f.CanServe, f.Members), busy, spare,
		})
	}
	return g
}

// WriteWatch writes what is worth watching on a terminal of so many characters and lines, 0 for any number: the verdict, the farms, and the
// last minute of each member, the worst first.
func (v View) WriteWatch(w io.Writer, width, height int) error {
	var all bytes.Buffer
	b := bufio.NewWriter(&all)
	v.writeVerdict(b, width)
	wrap(b, clean(fmt.Sprintf("%s as seen by %s: %s (%s)", v.Cluster, v.Agent.Name, v.headline(), clock(v.Now, v.Now))), width)
	for _, f := range v.Findings {
		fmt.Fprintln(b, cut("finding: "+clean(f.Text), width))
	}
	for _, g := range []grid{v.userCells(), v.stripCells(width)} {
		if len(g.rows) > 0 {
			fmt.Fprintln(b)
			writeRows(b, g, width)
		}
	}
	_ = b.Flush() // into memory
	lines := slices.Collect(strings.Lines(all.String()))
	if room := height - 2; room > 0 && len(lines) > room+1 { // the last line is the cursor's
		lines = append(lines[:room], cut(fmt.Sprintf("%d more lines", len(lines)-room), width)+"\n")
	}
	_, err := io.WriteString(w, strings.Join(lines, ""))
	return err
}

func (v *View) stripCells(width int) grid {
	seconds := stripLength
	if width > 0 {
		seconds = min(max(width-76, 10), stripLength)
	}
	g := grid{columns: []column{
		{title: "MEMBER"},
		{title: "FARM", rank: 2},
		{title: "STATE"},
		{title: fmt.Sprintf("LAST %d S", seconds), right: true, rank: 1},
		{title: "BUSY", right: true, rank: 6},
		{title: "REQ/S", right: true, rank: 4},
		{title: "ERR/S", right: true, rank: 5},
		{title: "REASON", rank: 3},
	}}
	rows := slices.SortedStableFunc(slices.Values(v.Rows), func(a, b Row) int {
		return cmp.Or(b.Condition.lasting().rank()-a.Condition.lasting().rank(), cmp.Compare(a.Farm, b.Farm), byNumbers(a.Name, b.Name))
	})
	tenths := []rune("▁▂▂▃▄▅▅▆▇█")
	for _, r := range rows {
		strip := strings.Map(func(c rune) rune {
			if '0' <= c && c <= '9' {
				return tenths[c-'0']
			}
			return c
		}, r.Beats[max(0, len(r.Beats)-seconds):])
		g.rows = append(g.rows, cleanAll([]string{r.label(), orNone(r.Farm), r.word(), strip, r.busy(), rate(r.Rate), rate(r.Errors), r.Why}))
	}
	return g
}

// Line returns the event as one line for a terminal, as it stands at the time now.
func (e Event) Line(now time.Time) string {
	text := e.At.Format(time.DateTime) + "  " + strings.TrimSpace(strings.Trim(e.Farm+"/"+e.Member, "/")+" "+e.State+" "+inBrackets(e.lasted(now)))
	if e.Why != "" {
		text += ": " + e.Why
	}
	if e.Who != "" {
		text += ", by " + e.Who
	}
	return clean(text)
}
