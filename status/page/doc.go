// Package page draws a [status.View] as the page at /backhand/, and serves it with its JSON and the
// metrics. It judges nothing.
//
// All HTML is rendered by the agent. The script polls for the whole page and patches the DOM. If
// updates stop, the style sheet alone shows "No data". The map is in flow.go and hosts.go.
package page
