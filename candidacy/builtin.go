package candidacy

// Builtin returns a new registry with all built-in functions.
func Builtin() *Registry {
	specs := []Spec{
		off(), addSelf(), removeSelf(),
		byAge(), byError(), bySubset(),
		byTraffic(), orElse(),
		byRoundRobin(), byRandom(), byLogWindow(),
		byCapacity(), byWater(),
		byLoad(), byCPU(), byBusyChildren(), byCost(), addPrediction(), byStat(),
		bySlowStart(), byZone(), byLabel(), byHash(),
		byExpr(),
		byHostname(), bySession(), addSession(),
		httpRedirectToIP(), httpRedirectToName(),
	}
	for i := range specs {
		specs[i].isBuiltin = true
	}
	return NewRegistry(specs...)
}

// Auto expands to the steps of [DefaultChain]. It can be used alone or after other steps.
const Auto = "auto"

// DefaultChain returns the expansion of [Auto], which routes without a chain also use.
func DefaultChain() []string {
	return []string{"byAge 6b", "byError 5s", "bySubset 64", "byTraffic", "orElse 2"}
}

// Values for Spec.Source.
const (
	sourceWhitePaper   = "mod_backhand white paper (CNDS-2000-2)"
	sourceBuiltinsH    = "mod_backhand, builtins.h"
	sourceAnnouncement = "mod_backhand 1.0.9, announcement"
	sourceBackhand     = "backhand"
	sourceApacheBook   = "Apache: The Definitive Guide, 3rd edition"
)
