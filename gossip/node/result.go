package node

// Result is the outcome of a request, for judging the origin's health.
type Result uint8

// Results. GaveUp means that the client canceled or sent an invalid request; it is not an error.
const (
	Completed Result = iota
	Failed
	GaveUp
	Rejected // completed with a redirect or a 4xx
)
