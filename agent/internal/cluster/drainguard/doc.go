// Package drainguard refuses a command that would take the last working member of a farm out of
// service.
package drainguard
