// Package trial judges a host's new release by real requests.
//
// While any member of a farm is being deployed, each agent's [Observer] counts the results of the
// requests that it balances, page by page. A page is a method and a path, in which segments with
// digits count as equal. The counts show which pages the site uses, and how often they fail anyway.
//
// When a host returns to service, it announces a trial and the pages that it wants requests for.
// The observers send it such requests, although balancing would avoid it after an error. The host
// collects their [Report]s over the channel, and [Judge] turns these into a verdict.
//
// A release is bad if it fails requests significantly more often than the rest of its farm has. It
// is good once it has served each page that is in regular use. Time alone makes it neither: when
// the wait ends without enough requests, the evidence is thin.
package trial
