package tracing

import (
	"math/rand/v2"
	"slices"
	"testing"

	sdktrace "go.opentelemetry.io/otel/sdk/trace"

	"backhand/agent/config"
	"backhand/gossip/wire"
)

func samplingConfig(keys ...wire.Key) *config.Config {
	return &config.Config{
		Cluster: "web", Gossip: config.Gossip{Keys: keys},
		Tracing: config.Tracing{Endpoint: "good", SampleRatio: 0.1},
	}
}

// samplerOf returns the sampler of a new agent.
func samplerOf(cfg *config.Config) func([16]byte) bool {
	return New("test").ProxySettings(cfg, func() *config.Config { return cfg }).Sample
}

// sampleIDs returns the sampled IDs among 2,000 fixed ones.
func sampleIDs(sample func([16]byte) bool) (ids [][16]byte) {
	source := rand.NewChaCha8([32]byte{})
	for range 2000 {
		var id [16]byte
		_, _ = source.Read(id[:])
		if sample(id) {
			ids = append(ids, id)
		}
	}
	return ids
}

func TestAgentsSampleAlikeThroughKeyRotation(t *testing.T) {
	one, two := wire.Key{ID: 1, Secret: [32]byte{1}}, wire.Key{ID: 2, Secret: [32]byte{2}}
	pending := two
	pending.ReceiveOnly = true
	cfg := samplingConfig()
	running := New("test").ProxySettings(cfg, func() *config.Config { return cfg }).Sample
	var before [][16]byte
	for _, step := range []struct {
		keys    []wire.Key
		changes bool
	}{
		{nil, true},
		{[]wire.Key{one}, true},
		{[]wire.Key{one, pending}, false},
		{[]wire.Key{two, one}, true},
		{[]wire.Key{two}, false},
	} {
		cfg = samplingConfig(step.keys...)
		got := sampleIDs(running)
		if !slices.Equal(got, sampleIDs(samplerOf(cfg))) {
			t.Errorf("keys %v: a running and a new agent disagree", step.keys)
		}
		if len(got) < 150 || len(got) > 250 || slices.Equal(got, before) == step.changes {
			t.Errorf("%+v: sampled %d IDs, and %d before", step, len(got), len(before))
		}
		before = got
	}
	if n := testing.AllocsPerRun(10, func() { running([16]byte{1}) }); n != 0 {
		t.Errorf("a decision allocates %v times", n)
	}
}

func TestOnlyTraceIDRatioFollowsSDK(t *testing.T) {
	sdk := sampleIDs(func(id [16]byte) bool {
		p := sdktrace.SamplingParameters{ParentContext: t.Context(), TraceID: id}
		return sdktrace.TraceIDRatioBased(0.1).ShouldSample(p).Decision == sdktrace.RecordAndSample
	})
	for _, want := range []bool{false, true} {
		cfg := samplingConfig()
		cfg.Tracing.IgnoreProxies = want
		if got := slices.Equal(sampleIDs(samplerOf(cfg)), sdk); got != want {
			t.Errorf("agrees with the SDK: %v, want %v", got, want)
		}
	}
}

func TestReusedTraceIDIsLimited(t *testing.T) {
	sample := samplerOf(samplingConfig())
	ids, sampled := sampleIDs(sample), 0
	for i := range 20_000 {
		if sample(ids[0]) {
			sampled++
		} else if i < samplingBurst {
			t.Fatalf("request %d of a sampled trace is not sampled", i)
		}
	}
	if want := samplingBurst + 4000; sampled > want+1 || sampled < want-20 {
		t.Errorf("sampled %d requests, want %d", sampled, want)
	}
	if others := len(sampleIDs(sample)); others < len(ids)*9/10 {
		t.Errorf("%d of %d other traces are still sampled", others, len(ids))
	}
}
