// Package sampler collects the host and origin metrics that a node announces in its beats.
//
//   - [Host] reads load, CPU and memory from /proc and applies this process's cgroup limits.
//   - [Origin] health-checks a web server once per beat and counts its busy workers.
//   - [Speed] benchmarks one CPU.
//
// A program without a real host to measure, such as the demo, provides its own [Sampler].
//
// The load average and CPU pressure cover the whole machine, even in a container. Memory and the
// CPU count reflect the cgroup limits. Under a CPU quota, idle time is the unused share of the
// quota, unless only the agent's own systemd service has that quota.
package sampler
