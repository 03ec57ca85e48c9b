package status

// Copies counts the pages and files that this agent keeps, and their use since it started.
type Copies struct {
	Held     int    `json:"held"`
	Bytes    int64  `json:"bytes"`     // of memory
	InOutage uint64 `json:"in_outage"` // responses instead of an error
	InCrowd  uint64 `json:"in_crowd"`  // responses instead of a queue
	Fetches  uint64 `json:"fetches"`   // the agent's own requests
}
