package ideal

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestChoose(t *testing.T) {
	for _, row := range []struct {
		name     string
		n        []int // requests in flight
		slowness []float64
		fails    []bool
		want     []int // acceptable choices
	}{
		{"any idle member", []int{0, 0}, []float64{1, 1}, nil, []int{0, 1}},
		{"less loaded member", []int{2, 1}, []float64{1, 1}, nil, []int{1}},
		{"faster member", []int{0, 0}, []float64{3, 1}, nil, []int{1}},
		{"faster member with a free slot despite more load", []int{0, 3}, []float64{3, 1}, nil, []int{1}},
		{"slow member if the fast one is full", []int{0, 5}, []float64{3, 1}, nil, []int{0}},
		{"avoids a failing member", []int{9, 0}, []float64{1, 1}, []bool{false, true}, []int{0}},
		{"first member if all fail", []int{0, 0}, []float64{1, 1}, []bool{true, true}, []int{0}},
	} {
		t.Run(row.name, func(t *testing.T) {
			chosen := map[int]bool{}
			for range 100 {
				f := newBalancer(Spec{Members: make([]string, len(row.n)), Slots: 4})
				for i, m := range f.members {
					m.inFlight, m.slowness = row.n[i], row.slowness[i]
					m.failing = row.fails != nil && row.fails[i]
				}
				best := f.choose()
				for i, m := range f.members {
					if m == best {
						chosen[i] = true
						if m.inFlight != row.n[i]+1 {
							t.Fatalf("got %d in flight, want %d", m.inFlight, row.n[i]+1)
						}
					}
				}
			}
			if len(chosen) != len(row.want) {
				t.Errorf("chosen: %v, want each of %v", chosen, row.want)
			}
			for _, i := range row.want {
				if !chosen[i] {
					t.Errorf("%d was never chosen", i)
				}
			}
		})
	}
}

func TestControlUpdatesMember(t *testing.T) {
	f := newBalancer(Spec{Members: []string{"a", "b"}, Slots: 4})
	for _, row := range []struct {
		query  string
		status int
	}{
		{"member=1&slowness=6&fails=true", http.StatusOK},
		{"member=2&slowness=6", http.StatusBadRequest},
		{"member=-1&slowness=6", http.StatusBadRequest},
		{"member=0", http.StatusBadRequest},
	} {
		w := httptest.NewRecorder()
		f.handleControl(w, httptest.NewRequest(http.MethodPut, "/control?"+row.query, nil))
		if w.Code != row.status {
			t.Errorf("%s: %d, want %d", row.query, w.Code, row.status)
		}
	}
	if m := f.members[1]; m.slowness != 6 || !m.failing || f.members[0].slowness != 1 {
		t.Errorf("members: %+v, %+v", f.members[0], m)
	}
}
