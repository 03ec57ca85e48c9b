package node

import (
	"math"
	"testing"
	"time"
)

// nodeWithLoad returns a node with the given load average and CPU speed. The node's last beat
// arrived at the start time of the test.
func nodeWithLoad(load, speed float64) *Node {
	return &Node{Interval: time.Second, Heard: start(), Stats: Stats{Load1: load, Speed: speed}}
}

func TestHighWaterIsAPowerOfTwo(t *testing.T) {
	for _, row := range []struct {
		name  string
		nodes []*Node
		want  float64
	}{
		{"no nodes", nil, 1},
		{"idle cluster", []*Node{nodeWithLoad(0, 0)}, 1},
		{"load of one", []*Node{nodeWithLoad(1, 0)}, 1},
		{"just above one", []*Node{nodeWithLoad(1.001, 0)}, 2},
		{"rounds up", []*Node{nodeWithLoad(3.7, 0)}, 4},
		{"value from the mod_backhand screenshot", []*Node{nodeWithLoad(7.312, 0)}, 8},
		{"exact power of two", []*Node{nodeWithLoad(8, 0)}, 8},
		{"just above a power of two", []*Node{nodeWithLoad(8.001, 0)}, 16},
		{"the highest load counts", []*Node{nodeWithLoad(1, 0), nodeWithLoad(5, 0), nodeWithLoad(2, 0)}, 8},
		{"a slow host's load weighs more", []*Node{nodeWithLoad(1, 400), nodeWithLoad(3, 100)}, 16},
		{"unknown speed is not scaled", []*Node{nodeWithLoad(1, 400), nodeWithLoad(3, 0)}, 4},
		{"silent nodes are ignored", []*Node{nodeWithLoad(1, 0), {Interval: time.Second, Heard: start().Add(-6601 * time.Millisecond), Stats: Stats{Load1: 99}}}, 1},
		{"NaN is ignored", []*Node{nodeWithLoad(math.NaN(), 0), nodeWithLoad(3, 0)}, 4},
		{"infinity is ignored", []*Node{nodeWithLoad(math.Inf(1), 0), nodeWithLoad(3, 0)}, 4},
		{"implausible load is ignored", []*Node{nodeWithLoad(1e30, 0), nodeWithLoad(3, 0)}, 4},
		{"implausible scaled load is ignored", []*Node{nodeWithLoad(1, 1e-300), nodeWithLoad(3, 1e300)}, 4},
	} {
		t.Run(row.name, func(t *testing.T) {
			var h HighWater
			if got := h.Update(row.nodes, nil, start()); got != row.want {
				t.Errorf("mark %v, want %v", got, row.want)
			}
		})
	}
}

func TestHighWaterRisesAtOnceAndFallsSlowly(t *testing.T) {
	var h HighWater
	for _, step := range []struct {
		minute float64
		load   float64
		want   float64
	}{
		{0, 1, 1},
		{1, 30, 32},   // the high-water mark rises at once
		{2, 1, 32},    // the mark does not fall at once
		{10.9, 1, 32}, // the mark stays the same for ten minutes
		{11, 1, 16},
		{11.1, 1, 16}, // the mark halves every ten minutes
		{20.9, 1, 16},
		{21, 1, 8},
		{22, 5, 8},
		{31, 5, 8}, // the mark never falls below the current load
		{32, 9, 16},
		{41.9, 1, 16}, // a rise restarts the ten minutes
		{42, 1, 8},
		{52, 1, 4},
		{62, 1, 2},
		{72, 1, 1},
		{82, 0, 1}, // the mark never falls below 1
		{81, 0, 1}, // clocks may go backwards
	} {
		now := start().Add(time.Duration(step.minute * float64(time.Minute)))
		n := nodeWithLoad(step.load, 0)
		n.Heard = now
		if got := h.Update([]*Node{n}, nil, now); got != step.want {
			t.Errorf("minute %v, load %v: mark %v, want %v", step.minute, step.load, got, step.want)
		}
	}
}
