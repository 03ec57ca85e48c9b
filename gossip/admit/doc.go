// Package admit counts the requests at this host's origin, learns its capacity, and queues requests
// in an overload. A [Meter] does that for one origin. The package uses no sockets and no clock.
//
// # Mechanisms
//
// Each entry has the mechanism's files, the bound on its harm, and a test that fails without it.
//
//   - Overload limit (overload.go, backlog_evidence.go, limiter.go, admission.go): doubles while
//     that raises the throughput, and spares a slow origin that copes. TestLimitHoldsForHours,
//     TestSlowDatabaseThatFillsThePool, TestSlowDatabaseWithEnoughConnectionsLosesNoPage.
//   - Limit in silence (overload.go): ends with the first response, unless clients have left.
//     TestStoppedApplicationSoonCatchesUp.
//   - Waiting for orphans (orphans.go): ends with a response, or after two minutes.
//     TestThrashingApplicationCatchesUp, TestWaitForOrphansEnds.
//   - Places for slow calls (slow_calls.go, slow_call_trials.go): double after each timely page, or
//     with time while no page is open. TestPagesPassCostlyCalls, TestHarmlessCallsAreServed.
//   - Quick paths whose calls stay open (slow_paths.go): get places instead of the limit, and
//     at most 64 without evidence. TestCrowdJoinsAChat, TestSlowChatWaitsBriefly.
//   - Paths with their own workers (own_workers.go): one more place per quick response, and few
//     beyond twice those in use. TestPathEarnsPlacesByKeepingItsSpeed.
//   - Turns in advance (early_admission.go): twice the limit; none beside a far lighter group.
//     TestCheapPageTakesItsTurnInAdvance.
//   - Order of the queue (fair_queue.go): only reorders; an eighth of the turns is free.
//     TestVisitorsPassACrawler, TestCostlySearchesGoLast,
//     TestNewestNavigationGoesFirstInAStandingQueue.
//   - Strangers (proxy/internal/detect/overload/history.go): only reorders; ends with the third
//     request, or with a file after any request. TestNewVisitorsPassACrawlerWithManyAddresses.
//   - Reload page (proxy/reputation.go, proxy/internal/message/reloadpage): once per navigation, and
//     only in a queue. TestReloadPageInBrowsers.
//
// To judge a part, turn it off and count the model sites that miss their bounds, with
// "go test ./gossip/admit -overload.seeds 200". modelSite.wantAtMost says what may miss.
// Also compare whole agents under a flood, because the model has only one meter and no HTTP.
//
// # The queue in an overload
//
// A request passes the queue only if it takes no turn from a lighter user of the server. A path is a
// page, as package pagekey defines it, so /?s=word is not the home page.
//
// Each queued request belongs to its network, to its kind and, if its address has not yet behaved
// like a visitor, to the strangers. A kind has one host, method, type of request, use of
// credentials and source of Referer. Strangers that repeat their URL, as browsers do after the
// reload page, form a second group. If few do, the others are taken for a crawler, and those who
// have returned go first.
//
// Paths decide only between requests whose groups rank equally, and only once a limit has passed
// its experiment. So searches from the site's own form still precede a flood without a Referer. The
// queue of a static server ignores paths.
package admit
