package stats

import "testing"

func TestSpread(t *testing.T) {
	for _, row := range []struct {
		figures []float64
		want    Spread
		text    string
	}{
		{nil, Spread{}, "-"},
		{[]float64{2}, Spread{2, 2, 2, 2, 2, 1}, "2.00 [2.00-2.00]"},
		{[]float64{3, 1, 2}, Spread{2, 1, 3, 1, 3, 3}, "2.00 [1.00-3.00]"},
		{[]float64{30, 1, 2, 400}, Spread{16, 1, 400, 1, 400, 4}, "16.00 [1.00-400]"},
		{[]float64{30.04}, Spread{30.04, 30.04, 30.04, 30.04, 30.04, 1}, "30.0 [30.0-30.0]"},
		{[]float64{9, 8, 7, 6, 5, 4, 3, 2, 1}, Spread{5, 1, 9, 2, 8, 9}, "5.00 [2.00-8.00]"},
	} {
		got := SpreadOf(row.figures)
		if got != row.want || got.String() != row.text {
			t.Errorf("%v: got %+v %q, want %+v %q", row.figures, got, got, row.want, row.text)
		}
	}
}

func TestConfidenceInterval(t *testing.T) {
	// The expected values are the critical values of a two-sided sign test at the 5% level, by
	// sample size.
	for n, want := range map[int]int{1: 0, 6: 0, 8: 0, 9: 1, 12: 2, 20: 5, 50: 17, 100: 39, 2000: 955} {
		if got := countOutsideInterval(n); got != want {
			t.Errorf("%d values: %d beyond each end, want %d", n, got, want)
		}
	}
	if SpreadOf([]float64{1, 1, 1, 1, 1}).IsWithin(.05) {
		t.Error("five values count as precise")
	}
	if s := SpreadOf([]float64{.1, .96, 1, 1, 1, 1, 1, 1.02, 9}); !s.IsWithin(.05) || s.IsWithin(.03) {
		t.Errorf("%v: want an interval within 5%% but not 3%%", s)
	}
}

func TestQuantileOfUnsortedValues(t *testing.T) {
	for q, want := range map[float64]int{0: 10, .5: 30, 1: 40} {
		if got := Quantile([]int{40, 30, 10, 20}, q); got != want {
			t.Errorf("Quantile(%v) = %d, want %d", q, got, want)
		}
	}
}
