package status

import "fmt"

// Copies counts the pages and files that this agent keeps, and their use since it started.
type Copies struct {
	Held     int    `json:"held"`
	Bytes    int64  `json:"bytes"`     // of memory
	InOutage uint64 `json:"in_outage"` // responses instead of an error
	InCrowd  uint64 `json:"in_crowd"`  // responses instead of a queue
	Fetches  uint64 `json:"fetches"`   // the agent's own requests
}

func describeCopies(c *Copies) string {
	const mebibyte = 1 << 20
	return fmt.Sprintf("%d held in %.1f MiB; served %d in outages and %d in crowds; %d fetches",
		c.Held, float64(c.Bytes)/mebibyte, c.InOutage, c.InCrowd, c.Fetches)
}
