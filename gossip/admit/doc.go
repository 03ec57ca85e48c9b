// Package admit counts the requests at this host's origin, learns its capacity, and queues requests
// in an overload. A [Meter] does that for one origin. The package uses no sockets and no clock.
//
// # Mechanisms
//
// Each entry has the mechanism's files, the bound on its harm, and a test that fails without it.
//
//   - Overload limit (overload.go, backlog_evidence.go, limiter.go, admission.go): doubles while
//     that raises the throughput. TestLimitHoldsForHours.
//   - Trial for a chat (chat_trial.go): adds half of the open requests until a release ends a call,
//     and suspends only a limit that has not held. TestSlowChatWaitsBriefly, TestWorkIsNoChat.
//   - Paths with their own workers (own_workers.go): one more place per quick response, and few
//     beyond twice those in use. TestPathEarnsPlacesByKeepingItsSpeed.
//   - Calls that only wait (idle_places.go): two more places than were open beside two timely
//     pages, or than a usual call has overtaken. TestLongPollsHideNoCrawler,
//     TestOvertakenCallsGetPlaces.
//   - Crowds that stand still (waiting_crowd.go): places for 90 s, and only if no other request is
//     open. TestOnlyAWaitingCrowdEndsItsLimit, TestPlacesOfAWaitingCrowdExpire.
//   - Paths that hang (hung_path.go, call_flow.go): probes pass, and a response or a timely write
//     ends the wait. TestHungPathGetsOnlyProbes, TestSilentChatIsNoHungPath.
//   - Gates for supposed long polls (poll_gates.go): close only beside slow pages or a queue, and
//     widen with timely pages or without any. TestCrawlerOnAQuietPathIsNoLongPoll,
//     TestGateOpensWithoutPages.
//   - Closing before pages are late (gate_trials.go): only beside as many new calls as the capacity.
//     TestSlowPagesCloseTheGates.
//   - Trials at the gates (gate_trials.go): quadruple one path at a time; work adds half of the
//     capacity. TestPollsTryBeforeWork, TestCrawlerOnASecondQuietPathIsNoLongPoll.
//   - Visitors pass full gates (poll_gates.go): two polls per address, and none on a suspect path.
//     TestVisitorsPollsPassAClosedGate, TestCrawlerWithKnownAddressesIsNoLongPoll.
//   - Typical times rest while a gate has a queue (meter_response.go): the gates measure an origin's
//     own slowdown instead. TestTypicalTimesDoNotFollowAGate, TestGateOpensAtAnOriginThatStaysSlow.
//   - Waiting for orphans (orphans.go): ends with a response, or after two minutes.
//     TestThrashingApplicationCatchesUp, TestWaitForOrphansEnds.
//   - Turns in advance (early_admission.go): twice the limit; none beside a far lighter group.
//     TestCheapPageTakesItsTurnInAdvance.
//   - Order of the queue (fair_queue.go): only reorders; an eighth of the turns is free.
//     TestVisitorsPassACrawler.
//   - Costly searches last (fair_queue.go): only anonymous queries; a sixteenth of the time
//     remains. TestCostlySearchesGoLast.
//   - Newest page first (fair_queue.go): only page loads, and while four have waited 2 s.
//     TestNewestNavigationGoesFirstInAStandingQueue.
//   - Strangers (proxy/internal/detect/overload/history.go): only reorders; ends with the third request.
//     TestNewVisitorsPassACrawlerWithManyAddresses.
//   - Reload page (proxy/reputation.go, proxy/internal/message/reloadpage): once per navigation, and only
//     in a queue. TestReloadPageInBrowsers.
//
// To judge a part of the overload limit, turn it off and count the model sites that miss their
// bounds, with "go test ./gossip/admit -overload.seeds 40". Some miss with every part on. Also
// compare whole agents under a flood, because the model has only one meter and no HTTP.
//
// # The queue in an overload
//
// A request passes the queue only if it takes no turn from a lighter user of the server. A URL with
// a query counts as another path than one without, so /?s=word is not the home page.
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
