package main

import (
	"os"
	"testing"
	"time"
)

func TestQuietMeasuresBothProxies(t *testing.T) {
	if err := allOtherProxies()[0].checkInstalled(); err != nil && os.Getenv("BACKHAND_TEST") != "all" {
		t.Skip(err)
	}
	servers, err := newTestBench(t).startQuietHosts(t.Context(), 3)
	for _, s := range servers {
		defer s.stop()
	}
	if err != nil {
		t.Fatal(err)
	}
	costs, err := measureQuiet(t.Context(), servers, 100, time.Second)
	if err != nil || len(costs) != 2 {
		t.Fatalf("got the costs %v, error %v; want two", costs, err)
	}
	for i, c := range costs {
		if c.cpuSeconds <= 0 || c.cpuSeconds > 1 || c.wakeups < 1 {
			t.Errorf("%s: got %+v per host and second", servers[i].name, c)
		}
	}
}
