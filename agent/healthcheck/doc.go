// Package healthcheck runs the health check of one web server, and reads its number of busy workers from
// its status page. Package health decides when that happens, and what follows from it.
package healthcheck
