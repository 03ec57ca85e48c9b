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

// mentionCopies tells the operator what readers get during an outage of all hosts. c may be nil.
func (d diagnosis) mentionCopies(c *Copies) diagnosis {
	switch {
	case c == nil:
		d.remedy += "; next time, keep_copies can keep pages readable"
	case c.Held > 0:
		d.remedy += "; meanwhile, readers get saved copies where there are any"
	}
	return d
}
