// Package trial judges a host's new release by real requests.
//
// While any member of a farm is being deployed or has a bad release, each agent's [Observer] counts
// the results of the requests that it balances, page by page; see package pagekey.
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
//   - speed.go compares its times with those of the old release.
//   - service.go decides whether the other hosts serve more than a bad release.
//
// # Terms
//
//   - Files, the health page, and URLs that only ever get redirects or 4xx do not vouch for a
//     release. Rarely requested pages are also tested together.
//   - A redirect or a 4xx is a failure only for a page that usually succeeds, and only if the farm
//     has lost most of its pages at the timeout. A 401 or 403 for a sticky session is left out of
//     that.
//   - The other hosts are the members with an agent that are neither drained nor have a bad
//     release. Those that already run this release cannot excuse a page that has only failed since
//     they got it. Without a version, that means any host that was deployed in the last ten
//     minutes.
//   - The past is the time before the command started. It decides if no other host gets the page,
//     or if that fails too.
//   - A release is bad after so many failures that chance explains them less than once in a million
//     trials, or once in a thousand when the wait ends.
package trial
