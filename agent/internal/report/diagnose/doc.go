// Package diagnose derives findings from the configuration and a snapshot of the cluster, such as
// farms without a member, duplicate names and full disks. A finding about one feature belongs in the
// package of that feature.
package diagnose
