// Package wire encodes, decodes and encrypts beats and notes, and signs the headers of a hop. It
// does no network I/O and treats all input as untrusted. A result of [Parser.Parse] or
// [Parser.ParseNote] is complete, within bounds, and carries this cluster's name hash; if it was
// encrypted, it is also authenticated. Freshness is not checked. In the API, "sealed" means
// encrypted and authenticated, and a "proof" is a signature.
//
// # Format, version 1
//
// Integers are unsigned and big-endian. A metric is a finite IEEE 754 double from 0 to 1e15. A
// string is a length byte followed by that many arbitrary bytes. A beat consists of one or more
// parts with the same sequence number. Each part is one datagram of at most [MaxDatagram] bytes:
// header, body, extensions. The tables give the offset, where it is fixed, and the size in bytes.
//
// Header:
//
//	0   4  magic "BKHD"
//	4   1  version 1
//	5   1  flags: bit 0 encrypted, bit 1 note (see below); others are 0 and ignored by readers
//	6   1  key number, from 1; if not encrypted, 0 and ignored
//	7   1  header length in bytes: 16, or more in the future; readers skip unknown bytes
//	8   8  the first 8 bytes of the SHA-256 of the cluster name
//
// In an unencrypted beat, the rest is the body. In an encrypted beat, the header is followed by
//
//	24  nonce, random
//	    the body, encrypted
//	16  tag
//
// using XChaCha20-Poly1305 (draft-irtf-cfrg-xchacha-01, based on RFC 8439). The associated data is
// the header, at its full declared length, followed by the cluster name without a length prefix.
// Each part is encrypted separately with its own nonce. Unencrypted beats stay smaller by the size
// of the nonce and tag, so enabling keys changes no limit. The tag is verified before any of the
// body is parsed. Readers try only the key that the header names.
//
// Body:
//
//	0   1  part number, from 1
//	1   1  number of parts in this sequence, at most 64
//	2   2  length of the node block
//	4      node block
//	    1  number of farm blocks
//	       for each: 2 bytes of length, then the farm block
//	       extensions, up to the end
//
// Node block, the same in each part except for time-dependent values:
//
//	 0  16  node ID, not 0
//	16   8  boot number
//	24   8  sequence number
//	32   4  age of the sample in ms
//	36   4  interval in ms, 100 to 60000
//	40   1  state: 1 up, 2 draining, 3 leaving; readers treat any other value as draining
//	41   1  lowest version that the agent supports, at least 1
//	42   1  highest version
//	43   1  flags: bit 0 TLS, bit 1 direct (announce-only), bit 2 ACME, bits 3 to 5 see below,
//	        bit 6 the disk is full, bit 7 the sender asks for the recipient's beats by unicast
//	44   8  hash of the configuration
//	52   2  CPUs, at least 1
//	54   8  speed of one CPU, metric
//	62   8  one-minute load average, metric
//	70   8  idle share of the CPUs, metric from 0 to 1
//	78   8  CPU pressure, metric from 0 to 1
//	86   8  total memory in bytes
//	94   8  available memory in bytes, at most the total
//	102  4  how late the previous beat was sent, in µs
//	106  8  requests dispatched per second, metric
//	114  1  length of the address: 4 or 16
//	115     address, which must be connectable
//	     2  port, not 0
//	        name, string of at most 255 bytes
//	        zone, string of at most 32 bytes
//	        if bit 3 is set and the name has at most 125 bytes: who set the state, then the
//	        reason; two strings of at most 64 bytes each
//	     1  number of groups; only in a copy for one peer, and omitted with them unless the
//	        name, the two strings and the groups fit into the 255 bytes of the longest name
//	     4  for each group: the CRC-32 (IEEE) of "address:port"
//
// Farm block:
//
//	   farm, string of 1 to 32 bytes, unique in the beat
//	1  bit 0 ready
//	   reason for not being ready, string of at most 64 bytes
//	8  slots, metric
//	8  mu, metric
//	8  average requests in flight, metric
//	8  arrivals per second, metric
//	8  completions per second, metric
//	8  errors per second, metric
//	8  refusals per second, metric
//	4  workers
//	4  busy workers
//	4  requests in flight
//	8  requests served for other nodes
//	4  their average duration in µs
//	3  weight, omitted if 1: a 2-byte mantissa from 1000 to 10000, then a signed power of ten
//
// The 4-byte counts in a farm block are at most 2147483647. A duration that does not fit is sent as
// the largest value that does.
//
// An extension is one byte of type, two bytes of length, and the value. Each of the types 1 to 4
// appears at most once per part, and is omitted if it would be empty. Types 1 and 2 appear only in
// the first part; a receiver that misses it keeps the values from the previous beat.
//
// Type 1 holds the node's labels. Its value is a list of these entries, in ascending order of their
// unique keys:
//
//	key, string of 1 to 32 bytes
//	value, string of at most 32 bytes
//
// There are at most 16 labels, and their keys and values total at most 480 bytes.
//
// Type 2 lists the cluster keys that the agent holds, at most 16. Its value is a list of these
// entries, in ascending order of their unique numbers:
//
//	1  key number, from 1
//	4  key mark (fingerprint)
//
// The marks show which nodes lack a key, or have a different key with the same number, before it is
// used to encrypt. The first part always has room for types 1 and 2, but with names of maximum
// length it may have none left for a farm.
//
// Type 3 holds the statistics that programs on the host have pushed for the farms in this part. Its
// value is a list with an entry for each farm that has statistics, in the order of the farm blocks:
//
//	1  index of the farm block in this part, from 0
//	1  number of statistics, 1 to 16
//	   for each, in ascending order of their unique names:
//	   name, string of 1 to 32 letters, digits, dots, hyphens and underscores; first a letter
//	8  value, an IEEE 754 double, finite and not negative; it may exceed 1e15
//
// The names of one farm total at most 384 bytes, so a farm and its statistics always fit into one
// part. The sender omits statistics that break these rules, and omits all of them if they would
// take the beat beyond 64 parts, so pushed data can never silence a node.
//
// Type 4 holds the agent's version, a string of at most 64 bytes, and then 4 bytes with the time in
// ms for which some host metrics have failed to refresh. It is in any one part that has room.
//
// Type 5 holds the node's recent client traffic for one farm, whichever members served it. There is
// one for each farm that had requests, at most 64, each in any part that has room; those that would
// need more than 64 parts are omitted. Agents that support it set bit 4 at offset 43 of the node
// block. A count is an unsigned varint, as in package encoding/binary, below 2^32.
//
//	   farm, string of at most 32 bytes
//	   length of the measurement period in ms, count, at least 1
//	   requests, count
//	   errors among them, count
//	   member that was tried at the last error, string of at most 64 bytes
//	   its status, or a word for the cause, string of at most 32 bytes
//	8  bitmap of the non-empty buckets of [backhand/gossip/node.WaitBucket], bit 0 for the first
//	   for each of those: requests whose time to the response headers fell into it, count
//	   abandoned requests and hanging page loads, two counts
//	8  bitmap of the clients that have failed
//
// The last two lines are omitted from the end while they are 0. A record with an empty farm counts
// maintenance pages, and has their route in place of the member.
//
// Type 6 is the [backhand/gossip/node.LoadDetail] of each farm block of its part, in their order.
// It is omitted from a part that a single farm fills.
//
//	1  bit 0 entry is valid, bit 1 capacity is learned, bit 2 no free connection, bit 3 outlier,
//	   bit 4 the learned capacity is confirmed
//	4  active requests
//	4  open streams
//	4  queued requests
//	2  share of failed requests, in 65535ths
//	2  share of redirects and 4xx, in 65535ths
//
// Type 7 lists the farms for which the agent accepts clients, at most 100, in any one part that has
// room. It is omitted if there are none. For each farm:
//
//	4  [backhand/gossip/node.FarmHash] of its name
//	2  digest of the access rules that apply to it; 0 if there are none
//
// Type 8 holds at most 576 bytes with the node's state in deployments, which package
// agent/internal/deploy/rollout defines. It is in any one part that has room, and is omitted if
// empty. Agents that support it set bit 5 at offset 43 of the node block.
//
// Type 9 has digests of a front's routes, in at most 700 bytes and in any one part that has
// room. Its sites are divided into 64 buckets:
//
//	1  version of this value, 1
//	1  bit 0 the agent is a member of a farm that its routes name
//	8  bitmap of the non-empty buckets, bit 0 for the first
//	2  for each of those: digest of its sites
//	   for up to 80 sites of the buckets that differ from a peer's, in rotation:
//	5  hash of the host name; 0 for the routes without one
//	2  digest of its routes
//
// Type 10 has the measurements from which receivers derive the host's other work, in any one part
// that has room. The shares are in ten-thousandths; see [node.HostUse] for their meaning:
//
//	4  usable CPUs in thousandths, at most 65536 CPUs; 0 if only the disk is known
//	2  share of them in use
//	2  share of the wanted CPU time that was stolen
//	2  share of the time in which a task waited for the disk
//	2  the same for memory
//	   unit or container, string of at most 128 bytes: letters, digits and the characters :-_.\@
//	2  mean number of running health checks, in thousandths; missing before 2.0
//	   the fullest disk, missing before 2.0: mount point, string of at most 64 bytes
//	2  its share in use
//	1  number of warnings; each has a mount point, flags (1; bit 0 means inodes), the share in
//	   use (2), the free bytes or inodes (8), and the seconds until the disk is full (4)
//	   only while requests wait for workers: the socket, string of at most 64 bytes
//	2  the requests that wait there
//	2  its busy workers; 0 if unknown
//
// Type 11 has running totals of pages, in at most 700 bytes and in any one part that has room. A
// node with more of them announces them in rotation. For each [node.PageCount]:
//
//	1  length of the rest of the entry
//	1  bit 0 it counts a member's pages, bit 1 its series is new, bit 2 the pages are quick,
//	   bit 3 only one or two clients have lately had slow pages
//	   farm, string of 1 to 32 bytes
//	   site or member, string of at most 128 bytes
//	   series, count
//	   the eight fields of [node.PageTally], unsigned varints
//
// Type 12 lists the pages that the node checks, other than "/", so that fronts may keep copies of
// them. There are at most 80, in any one part that has room. For each:
//
//	8  [backhand/gossip/node.PageHash] of its farm and target
//
// # Note
//
// A note is a message from one agent to all others about something other than its own state, such
// as an update for a physical. It uses the transports, header and encryption of beats, with bit 1
// of the flags set. Readers skip any bytes after this body:
//
//	 0   1  0, in place of a part number, so readers without note support drop it as malformed
//	 1  16  node ID, not 0
//	17   8  boot number, as in the node's beats
//	25   8  sequence number, from 1: notes since boot
//	33   2  payload length, 1 to 1024
//	35      payload, opaque to this package
//
// Unlike a beat, a note does not supersede earlier ones. A lost note stays lost unless it is
// repeated.
//
// A note with the boot number 0 is an identity query, which an agent sends before it uses a stored
// ID. A running agent with that ID replies with a beat. The payload is padding. The sequence number
// is 1, or the last boot number that a peer has seen with that ID, which the agent must exceed.
//
// # Keys
//
// A key is a secret of 32 random bytes with a number from 1 to 255; see [ParseKeys] for the file
// format. Subkeys are derived by HKDF-SHA256 (RFC 5869), with the secret as input, the cluster name
// as salt, and these info strings:
//
//	backhand v1 beat        32 bytes: encrypts beats
//	backhand v1 field       32 bytes: the MAC key for hop signatures of version 1
//	backhand v2 field       32 bytes: that for version 2
//	backhand v1 memberlist  32 bytes: memberlist's encryption key
//	backhand v1 channel     32 bytes: encrypts the channel between agents
//	backhand v1 tls         32 bytes: the seed of the Ed25519 key for TLS between agents
//	backhand v1 mark         4 bytes: the key's mark
//
// To rotate keys, first add the new key to all nodes as receive-only. When the marks show that all
// have it, remove receive-only host by host; each encrypts with the key once it rereads the file.
// When no beat uses the old key any more, remove it. The three values of [Mode] do the same for the
// first key.
//
// # Hop signatures
//
// With keys, the headers that agents add to a hop are signed by one more header, whose value
// [Keyring.AppendProof] writes:
//
//	v<version> <key> <boot> <sequence> <MAC>
//
// The fields are separated by single spaces. The key number, and the boot and sequence numbers of
// the sender's latest beat, are decimal without leading zeros. The MAC has 16 bytes, in unpadded
// base64url (RFC 4648, section 5; 22 characters). In version 1, it is the beginning of the
// HMAC-SHA256 of:
//
//	 0   1  1, the signature version
//	 1   1  0 request, 1 response
//	 2   1  key number
//	 3  16  the sender's node ID
//	19   8  boot number
//	27   8  sequence number
//	35      cluster name
//	        request method
//	        request target, as it appears in the request line on the hop
//	        value of the request header Backhand-Hop
//	        value of Backhand-Limit
//	        value of the response header Backhand-Load
//	        value of Backhand-Refused
//
// From offset 35 on, each value is preceded by its length in 4 bytes. Missing values, and the
// headers of the other direction, have length 0.
//
// Version 2 is quick also on processors without instructions for SHA-256. Its MAC is the beginning
// of the BLAKE2b-256 hash (RFC 7693) of:
//
//	 0  32  the MAC key
//	32   1  0 request, 1 response
//	33   1  key number
//	34  16  the sender's node ID
//	50      boot number and sequence number, as varints of [encoding/binary]
//	        the six values from the method on, each preceded by its length as a varint
//
// Forgery is as hard in both versions. No generic attack exists on any mode of BLAKE2 (Luykx,
// Mennink and Neves, https://doi.org/10.13154/tosc.v2016.i1.158-176), so a hash that begins with a
// secret of fixed length is a pseudorandom function, and cannot be extended. The keyed mode does the
// same, but pads the key to a block of its own. A guess therefore succeeds with a probability of
// 2^-128. Both inputs encode the same values unambiguously; the cluster name enters version 2
// through its key. The keys of the versions are independent, so a signature in one says nothing
// about the other, and an attacker gains nothing by forcing either. Neither has state or a nonce, so
// the limits on replay below apply to both.
//
// The first request on a connection uses version 1 and offers version 2, which the connection then
// uses once a response has had a valid signature in it. So an agent is never sent a version that it
// does not know, even just after it has been replaced by another release.
//
// # What keys do not protect
//
// Any key holder can impersonate any node. A beat can be captured and replayed, so receivers accept
// only a higher (boot, sequence); see [backhand/gossip.Table]. They accept each note once, and only
// for the boot number of the node's current beats. But a receiver that has just started has no
// history, so notes from that boot can be replayed to it until the node's next note arrives. A
// signature can be reused for the same method and target while its sequence number is fresh. It
// does not cover other headers, including Host, nor the body or the recipient. An eavesdropper sees
// the senders, sizes and timing, the key number and the hash of the cluster name; without keys, or
// in mode [ReceiveOnly], everything is visible.
//
// # Compatibility
//
// New data goes into an extension, or at the end of the header, the node block or a farm block, all
// of which carry their length. Readers skip unknown data and never need it to decode the rest. A
// free bit may be used if a reader that ignores it remains correct. Any other change needs a new
// version: agents announce the versions that they support, so that all can be upgraded before the
// first one sends it. testdata holds beats that every later reader must still decode.
//
// An invalid or excess value affects only itself:
//
//	metric, interval                        clamped to its bounds
//	label, key, statistic, extension, farm  ignored, as if it had not been sent
//	zone that is too long                   treated as empty
//	farm's reason that is too long          truncated
//	parts after the 64th                    dropped
//
// Readers are strict about identity and trust (encryption, node ID, boot number, sequence number
// and address), and about the lengths of the node and farm blocks, on which all offsets depend.
//
// The previous release must be able to read each beat. So new data goes into new extension types,
// and if the datagrams are full, into an additional part, without farms if necessary.
package wire
