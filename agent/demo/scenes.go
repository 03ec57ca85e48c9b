package demo

import (
	"context"
	"fmt"
	"time"
)

const (
	warmUpTime       = 4 * time.Second
	progressInterval = 30 * time.Second // long, so that the scenes stay on the screen
)

// story is the layout of a cluster and the events that happen to it.
type story struct {
	hosts  []*host // the fronts come first, and the last host joins in the first scene
	routes string  // the fronts' [[route]] tables
	scenes []scene

	intro        string // describes the hosts that run from the start
	links        []link
	outro        string // describes the cluster after the last scene
	outroCommand string // the backhand command that shows that state
}

// link is a path that the user can open in a browser.
type link struct{ label, path string }

// scene is one event of a story.
type scene struct {
	event    string
	command  string // the backhand command that shows the event
	path     string // the path of the URL that the command takes, if any
	duration time.Duration
	// start causes the event. Its context is done when the scene ends.
	start func(context.Context)
	// describe summarizes the requests that ended during the scene, given those of the previous one.
	describe func(before, during results) string
	// conclude, if not nil, prints more after that summary.
	conclude func(context.Context)
	// needsMulticast skips the scene if the agents do not use multicast.
	needsMulticast bool
}

// joinScene returns the scene in which h starts.
func (c *cluster) joinScene(h *host) scene {
	return scene{
		event:   h.name + " starts and joins by itself",
		command: "status", duration: 10 * time.Second,
		start: func(ctx context.Context) {
			c.startHost(h)
			c.waitForDiscovery(ctx)
		},
		describe: func(_, all results) string {
			return fmt.Sprintf("%s got %d of %d requests; %d failed",
				h.name, all.countAt(h.name), len(all), all.countFailed())
		},
	}
}

// playScenes plays each scene once, and then reports the traffic until ctx is done.
func (c *cluster) playScenes(ctx context.Context) {
	if !c.reportTraffic(ctx, warmUpTime) {
		return
	}
	var before results
	for i, s := range c.scenes {
		if s.needsMulticast && c.multicastErr != nil {
			continue
		}
		c.printf("\n%d. %s.\n   See: %s", i+1, s.event, c.commandLine(s.command, s.path))
		during := c.measureScene(ctx, s)
		if ctx.Err() != nil {
			return
		}
		if c.opt.Rate > 0 {
			c.printf("   In %v, %s.", s.duration, s.describe(before, during))
		}
		if s.conclude != nil {
			s.conclude(ctx)
		}
		before = during
	}
	c.printf("\n%s.\n   See: %s", c.outro, c.commandLine(c.outroCommand, ""))
	for c.reportTraffic(ctx, progressInterval) {
	}
}

// measureScene causes the event of s, and returns the requests that end within its duration.
func (c *cluster) measureScene(ctx context.Context, s scene) results {
	ctx, cancel := context.WithTimeout(ctx, s.duration)
	defer cancel()
	c.load.takeResults()
	s.start(ctx)
	<-ctx.Done()
	return c.load.takeResults()
}
