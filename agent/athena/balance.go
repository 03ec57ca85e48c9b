package athena

import (
	"cmp"
	"errors"
	"net/http"
	"net/netip"
	"strconv"

	"backhand/gossip/text/human"
)

// Limits of one balance query.
const (
	maxFarms   = 64 // across all embedded requests
	maxMembers = 64 // per farm
)

type outputFormat uint8

const (
	outputNames outputFormat = iota
	outputURLs
	outputJSON
)

// balanceOptions holds the options of one embedded balance request.
type balanceOptions struct {
	memberCount int
	output      outputFormat
	explain     bool
	client      netip.Addr
	reportsDone bool // the request reports finished work instead of choosing members
}

// balanceResult is the engine's choice for one farm.
type balanceResult struct {
	farm    string
	options balanceOptions
	Choice
}

// balanceArgKind classifies an argument of a balance query: 'g' farm, 'n' member count, 'f' format,
// 'x' explain, 'd' done, 'c' client, or 0 if it is unknown.
func balanceArgKind(a *arg) byte {
	switch a.key {
	case "":
		if a.value == "explain" && !a.quoted {
			return 'x'
		}
		return 'g'
	case "h", "g", "name", "farm":
		return 'g'
	case "n", "members":
		return 'n'
	case "f", "format":
		return 'f'
	case "explain":
		return 'x'
	case "done":
		return 'd'
	case "client":
		return 'c'
	}
	return 0
}

func isFarmArg(a *arg) bool { return balanceArgKind(a) == 'g' }

// serveBalance handles a balance query. It validates the whole query before choosing members.
func (h *handler) serveBalance(x *exchange) error {
	if len(x.args) == 0 {
		return x.errorAt(0, "expected a farm name, as in balance?farm_one")
	}
	farms := 0
	for i := range x.requestEnds {
		opts, n, err := x.parseBalanceOptions(x.requestArgs(i))
		if err != nil {
			return err
		}
		farms += n
		if farms > maxFarms {
			return x.errorAt(x.requestArgs(i)[0].offset, "too many farms: the maximum is %d", maxFarms)
		}
		x.balanceOptions = append(x.balanceOptions, opts)
		x.respondJSON = x.respondJSON || opts.output == outputJSON
	}
	if err := h.executeBalance(x); err != nil {
		h.releaseChosenMembers(x)
		return err
	}
	h.counts.Queries.Add(uint64(len(x.results)))
	return x.writeResults()
}

// parseBalanceOptions returns the options of one embedded request and how many farms it names.
func (x *exchange) parseBalanceOptions(args []arg) (opts balanceOptions, farms int, err error) {
	opts = balanceOptions{memberCount: 1, client: x.clientAddrs[0]}
	at, seen := 0, uint32(0)
	for i := range args {
		a := &args[i]
		key := balanceArgKind(a)
		if key == 0 {
			return opts, 0, x.errorAt(a.offset, "unknown argument %s for balance: use a farm name, n=3, "+
				"f=url, f=json, explain, client=ADDRESS or done=MEMBER", quoteTruncated(a.key))
		}
		value, err := x.unquoteValue(a)
		if err != nil {
			return opts, 0, err
		}
		switch key {
		case 'g':
			farms++
			continue
		case 'd':
			opts.reportsDone = true
			continue
		}
		if seen&(1<<(key-'a')) != 0 {
			return opts, 0, x.errorAt(a.offset, "%s is given twice in one request", quoteTruncated(cmp.Or(a.key, a.value)))
		}
		seen |= 1 << (key - 'a')
		if want := opts.setOption(key, value); want != "" {
			return opts, 0, x.errorAt(a.valueOffset, "expected %s, not %s", want, quoteTruncated(value))
		}
	}
	if len(args) > 0 {
		at = args[0].offset
	}
	switch {
	case farms == 0:
		return opts, 0, x.errorAt(at, "expected a farm name in each request")
	case opts.reportsDone && farms > 1:
		return opts, 0, x.errorAt(at, "done=MEMBER needs exactly one farm: the member's farm")
	}
	return opts, farms, nil
}

// setOption sets one option. If the value is invalid, it returns a description of valid values.
func (opts *balanceOptions) setOption(key byte, value string) (want string) {
	switch key {
	case 'n':
		n, err := strconv.Atoi(value)
		if err != nil || n < 1 || n > maxMembers {
			return "a number of members from 1 to " + strconv.Itoa(maxMembers)
		}
		opts.memberCount = n
	case 'f':
		switch value {
		case "name":
		case "url":
			opts.output = outputURLs
		case "json":
			opts.output = outputJSON
		default:
			return "name, url or json as the format"
		}
	case 'x':
		if value != "explain" && value != "true" && value != "false" {
			return "true or false for explain"
		}
		opts.explain = value != "false"
	case 'c':
		a, err := netip.ParseAddr(value)
		if err != nil {
			return "an IP address as the client"
		}
		opts.client = a.Unmap().WithZone("")
	}
	return ""
}

