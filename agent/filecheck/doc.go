// Package filecheck says what a valid configuration file would do to the site: which routes it
// closes or hides, and which members, split overrides and shared addresses it would lose.
package filecheck
