// Package memberlist transports beats where multicast is unavailable and a static list of nodes is
// impractical, as in clouds and in clusters that span several multicast domains.
//
// The library github.com/hashicorp/memberlist is used only for discovery and failure detection. One
// known member, a seed, is enough to find all others. Beats and notes are the same datagrams as on
// any other transport. They are sent by UDP to each live member over a separate socket, so the
// receiver sees the true source and checks address, authentication and order as usual. Each member
// announces that socket's port through memberlist ([Config.BeatPort]).
//
// # Failure detection
//
// Memberlist never removes a node from the cluster. When a member leaves or is declared dead, its
// node stays and ages until beats or byAge decide. A member wrongly declared dead thus stays usable
// while its beats arrive. It is also rediscovered: as in Serf, departed members are contacted
// periodically for a day, and so are the seeds.
//
// Service after a partition does not wait for that. The 16 members that departed last keep getting
// beats during that day. A datagram from a departed member resumes beats and notes, for a minute,
// to all that departed at about the same time. So all pairs are in contact within three beats.
//
// # Cluster size
//
// A beat costs one datagram per member. Above 256 members the interval grows so that no node sends
// them more than 256 per second: 1,024 members beat every 4 s. This limits the transport, since
// beats are never aggregated. Members beyond [MaxMembers] are rejected.
//
// # Trust
//
// All input is filtered before the library sees it. The source must be in [Config.Accept], and the
// label must match the cluster name. Messages must be encrypted if that is required; otherwise
// their type and size must be cheap to process. A member's name is its address, so it cannot have
// two identities, and its metadata is parsed strictly.
//
// Anyone with a key, or without keys any address in Accept, is trusted about membership. Such a
// party can make us send beats to addresses in Accept, at most [MaxAtAddress] copies each, or
// withhold them from a member until that member refutes, which it does at once. Replaying old
// messages that the library has forgotten can also do the latter, as memberlist has no replay
// protection. None of this adds a node to the cluster or removes one.
//
// The source address of a departed member is not authenticated here. Forging it only resumes beats
// to former members in Accept, within the same limit per second.
package memberlist
