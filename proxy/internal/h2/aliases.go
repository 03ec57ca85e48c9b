package h2

import "backhand/proxy/internal/stream"

// Budget is the name that package proxy uses for [stream.Budget].
type Budget = stream.Budget

// Limits is the name that package proxy uses for [stream.Limits].
type Limits = stream.Limits

// DefaultMaxStreams is the name that package proxy uses for [stream.DefaultMaxStreams].
const DefaultMaxStreams = stream.DefaultMaxStreams
