// Package proc starts the processes of a benchmark, and reads their CPU time and the machine's from
// /proc.
//
// Every started process is reaped, and writes its output to a file, so that it never blocks on the
// benchmark. The caller chooses the process group or session, and must stop the process.
package proc
