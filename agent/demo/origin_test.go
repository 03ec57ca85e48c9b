package demo

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"
)

func TestBatchJobLoadsTheHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const pageTime = 80 * time.Millisecond
		o := &fakeOrigin{pageTime: pageTime, slots: make(chan struct{}, originSlots), updatedAt: time.Now()}
		timePage := func() time.Duration {
			start := time.Now()
			o.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", nil))
			return time.Since(start)
		}
		if took := timePage(); took != pageTime {
			t.Errorf("before the job, a page took %v, want %v", took, pageTime)
		}
		if s, _ := o.Sample(time.Now()); s.CPUIdle < 0.9 || s.Load1 > 0.1 {
			t.Errorf("before the job, the host reports %+v, want it idle", s)
		}
		o.startBatchJob()
		if took := timePage(); took != 4*pageTime {
			t.Errorf("during the job, a page took %v, want %v", took, 4*pageTime)
		}
		for _, after := range []time.Duration{15 * time.Second, time.Hour} {
			if s, _ := o.Sample(time.Now().Add(after)); s.CPUIdle > 1e-9 || s.Load1 < 2.5*float64(s.CPUs) {
				t.Errorf("after %v, the host reports %+v, want no idle CPU and a high load", after, s)
			}
		}
	})
}
