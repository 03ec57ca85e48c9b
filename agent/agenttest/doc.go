// Package agenttest provides real programs for end-to-end tests: Debian's Apache with PHP and
// Debian's nginx, each with a minimal configuration on a host of a lab network, a DNS server, and
// the backhand binary.
//
// The web servers read and write only in a temporary directory. They use the system's binaries and
// modules but nothing in /etc or /var. Each echoes any request to /whoami.php (see [Answer]), so a
// test can tell which server handled it and which client details arrived.
package agenttest
