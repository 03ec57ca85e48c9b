package main

import (
	"strings"
	"testing"
	"time"

	"backhand/agent/config"
)

func TestDoctorSuggestsAnIntervalOnlyForTheHomePage(t *testing.T) {
	notes := suggestCheckIntervals(&config.Config{
		Gossip: config.Gossip{Interval: time.Second},
		Serve: []config.Serve{
			{Farm: "api", Check: "/health"}, {Farm: "blog", Check: "/"}, {Farm: "shop", Check: "/", CheckInterval: time.Minute},
		},
	})
	if len(notes) != 1 || !strings.Contains(notes[0].Text, `"blog" requests the home page 86400 times`) {
		t.Errorf("got %+v", notes)
	}
}
