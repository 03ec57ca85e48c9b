package sim

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"
)

// WriteTable writes the report as a text table. The parameters that vary between cases come first.
func (r *Report) WriteTable(w io.Writer) error {
	b := new(strings.Builder)
	if r.Title != "" {
		fmt.Fprintf(b, "%s\n\n", r.Title)
	}
	columns := r.columns()
	t := tabwriter.NewWriter(b, 0, 0, 2, ' ', tabwriter.AlignRight)
	for _, c := range columns {
		fmt.Fprintf(t, "%s\t", c.name)
	}
	fmt.Fprint(t, "\tpolicy\n")
	for i := range r.Rows {
		if i > 0 && r.Rows[i].differsInCase(&r.Rows[i-1]) {
			fmt.Fprintln(t, strings.Repeat("\t", len(columns)+1))
		}
		for _, c := range columns {
			fmt.Fprintf(t, "%s\t", c.value(&r.Rows[i]))
		}
		fmt.Fprintf(t, "\t%s\n", r.Rows[i].Policy)
	}
	if err := t.Flush(); err != nil {
		return err
	}
	r.writeLegend(b)
	lines := strings.Split(b.String(), "\n")
	for i := range lines {
		lines[i] = strings.TrimRight(lines[i], " ")
	}
	_, err := io.WriteString(w, strings.Join(lines, "\n"))
	return err
}

func (r *Report) writeLegend(b *strings.Builder) {
	seeds := "1 seed"
	if n := len(r.Seeds); n > 1 {
		seeds = fmt.Sprintf("%d seeds", n)
	}
	fmt.Fprintf(b, "\nLatencies in ms, measured for %s after a warm-up of %s, %s.\n"+
		"spread: load imbalance between members (0 is even). refusals: refusals per request.\n"+
		"K: requests per member per beat interval.\n",
		formatSeconds(r.Measure), formatSeconds(r.WarmUp), seeds)
	for i := range r.Rows {
		if r.Rows[i].Unfinished > 0 {
			fmt.Fprint(b, "(+): some requests were still in flight a minute after the run, "+
				"and count as finishing then.\n")
			return
		}
	}
}

func formatSeconds(s float64) string { return time.Duration(s * float64(time.Second)).String() }

// column is a column of the text table.
type column struct {
	name  string
	value func(r *Row) string
}

// columns returns the table's columns, omitting case parameters that do not vary.
func (r *Report) columns() (out []column) {
	cases := []column{
		{"work", func(r *Row) string { return time.Duration(r.Work * float64(time.Millisecond)).String() }},
		{"beats", func(r *Row) string { return formatSeconds(r.Interval) }},
		{"load", func(r *Row) string { return formatPercent(r.Load, 0) }},
		{"K", func(r *Row) string { return strconv.FormatFloat(r.K, 'g', 3, 64) }},
		{"fronts", func(r *Row) string { return strconv.Itoa(r.Fronts) }},
	}
	for _, c := range cases {
		for i := range r.Rows {
			if c.name == "fronts" || c.value(&r.Rows[i]) != c.value(&r.Rows[0]) {
				out = append(out, c)
				break
			}
		}
	}
	return append(out,
		column{"mean", func(r *Row) string {
			if r.Unfinished > 0 {
				return formatMillis(r.Mean) + "(+)"
			}
			return formatMillis(r.Mean)
		}},
		column{"p50", func(r *Row) string { return formatMillis(r.P50) }},
		column{"p99", func(r *Row) string { return formatMillis(r.P99) }},
		column{"p99.9", func(r *Row) string { return formatMillis(r.P999) }},
		column{"spread", func(r *Row) string { return strconv.FormatFloat(r.Spread, 'f', 2, 64) }},
		column{"refusals", func(r *Row) string { return strconv.FormatFloat(r.Refusals, 'f', 2, 64) }},
		column{"errors", func(r *Row) string { return formatPercent(r.Errors, 2) }},
	)
}

// differsInCase reports whether r and o belong to different cases.
func (r *Row) differsInCase(o *Row) bool {
	return r.Fronts != o.Fronts || r.Load != o.Load || r.Work != o.Work || r.Interval != o.Interval
}

// formatMillis formats milliseconds with about three significant digits.
func formatMillis(v float64) string {
	if v < 99.95 {
		return strconv.FormatFloat(v, 'f', 1, 64)
	}
	return strconv.FormatFloat(v, 'f', 0, 64)
}

func formatPercent(share float64, digits int) string {
	return strconv.FormatFloat(100*share, 'f', digits, 64) + "%"
}
