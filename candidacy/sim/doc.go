// Package sim is a discrete-event simulator for candidacy chains. It uses the agent's own chains,
// snapshots, request accounting and meters, so its results apply to the agent. Only the network,
// the clock, the origins and the clients are simulated.
//
// A [Scenario] describes the members and fronts, their speed, load and failures,
// and the chains and rivals (other algorithms) to compare. [Run] simulates each of its cases. The
// results are deterministic.
//
// # Model
//
// Clients send requests in an open loop. Each request has a service time ("work"), in seconds on a
// member of speed 1. A front chooses a member, and the request and response each incur the one-way
// delay. An origin either shares its slots among all requests (processor sharing) or serves one
// request per slot in arrival order. A member can be permanently slow, slowed at times by another
// process on its host (the antagonist), or subject to a [Failure].
//
// Every front and member sends one beat per interval, which each front may lose at random.
// Responses carry a [node.Load], as they do between real agents.
//
// With a chain, each member's agent has its default settings: it learns the capacity, starting from
// the host's CPUs, and queues requests while the origin is overloaded. With a rival, members report
// their true capacity and have no overload protection.
//
// For a given case and seed, all policies see the same arrivals, service times, antagonists and
// failures. Only their own random choices differ.
//
// # Limitations
//
// All network delays are equal. Connections are free, bodies have no size, clients never give up,
// and agents never restart. Rivals follow their published descriptions, not their code.
package sim
