// Package sampler collects the host metrics that a node announces in its beats.
//
//   - [Host] reads load, CPU and memory from /proc and applies this process's cgroup limits.
//   - [Host.Disks] finds the local file systems, and measures their free space.
//   - [Speed] benchmarks one CPU.
//
// A program without a real host to measure, such as the demo, provides its own [Sampler].
//
// The load average and all pressure cover the whole machine, even in a container. Memory and the
// CPU count reflect the cgroup limits, and CPU time covers the CPUs in the affinity mask. Under a
// CPU quota, idle time is the unused share of the quota, as far as the machine has that much idle
// time. A quota of only the agent's own systemd service does not count there.
package sampler