// executeBalance runs all embedded requests. Done reports go last because they cannot be undone.
func (h *handler) executeBalance(x *exchange) error {
	for i, opts := range x.balanceOptions {
		var err error
		if opts.reportsDone {
			err = x.collectDoneReports(x.requestArgs(i))
		} else {
			err = h.chooseMembers(x, x.requestArgs(i), opts)
		}
		if err != nil {
			return err
		}
	}
	if len(x.doneReports) == 0 {
		return nil
	}
	return h.cfg.Engine.Done(x.doneReports)
}

// chooseMembers asks the engine for members of each farm in one embedded request.
func (h *handler) chooseMembers(x *exchange, args []arg, opts balanceOptions) error {
	for i := range args {
		if !isFarmArg(&args[i]) {
			continue
		}
		farm, err := x.unquoteValue(&args[i])
		if err != nil {
			return err
		}
		c, err := h.cfg.Engine.Balance(Question{Farm: farm, Members: opts.memberCount, Client: opts.client, Explain: opts.explain})
		if err != nil {
			return h.mapEngineError(err)
		}
		x.results = append(x.results, balanceResult{farm: farm, options: opts, Choice: c})
	}
	return nil
}

// collectDoneReports appends the done=MEMBER arguments of one embedded request to x.doneReports.
func (x *exchange) collectDoneReports(args []arg) error {
	farm, start := "", len(x.doneReports)
	for i := range args {
		a := &args[i]
		value, err := x.unquoteValue(a)
		if err != nil {
			return err
		}
		switch balanceArgKind(a) {
		case 'g':
			farm = value
		case 'd':
			x.doneReports = append(x.doneReports, Ended{Member: value})
		}
	}
	for i := start; i < len(x.doneReports); i++ { // the farm may appear after its members
		x.doneReports[i].Farm = farm
	}
	return nil
}

// mapEngineError passes on an UnknownError, the client's fault, and turns other errors into a 500.
func (h *handler) mapEngineError(err error) error {
	if _, ok := errors.AsType[*UnknownError](err); ok {
		return err
	}
	h.cfg.Log.Error("balance query failed", "err", err)
	return &httpError{http.StatusInternalServerError, "the query failed: see the agent's log"}
}

// releaseChosenMembers undoes the assignments of a query that failed partway.
func (h *handler) releaseChosenMembers(x *exchange) {
	for i := range x.results {
		if x.results[i].options.explain {
			continue // explain queries are not counted as assignments
		}
		for _, m := range x.results[i].Members {
			// An error means that the member is gone, so there is nothing to release.
			_ = h.cfg.Engine.Done([]Ended{{x.results[i].farm, m.Name}})
		}
	}
}

// writeResults writes one line of space-separated members per farm, in request order.
func (x *exchange) writeResults() error {
	for i := range x.results {
		if len(x.results[i].Members) == 0 {
			x.status = http.StatusServiceUnavailable
		}
	}
	if x.respondJSON {
		return x.writeResultsJSON()
	}
	for i := range x.results {
		x.writeResult(&x.results[i])
	}
	return nil
}

func (x *exchange) writeResult(a *balanceResult) {
	for i := range a.Members {
		if i > 0 {
			x.responseBody = append(x.responseBody, ' ')
		}
		text := a.Members[i].Name
		if a.options.output == outputURLs {
			text = a.Members[i].URL
		}
		x.responseBody = append(x.responseBody, human.Printable(text)...)
	}
	if len(a.Members) == 0 {
		x.responseBody = append(x.responseBody, "error: no member of farm "+quoteTruncated(a.farm)+" is eligible"...)
		if a.Why != "" {
			x.responseBody = append(x.responseBody, ": "+human.Printable(a.Why)...)
		}
		if a.Forward != "" {
			x.responseBody = append(x.responseBody, "\n"+human.Printable(a.Forward)...)
		}
	}
	x.responseBody = append(x.responseBody, '\n')
	for _, line := range a.Explain {
		x.responseBody = append(x.responseBody, "# "+human.Printable(line)+"\n"...)
	}
}

type balanceResultJSON struct {
	Farm    string       `json:"farm"`
	Members []memberJSON `json:"members"`
	Forward string       `json:"forward,omitempty"`
	Why     string       `json:"why,omitempty"`
	Explain []string     `json:"explain,omitempty"`
}

type memberJSON struct {
	Name string `json:"name"`
	URL  string `json:"url"`
}

func (x *exchange) writeResultsJSON() error {
	all := make([]balanceResultJSON, 0, len(x.results))
	for i := range x.results {
		a := &x.results[i]
		one := balanceResultJSON{Farm: a.farm, Members: make([]memberJSON, 0, len(a.Members)), Forward: human.Printable(a.Forward), Why: human.Printable(a.Why)}
		for _, m := range a.Members {
			one.Members = append(one.Members, memberJSON{human.Printable(m.Name), human.Printable(m.URL)})
		}
		for _, line := range a.Explain {
			one.Explain = append(one.Explain, human.Printable(line))
		}
		all = append(all, one)
	}
	return x.writeJSON(all)
}
