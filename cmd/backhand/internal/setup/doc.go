// Package setup implements 'backhand setup', which prepares a host to join a cluster. It inspects
// the host, asks for its role, writes its first configuration file, and moves its web server off
// ports 80 and 443. On a host that has a file, it adds a site or changes single settings instead.
// [Run] lists the steps.
//
// # Invariants
//
//   - Nothing stays changed on the host unless all questions are answered and the configuration is
//     valid.
//   - An existing configuration changes only where a flag asks for it, and only if the parsed result
//     has the requested effect. Its comments stay.
//   - A key file is never overwritten, and keys are never printed.
//   - Each edit of a web server is reported, and undone if it fails a trial with a visitor's requests.
//     A move needs the user's approval.
//   - Flags, signals and exit codes belong to the caller; see [Options] and [Env].
//
// # Files
//
// Each wizard_*.go file is one step of the dialog. The other files serve these steps:
//
//	the host        inspect_host.go, probe_sites.go, service_*.go, stopped_web_server.go
//	a new file      host_config.go, edge_config.go
//	a changed file  config_text.go edits it, and wizard_verify.go compares it with original_file.go
//	the web server  local_origin.go finds it, web_server_*.go and the files for nginx, Apache and
//	                certbot edit it, and move_*.go move it
//	its trial       site_paths.go finds the pages, and trial*.go request and judge them
package setup
