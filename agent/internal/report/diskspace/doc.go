// Package diskspace warns of disks that are about to fill.
//
// Each agent judges the disks of its own host, and announces the result in its beats. All agents
// derive the same findings from those, so that the cluster sends one message for a disk.
//
// A disk gets a warning if its bytes or its inodes meet one of these conditions:
//
//   - Less than 5% and less than 50 GiB are free.
//   - They have grown steadily for half a day or longer, and will run out within a day.
//   - They have grown steadily for a shorter time, which has taken two thirds of what was free. Until
//     then, a runaway log looks like a backup that has room to spare.
//
// Growth does not count if the disk was about as full at this time yesterday. The first condition
// bounds the harm of that exception, and of any growth that is not steady. A boot partition is
// small by design and is written only by updates, so it gets a warning only when it is full.
//
//	monitor.go  the measurements
//	watcher.go  the state of each disk, and when a warning ends
//	growth.go   the history of free space, and the forecast
//	findings.go the text of the findings
package diskspace
