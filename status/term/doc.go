// Package term draws a [status.View] as text, for "backhand status". It judges nothing.
package term
