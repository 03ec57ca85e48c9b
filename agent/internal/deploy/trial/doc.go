// Package trial judges a host's new release by real requests.
//
// While any member of a farm is being deployed or has a bad release, each agent's [Observer] counts
// the results of the requests that it balances, page by page. A page is a site, a method and a
// path, in which segments with digits count as equal.
//
// When a host returns to service, it announces a trial. It collects the observers' [Report]s over
// the channel, and its [Judge] turns these into a verdict. Requests are balanced as usual, except
// for a few that would otherwise never reach the release; see recruit.go.
//
// judge.go has the rules. They read the evidence, which evidence.go collects in groups of pages:
//
//   - group.go compares the errors of a release with those of its reference.
//   - refusals.go finds the pages that get redirects or 4xx instead of succeeding.
//   - logins.go finds the calls that get 401 instead.
//   - same_release.go keeps the hosts that run the release from excusing it.
//   - coverage.go decides whether a release has served enough to be good.
//   - service.go decides whether the other hosts serve more than a bad release.
package trial
