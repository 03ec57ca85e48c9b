package status_test

import (
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"backhand/gossip/finding"
	"backhand/gossip/text/tabular"
	"backhand/status"
	"backhand/status/term"
)

func terminalText(v status.View, width int) string {
	var b strings.Builder
	_ = term.WriteTable(v, &b, width) // writing to memory cannot fail
	return b.String()
}

// drawLongView returns a random View with long text in every section. The names in it differ only
// in the middle, so that truncation can make them look alike.
func drawLongView(t *rapid.T) status.View {
	part := rapid.Custom(func(t *rapid.T) string {
		return strings.Repeat(rapid.SampledFrom([]string{"w", "eu-", "東", "e\u0301", "🚀"}).Draw(t, "letter"),
			rapid.SampledFrom([]int{1, 1, 4, 8, 15, 40}).Draw(t, "count"))
	})
	prefix, suffix, farm, word := part.Draw(t, "prefix"), part.Draw(t, "suffix"), part.Draw(t, "farm"), part.Draw(t, "word")
	sentence := strings.Repeat(word+" ", 5) + word + word
	v := status.NewView(status.SampleCluster(), status.SampleInfo(), status.Now)
	rows := v.Rows
	v.Rows, v.Agent.Name, v.Cluster, v.Note, v.Warnings = nil, prefix+suffix, farm, sentence, []string{sentence}
	for i := range rapid.SampledFrom([]int{200, 11, 11, 2, 1}).Draw(t, "members") {
		r := rows[i%len(rows)]
		r.Name, r.Farm, r.P50, r.P99, r.Rate = fmt.Sprintf("%s<%d>%s", prefix, i, suffix), farm, 0.0123, 12, 123456
		r.Address, r.Labels = "https://[2001:db8:1234:5678:9abc:def0:1234:5678%eth0]:65535", map[string]string{"version": word}
		if r.Why != "" {
			r.Why = sentence
		}
		v.Rows = append(v.Rows, r)
	}
	v.Findings = []finding.Finding{{Text: sentence + "; run backhand undrain " + prefix + suffix, Remedy: "run backhand undrain " + prefix + suffix}}
	v.Verdict.Causes[0].What, v.AllFarms[0].Name, v.Keys = sentence, farm, &status.KeyView{Summary: []string{sentence}}
	v.Certificates = []status.Certificate{{Names: []string{prefix + suffix, word}, Error: sentence}}
	v.Farms = []status.FarmView{{Name: farm, State: status.Off, Why: sentence, Forwards: &status.Forwards{Off: word, Down: farm}}}
	v.Routes[0].Name, v.Routes[0].Split = prefix+suffix, &status.Split{Shares: map[string]int{farm: 5, word: 95}, Overridden: true, By: word}
	return v
}

func TestLongViewsFit100Columns(t *testing.T) {
	// To measure the display width independently of the code under test, replace each wide
	// character with two letters and remove combining marks.
	widen := strings.NewReplacer("東", "ww", "🚀", "ww", "\u0301", "")
	views := rapid.Custom(drawLongView)
	for seed := range 12 {
		v := views.Example(seed)
		var watch strings.Builder
		_ = term.WriteWatch(v, &watch, 100, 0)
		for _, out := range []string{terminalText(v, 100), watch.String()} {
			for line := range strings.SplitSeq(out, "\n") {
				if n := len([]rune(widen.Replace(line))); n > 100 {
					t.Fatalf("%d columns: %s", n, line)
				}
			}
			rest := strings.ReplaceAll(out, "\n"+tabular.ContinuationIndent, "")
			for _, r := range v.Rows {
				if !strings.Contains(rest, r.Name) && (r.Why != "" || out == watch.String()) {
					t.Fatalf("no %s in\n%s", r.Name, out)
				}
			}
		}
	}
}

func TestWrappingKeepsCommandsUsable(t *testing.T) {
	long := "backhand set " + strings.Repeat("name", 40) + " drain --reason " + strings.Repeat("x", 70)
	for _, command := range []string{
		"backhand undrain www1", "systemctl restart backhand", long, "backhand undrain or-web1",
		"backhand unban 2001:db8::/64", "backhand forget [fd00::1]:80", "backhand why http://a.test/",
	} {
		for _, format := range []string{"run %s", "use '%s' there", "run %s to repair it"} {
			for length := 0; length < 50; length += 3 {
				text := strings.Repeat("a ", length) + fmt.Sprintf(format, command)
				out := terminalText(status.View{Warnings: []string{text}}, 100)
				if pasted := strings.ReplaceAll(out, "\\\n", ""); !strings.Contains(pasted, command) {
					t.Fatalf("the command is broken:\n%s", out)
				}
			}
		}
	}
}

func TestMembersWithOneNameAreToldApart(t *testing.T) {
	v := status.View{Rows: []status.Row{
		{Name: "app", Address: "[2001:db8::1]:80"},
		{Name: "app", Address: "[2001:db8::2]:80", ID: "aaaa"},
		{Name: "app", Address: "[2001:db8::2]:80", ID: "bbbb"},
	}}
	out := terminalText(v, 30)
	for _, want := range []string{"app [2001:db8::1]:80", "app aaaa", "app bbbb"} {
		if !strings.Contains(out, want) {
			t.Errorf("no %q in\n%s", want, out)
		}
	}
}

func TestIdleClusterOmitsEmptyFigures(t *testing.T) {
	out := terminalText(status.NewView(status.SampleCluster(), status.SampleInfo(), status.Now), 100)
	for _, unwanted := range []string{"0 fronts", "P99", "VERSION", "FORWARD IF"} {
		if strings.Contains(out, unwanted) {
			t.Errorf("%q in\n%s", unwanted, out)
		}
	}
}
