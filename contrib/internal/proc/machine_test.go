package proc

import "testing"

func TestParseCPU(t *testing.T) {
	before, err := parseCPU("cpu  100 0 100 700 50 0 20 30 9 9\ncpu0 1 2 3\n")
	if err != nil || before != (CPUTicks{250, 1000}) {
		t.Errorf("got %+v, %v; want 250 busy of 1000 ticks", before, err)
	}
	after, err := parseCPU("cpu  150 0 150 800 50 0 20 30 9 9\n")
	if got := after.BusyShareSince(before); err != nil || got != .5 {
		t.Errorf("got busy share %v, %v; want 0.5", got, err)
	}
	if got := before.BusyShareSince(before); got != 1 {
		t.Errorf("got busy share %v with no elapsed ticks, want 1", got)
	}
	for _, text := range []string{"", "cpu 1 2 3", "cpu0 1 2 3 4 5 6 7 8", "intr 1 2 3 4 5 6 7 8", "cpu a b c d e f g h"} {
		if _, err := parseCPU(text); err == nil {
			t.Errorf("parseCPU(%q) succeeded, want an error", text)
		}
	}
}
