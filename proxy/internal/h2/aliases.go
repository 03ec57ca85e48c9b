package h2

import "backhand/proxy/internal/stream"

// Budget is the name that package proxy uses for [stream.Budget].
type Budget = stream.Budget
