package status

// The tests of the outputs are in package status_test, because packages page and term import this
// one. They share its fixtures.
const (
	HealthyHeadline      = healthyHeadline
	GenericFailureText   = genericFailureText
	MinGroupEventMembers = minGroupEventMembers
	MaxFindings          = maxFindings
	MaxFarms             = maxFarms
	RateWindow           = rateWindow
	MinRequestsForP50    = minRequestsForP50
)

var NewMetricsWithClock = newMetrics
