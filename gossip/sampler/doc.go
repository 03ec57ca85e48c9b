// Package sampler collects the host and origin metrics that a node announces in its beats.
//
//   - [Host] reads load, CPU and memory from /proc and applies this process's cgroup limits.
//   - [Origin] health-checks a web server once per beat and counts its busy workers.
//   - [Speed] benchmarks one CPU.
//
// A program without a real host to measure, such as the demo, provides its own [Sampler].
//
// Load, CPU usage and pressure cover the whole machine, even in a container, because its processes
// compete for the same CPUs. Memory and the CPU count reflect the cgroup limits.
package sampler
