// Package history stores what an agent has heard of its cluster: each minute for two weeks, and
// each hour for a year. Package status fills it, and turns it into a timeline.
//
// A [Record] holds sums, so that records of any length can be added. A [Store] appends them to one
// file per day or month. Embedded databases lock their file, but during an upgrade two processes
// write, and a damaged part must cost only its own records.
//
// # Format, version 1
//
// The files are named by their UTC date, as in 2026-11-01.minutes and 2026-11.hours. Each is a
// sequence of frames, which are written with one call. Readers skip anything that is not a frame.
//
//	4  magic "BKH1"
//	4  length of the record, big-endian
//	4  its CRC-32 (IEEE)
//	   the record
//
// A record consists of unsigned varints. A list begins with its number of elements, and a string
// with its number of bytes.
//
//	start, in Unix seconds
//	the seconds that were observed, in hundredths
//	the rest, as one block of Snappy:
//	list of strings
//	lists of the sites, the farms, the hosts and the kinds of pages; each entry has:
//	   list of indexes of strings
//	   list of numbers; those that can have a fraction are in hundredths
//
// The methods texts and numbers give the order of an entry's values. New values go to the end of
// their list, and new lists to the end of the record. Readers ignore those that they do not know.
//
// Several records of one minute are added, because a restart or a change of the clock can split it.
// Of several records of one hour, the last counts.
package history
