package route

// Bypass describes requests that a route is meant to cover but that are served without its rules.
type Bypass struct {
	Route    int      // index of the route whose rules are skipped
	Settings []string // the skipped settings, by their names in the configuration file
	// By is the index of the route that serves the requests or replaces the rules. It is -1 if no
	// route matches and the local origin serves them.
	By int
	// Elsewhere reports that the requests differ from the route's in their host or port.
	Elsewhere bool
	// Inheritable reports that the settings are access rules.
	Inheritable bool
	// Example is such a request, as in "GET http://example.com/cart".
	Example string
	// Destination is set if the requests have other URLs than those of the route, but reach the
	// same place, as in `/admin on farm "web"`.
	Destination string
	// Unproven reports that the conditions were too complex to confirm or rule out the bypass. The
	// example is then approximate.
	Unproven bool
	// OtherFarm reports that the route has a farm of its own, and that Destination is the same path on
	// another farm.
	OtherFarm bool
	// OtherName reports that the example has a host which no route lists, and that the rules would
	// stop it if such a host were known to be no site.
	OtherName bool
	// ByInherits reports that By inherits an access rule, which inherit = false would drop.
	ByInherits bool
}

// Opening describes requests that escape a header rule, or that an exemption for files admits
// although they name no such file.
type Opening struct {
	Route   int    // index of the route with the header rule or the access rule
	By      int    // index of the route that admits the requests, or -1 for the local origin
	Example string // as in [Bypass]
	// Header is the rule that does not apply. It is zero for an exemption.
	Header Field
	// FilesRegex matches only the paths that end in one of the exempt files.
	FilesRegex string
}
