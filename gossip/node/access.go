package node

// MaxAccessDigests is the number of farms for which a node can announce its access rules. That many
// fit into one datagram beside the longest node name.
const MaxAccessDigests = 100

// AccessDigest says that a node accepts clients for a farm, and identifies its access rules there.
type AccessDigest struct {
	Farm  uint32 // see FarmHash
	Rules uint16 // equal for equal rules; 0 if there are none
}

// FarmHash returns the number that stands for a farm in an [AccessDigest].
func FarmHash(farm string) uint32 { return uint32(hash([]byte(farm))) }
